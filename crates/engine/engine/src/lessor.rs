//! The interface through which a cluster gives containers their addresses on overlay networks.

use std::net::Ipv4Addr;

use bollard_stubs::models::NetworkCreateRequest;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use swarm_base::error::Result;

/// A container's address on an overlay network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// The network's ID.
    pub network_id: String,
    /// The address.
    pub address: Ipv4Addr,
}

/// What a container asks of a [`Lessor`].
#[derive(Debug, Clone)]
pub struct LeaseRequest {
    /// The network's name, its ID or a prefix of that.
    pub network: String,
    /// The container's ID.
    pub container_id: String,
    /// The container's names on the network. The first one is its own.
    pub names: Vec<String>,
    /// The address of `--ip`.
    pub address: Option<Ipv4Addr>,
}

/// Gives out addresses on overlay networks.
pub trait Lessor: Send + Sync {
    /// Gets an address, and makes the network and the endpoint reach [`Overlays`](swarm_overlay::Overlays). The container is locked
    /// meanwhile, so [`Networking::with_lease`](crate::Networking::with_lease) waits for it.
    fn lease(&self, request: LeaseRequest) -> BoxFuture<'_, Result<Lease>>;

    /// The settings of a leased network, if each node creates it for itself. Such a lease has no address.
    fn own_network(&self, _network_id: &str) -> Option<NetworkCreateRequest> {
        None
    }
}
