//! Connects a cluster store (`--cluster-store`) to the API.

mod flags;

use std::sync::Arc;

use bollard_stubs::models::EndpointResource;
pub(crate) use flags::config;
use swarm_api::{ApiError, GlobalNetworks};
use swarm_kv_overlay::{ClusterStore, Error, Member};
use swarm_proto::v1::{Network, NetworkSpec};

/// Docker's message.
pub(crate) const INCOMPATIBLE: &str = "--cluster-store and --cluster-advertise daemon configurations are incompatible with swarm mode";

/// The store's networks, for the API.
pub(crate) fn networks(store: Arc<ClusterStore>) -> Arc<dyn GlobalNetworks> {
    Arc::new(StoredNetworks(store))
}

struct StoredNetworks(Arc<ClusterStore>);

#[swarm_base::boxed]
impl GlobalNetworks for StoredNetworks {
    async fn list(&self) -> Vec<Network> {
        self.0.networks().await
    }

    fn remote_containers(&self, network_id: &str) -> Vec<(String, EndpointResource)> {
        let describe = |member: Member| {
            let resource = EndpointResource {
                name: Some(member.name),
                endpoint_id: Some(String::new()),
                mac_address: Some(String::new()),
                ipv4_address: Some(member.address.to_string()),
                ipv6_address: Some(String::new()),
            };
            (member.container_id, resource)
        };
        let members = self.0.members(network_id).into_iter();
        members.filter(|member| !member.is_local).map(describe).collect()
    }

    fn is_used(&self, network_id: &str) -> bool {
        !self.0.members(network_id).is_empty()
    }

    async fn create(&self, spec: NetworkSpec) -> Result<String, ApiError> {
        self.0.create_network(spec).await.map_err(to_api_error)
    }

    async fn remove(&self, network_id: &str) -> Result<(), ApiError> {
        self.0.remove_network(network_id).await.map_err(to_api_error)
    }

    async fn evict(&self, network_id: &str, container: &str) -> Result<(), ApiError> {
        self.0.evict(network_id, container).await.map_err(to_api_error)
    }
}

fn to_api_error(error: Error) -> ApiError {
    ApiError::new(error.class(), error.to_string())
}
