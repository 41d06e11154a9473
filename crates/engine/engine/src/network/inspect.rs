//! `docker network ls` and `docker network inspect`.

use bollard_stubs::models::{ConfigReference, EndpointResource, Ipam, IpamConfig, NetworkInspect};
use swarm_network::{Attachment, Bridge};

use super::addressing::Subnet;
use super::networks::Networks;
use super::store::Network;

impl Networks {
    /// All networks of this node, with the containers that run on them.
    pub fn list(&self) -> Vec<NetworkInspect> {
        let all = self.local.all().into_iter().chain(self.overlay_networks());
        all.map(|network| self.describe(&network)).collect()
    }

    fn describe(&self, network: &Network) -> NetworkInspect {
        let definition = network.definition.clone();
        let attachments = network.attachments().into_iter();
        let on_overlay = self.overlays.attachments(&definition.id).into_iter();
        let attachments =
            attachments.chain(on_overlay.map(|(id, attachment)| (id.into(), attachment)));
        let containers =
            attachments.map(|(id, attachment)| (id.clone(), self.describe_member(&id, attachment)));
        let subnets = definition.subnets.iter().map(|subnet| show(network, subnet)).collect();
        NetworkInspect {
            enable_ipv4: Some(!definition.disable_ipv4),
            enable_ipv6: Some(definition.has_ipv6()),
            name: Some(definition.name),
            id: Some(definition.id),
            created: Some(definition.created),
            scope: Some(if definition.of_swarm { "swarm" } else { "local" }.to_owned()),
            driver: Some(definition.driver),
            ipam: Some(Ipam {
                driver: Some("default".to_owned()),
                config: Some(subnets),
                options: definition.ipam_options,
            }),
            internal: Some(definition.internal),
            attachable: Some(definition.attachable),
            ingress: Some(definition.ingress),
            config_from: Some(ConfigReference {
                network: Some(definition.config_from.unwrap_or_default()),
            }),
            config_only: Some(definition.config_only),
            options: Some(definition.options),
            labels: Some(definition.labels),
            containers: Some(containers.collect()),
            ..NetworkInspect::default()
        }
    }

    fn describe_member(&self, id: &str, attachment: Attachment) -> EndpointResource {
        let name = self.users.name_of(id);
        let has_ipv4 = attachment.has_ipv4();
        EndpointResource {
            name: Some(name.unwrap_or_default()),
            endpoint_id: Some(attachment.endpoint_id),
            mac_address: Some(attachment.mac.to_string()),
            ipv4_address: Some(if has_ipv4 {
                format!("{}/{}", attachment.ipv4, attachment.prefix_len)
            } else {
                String::new()
            }),
            ipv6_address: Some(attachment.ipv6.map_or_default(|ipv6| ipv6.address.to_string())),
        }
    }
}

/// A subnet, without the gateway's address if containers have no gateway.
fn show(network: &Network, subnet: &Subnet) -> IpamConfig {
    let has_gateway = network.bridge.as_ref().map(Bridge::config).is_none_or(|config| {
        if subnet.is_ipv6() { config.has_gateway_v6() } else { config.has_gateway_v4() }
    });
    let shown = subnet.json();
    IpamConfig { gateway: shown.gateway.filter(|_| has_gateway), ..shown }
}
