//! The bridge `docker_gwbridge`, through which containers on overlay networks reach the outside.
//!
//! The node creates it for its first such container. Its subnet is reserved earlier, so that the managers can keep new
//! overlay networks out of it.

use bollard_stubs::models::NetworkCreateRequest;
use ipnet::{IpNet, Ipv4Net};
use swarm_base::ErrorClass;
use swarm_base::error::Result;
use swarm_network::free_subnet;
use tokio::sync::watch;

use super::GATEWAY_BRIDGE;
use super::addressing::ipv4;
use super::definition::Definition;
use super::networks::Networks;

/// The bridge's interface. It has a name of our own, since a dockerd on the same host may have such a bridge.
pub(super) const GATEWAY_INTERFACE: &str = "swarm_gwbridge";

impl Networks {
    /// The subnet that the bridge has, or else one that is reserved for it from now on. It changes if the bridge gets
    /// another one after all.
    pub fn gateway_subnet(&self) -> watch::Receiver<Option<Ipv4Net>> {
        match self.local.named(GATEWAY_BRIDGE) {
            Ok(bridge) => self.note_gateway_subnet(&bridge.definition),
            Err(_) if self.gateway_subnet.borrow().is_some() => {}
            Err(_) => {
                let taken: Vec<_> = self.taken_prefixes().into_iter().filter_map(ipv4).collect();
                let free = free_subnet(&taken, &self.address_pools).ok();
                self.set_gateway_subnet(free);
            }
        }
        self.gateway_subnet.subscribe()
    }

    /// Creates the bridge unless it exists. Users may create it first, to choose its subnet.
    pub(crate) async fn ensure_gateway_bridge(&self) -> Result<()> {
        if self.local.named(GATEWAY_BRIDGE).is_ok() {
            return Ok(());
        }
        let request = NetworkCreateRequest {
            name: GATEWAY_BRIDGE.to_owned(),
            options: Some(super::options::of_gateway_bridge(GATEWAY_INTERFACE)),
            ..NetworkCreateRequest::default()
        };
        match self.create(request).await {
            Err(error) if error.class() != ErrorClass::Conflict => Err(error),
            _ => Ok(()),
        }
    }

    /// A free subnet for a new network. The bridge gets its reserved one if that is still free. Others get it last.
    pub(super) fn choose_subnet(&self, name: &str, taken: &[IpNet]) -> Result<Ipv4Net> {
        let pools = &self.address_pools;
        let taken: Vec<_> = taken.iter().copied().filter_map(ipv4).collect();
        let reserved = *self.gateway_subnet.borrow();
        let preferred = reserved.and_then(|reserved| {
            if name == GATEWAY_BRIDGE {
                free_subnet(&taken, &[(reserved.into(), reserved.prefix_len())]).ok()
            } else {
                free_subnet(&[&taken[..], &[reserved]].concat(), pools).ok()
            }
        });
        Ok(preferred.map_or_else(|| free_subnet(&taken, pools), Ok)?)
    }

    /// Records the subnet of a network, if it is the bridge.
    pub(super) fn note_gateway_subnet(&self, network: &Definition) {
        if network.name == GATEWAY_BRIDGE {
            self.set_gateway_subnet(network.subnets.iter().find_map(|subnet| ipv4(subnet.prefix)));
        }
    }

    fn set_gateway_subnet(&self, subnet: Option<Ipv4Net>) {
        self.gateway_subnet.send_if_modified(|known| std::mem::replace(known, subnet) != subnet);
    }
}
