//! A container's endpoints in `docker inspect` and `docker ps`.

use std::collections::HashMap;

use bollard_stubs::models::EndpointSettings;

use super::Networking;
use super::resolver::dns_names;
use crate::container::{Record, Status};
use crate::network::is_predefined;

impl Networking {
    /// The endpoints by the names of their networks.
    pub(crate) fn endpoints(&self, record: &Record) -> HashMap<String, EndpointSettings> {
        let networks = record.networks.iter();
        networks
            .map(|(name, requested)| (name.clone(), self.endpoint(record, name, requested)))
            .collect()
    }

    /// The MAC address that the user chose for the network of `--network`.
    pub fn chosen_mac_address(&self, reference: &str) -> Option<String> {
        let record = self.containers.get(reference).ok()?.record();
        let settings = record.networks.get(&self.network_name(&record, record.network_mode()))?;
        settings.mac_address.clone().filter(|address| !address.is_empty())
    }

    fn endpoint(
        &self,
        record: &Record,
        name: &str,
        requested: &EndpointSettings,
    ) -> EndpointSettings {
        let mut endpoint = requested.clone();
        if let Some(service) = record.service_name() {
            // These are only the way in which a node's own network gets the names of a service.
            let own = ["", "tasks.", "peers."].map(|prefix| format!("{prefix}{service}"));
            endpoint.aliases.iter_mut().for_each(|all| all.retain(|alias| !own.contains(alias)));
        }
        // A container joins its networks at its first start.
        if record.state.status != Status::Created {
            let leased = record.sandbox.leases.get(name).map(|lease| lease.network_id.clone());
            let own = || self.networks.local.named(name).ok().map(|own| own.definition.id.clone());
            endpoint.network_id = leased.or(endpoint.network_id).or_else(own);
            endpoint.dns_names = (!is_predefined(name)).then(|| dns_names(record, requested));
        }
        let Some(attachment) = record.sandbox.attachments.get(name) else { return endpoint };
        let is_bridge = !record.sandbox.leases.contains_key(name);
        EndpointSettings {
            endpoint_id: Some(attachment.endpoint_id.clone()),
            gateway: (is_bridge && !attachment.gateway.is_unspecified())
                .then(|| attachment.gateway.to_string()),
            ip_address: attachment.has_ipv4().then(|| attachment.ipv4.to_string()),
            ip_prefix_len: Some(attachment.prefix_len.into()),
            mac_address: Some(attachment.mac.to_string()),
            ipv6_gateway: attachment
                .ipv6
                .filter(|ipv6| is_bridge && !ipv6.gateway.is_unspecified())
                .map(|ipv6| ipv6.gateway.to_string()),
            global_ipv6_address: attachment.ipv6.map(|ipv6| ipv6.address.addr().to_string()),
            global_ipv6_prefix_len: attachment.ipv6.map(|ipv6| ipv6.address.prefix_len().into()),
            ..endpoint
        }
    }
}
