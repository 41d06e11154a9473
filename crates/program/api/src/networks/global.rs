//! Networks of the scope `global`: the overlay networks of daemons that share a cluster store.

use bollard_stubs::models::{EndpointResource, NetworkInspect};
use swarm_proto::v1;

use crate::convert::network_resource::network_json;
use crate::error::ApiError;

const SCOPE: &str = "global";

/// The networks in a cluster store.
#[swarm_base::boxed]
pub trait GlobalNetworks: Send + Sync {
    /// All networks. While the store is away, those that were last known.
    async fn list(&self) -> Vec<v1::Network>;

    /// The containers that other engines have on a network, by their IDs.
    fn remote_containers(&self, network_id: &str) -> Vec<(String, EndpointResource)>;

    /// Whether a network was last known to have endpoints.
    fn is_used(&self, network_id: &str) -> bool;

    /// Creates a network, and returns its ID.
    async fn create(&self, spec: v1::NetworkSpec) -> Result<String, ApiError>;

    /// Removes a network that has no endpoints.
    async fn remove(&self, network_id: &str) -> Result<(), ApiError>;

    /// Removes the endpoint of a container on any engine, by the container's name or ID.
    async fn evict(&self, network_id: &str, container: &str) -> Result<(), ApiError>;
}

/// The engine's networks, then the other ones of the store.
pub(super) fn merge(mut own: Vec<NetworkInspect>, stored: &[v1::Network]) -> Vec<NetworkInspect> {
    let mut all: Vec<NetworkInspect> = stored.iter().map(network_json).collect();
    for network in &mut all {
        if let Some(at) = own.iter().position(|other| other.id == network.id) {
            network.containers = own.remove(at).containers;
        }
    }
    own.append(&mut all);
    for network in own.iter_mut().filter(|network| network.scope.as_deref() != Some("local")) {
        network.scope = Some(SCOPE.to_owned());
    }
    own
}
