//! The overlay networks that this node has, as networks of the engine.
//!
//! The engine stores nothing of them: they come and go with the frames that the crate `overlay` applies.

use std::collections::HashMap;
use std::sync::Arc;

use bollard_stubs::models::{IpamConfig, NetworkInspect, NetworkTaskInfo, PeerInfo, ServiceInfo};
use swarm_base::error::Result;
use swarm_docker_values::timestamp;
use swarm_overlay::{ServiceSummary, TaskSummary};
use swarm_proto::network::OVERLAY;
use swarm_proto::v1;

use super::addressing::Subnet;
use super::definition::Definition;
use super::networks::Networks;
use super::store::Network;

/// The length of the IDs that `docker network ls` shows.
pub(crate) const SHORT_ID: usize = 12;

impl Networks {
    /// Adds its nodes to the description of an overlay network, and with `verbose` its services.
    pub async fn describe_overlay(&self, network: &mut NetworkInspect, verbose: bool) {
        let id = network.id.as_deref().unwrap_or_default();
        let Some(summary) = self.overlays.summary(id).await else { return };
        let peer = |(number, ip)| PeerInfo { name: Some(format!("{number:012x}")), ip: Some(ip) };
        network.peers = Some(summary.peers.into_iter().map(peer).collect());
        if verbose {
            let service =
                |own: ServiceSummary| (own.name.clone(), serde_json::json!(service_json(own)));
            network.services = Some(summary.services.into_iter().map(service).collect());
        }
    }

    /// Publishes an event about an overlay network, such as `create`.
    pub fn publish_overlay_event(&self, network: &v1::Network, action: &str) {
        convert(network).publish(&self.events, action, None);
    }

    /// The overlay networks that the node follows.
    pub(crate) fn overlay_networks(&self) -> Vec<Arc<Network>> {
        self.overlays.networks().iter().map(|network| convert(network)).collect()
    }

    /// An overlay network, even if only containers that are about to stop still use it.
    pub(crate) fn overlay_by_id(&self, id: &str) -> Option<Arc<Network>> {
        self.overlays.network(id).map(|network| convert(&network))
    }

    /// Finds a network of this node, or else an overlay network by its name, its ID or a prefix of that.
    pub(crate) fn find(&self, reference: &str) -> Result<Arc<Network>> {
        if let Ok(network) = self.local.named(reference) {
            return Ok(network);
        }
        let overlays = self.overlays.networks();
        if let Some(network) = overlays.iter().find(|network| name(network) == reference) {
            return Ok(convert(network));
        }
        // The node does not know all of the swarm's networks, so it can't tell whether a short prefix is unique.
        let is_meant = |id: &str| reference.len() >= SHORT_ID && id.starts_with(reference);
        self.local.find(reference).or_else(|error| {
            overlays
                .iter()
                .find(|network| is_meant(&network.id))
                .map(|own| convert(own))
                .ok_or(error)
        })
    }
}

fn name(network: &v1::Network) -> &str {
    let annotations = network.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
    annotations.map_or("", |annotations| &annotations.name)
}

fn convert(network: &v1::Network) -> Arc<Network> {
    let spec = network.spec.clone().unwrap_or_default();
    let subnet = |config: &v1::IpamConfig| {
        let settings = IpamConfig {
            subnet: None,
            ip_range: Some(config.range.clone()),
            gateway: Some(config.gateway.clone()),
            auxiliary_addresses: Some(config.reserved.clone()),
        };
        Subnet::new(config.subnet.parse().ok()?, &settings).ok()
    };
    let created = network.meta.as_ref().and_then(|meta| meta.created_at).unwrap_or_default();
    let nanos = i128::from(created.seconds) * 1_000_000_000 + i128::from(created.nanos);
    let definition = Definition {
        id: network.id.clone(),
        name: name(network).to_owned(),
        created: timestamp::format(nanos.try_into().unwrap_or(0)),
        driver: OVERLAY.to_owned(),
        of_swarm: true,
        internal: spec.internal,
        attachable: spec.attachable,
        ingress: spec.ingress,
        subnets: network.ipam.iter().flat_map(|ipam| &ipam.configs).filter_map(subnet).collect(),
        options: network.driver_state.clone().unwrap_or_default().options,
        labels: spec.annotations.unwrap_or_default().labels,
        ..Definition::default()
    };
    Arc::new(Network { definition, bridge: None, lan: None })
}

fn service_json(service: ServiceSummary) -> ServiceInfo {
    let task = |task: TaskSummary| NetworkTaskInfo {
        name: Some(task.name),
        endpoint_id: Some(String::new()),
        endpoint_ip: Some(task.address.to_string()),
        info: Some(HashMap::from([("Host IP".to_owned(), task.host)])),
    };
    let port = |(target, published)| format!("Target: {target}, Publish: {published}");
    ServiceInfo {
        vip: Some(service.virtual_ip.map_or_default(|address| address.to_string())),
        ports: Some(service.ports.into_iter().map(port).collect()),
        local_lb_index: Some(0),
        tasks: Some(service.tasks.into_iter().map(task).collect()),
    }
}
