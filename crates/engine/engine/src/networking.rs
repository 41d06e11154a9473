//! A container's networks. Mirrors moby's `daemon/container_operations.go`.
//!
//! `Record::networks` says which networks a container is on, and `Record::sandbox` what it has there while it runs. The
//! record decides: after a crash, `restore` removes the endpoints that no record has.

mod attach;
mod connect;
mod dependencies;
mod describe;
pub(crate) mod files;
mod gateway;
mod host_dns;
mod ipv6;
mod lease;
mod link_env;
mod links;
mod plan;
mod port_requests;
mod proxy;
mod resolver;
mod restore;

use std::sync::{Arc, OnceLock};

use swarm_events::EventBus;
use tokio::sync::watch;

use crate::container::Containers;
use crate::lessor::Lessor;
use crate::machine::Machine;
use crate::network::Networks;

/// Connects containers to networks, and gives them their names, leases and links.
pub struct Networking {
    machine: Arc<Machine>,
    containers: Containers,
    networks: Arc<Networks>,
    events: EventBus,
    lessor: watch::Sender<Option<Arc<dyn Lessor>>>,
    lease_changes: watch::Sender<()>,
    /// Set once the running containers are known.
    dns: OnceLock<swarm_dns::Supervisor>,
}

impl Networking {
    pub(crate) fn new(
        machine: Arc<Machine>,
        containers: Containers,
        networks: Arc<Networks>,
        events: EventBus,
    ) -> Self {
        Self {
            machine,
            containers,
            networks,
            events,
            lessor: Default::default(),
            lease_changes: Default::default(),
            dns: Default::default(),
        }
    }
}
