//! [`Networks`]: the state that the operations on networks share.

use std::collections::HashMap;
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net};
use swarm_base::error::Result;
use swarm_events::EventBus;
use swarm_network::Bridge;
use swarm_overlay::Overlays;
use tokio::sync::watch;

use super::definition::BRIDGE;
use super::store::NetworkStore;
use crate::config::EngineConfig;

/// The networks of this node: its own, and the overlay networks that it follows.
pub struct Networks {
    /// The node's own networks.
    pub(crate) local: NetworkStore,
    pub(super) overlays: Overlays,
    /// The subnet that the gateway bridge has, or that is reserved for it.
    pub(super) gateway_subnet: watch::Sender<Option<Ipv4Net>>,
    pub(super) address_pools: Vec<(IpNet, u8)>,
    /// The options of new networks, by driver.
    pub(super) default_options: HashMap<String, HashMap<String, String>>,
    pub(super) events: EventBus,
    pub(super) users: Arc<dyn NetworkUsers>,
}

/// All that networks need to know about containers.
pub(crate) trait NetworkUsers: Send + Sync {
    /// The name of the container with this ID.
    fn name_of(&self, container_id: &str) -> Option<String>;

    /// Whether a container has the network in its settings, even one that does not run.
    fn refer_to(&self, network_name: &str) -> bool;

    /// Whether a container has an endpoint on the network.
    fn are_attached_to(&self, network_name: &str) -> bool;
}

impl Networks {
    /// Loads the node's own networks, and restores their bridges.
    pub(crate) async fn open(
        config: &EngineConfig,
        bridge: Option<Bridge>,
        events: EventBus,
        users: Arc<dyn NetworkUsers>,
    ) -> Result<Self> {
        Ok(Self {
            local: NetworkStore::open(config, bridge).await?,
            overlays: Overlays::open(config.routers_dir(), config.data_root.join("wireguard.key")),
            gateway_subnet: watch::Sender::default(),
            address_pools: config.address_pools.clone(),
            default_options: config.network_options.clone(),
            events,
            users,
        })
    }

    /// This node's part of overlay networks. Whoever follows a cluster keeps a clone, and applies its frames to it.
    pub fn overlays(&self) -> &Overlays {
        &self.overlays
    }

    /// The default bridge, if there is one.
    pub fn default_bridge(&self) -> Option<Bridge> {
        self.local.named(BRIDGE).ok()?.bridge.clone()
    }
}
