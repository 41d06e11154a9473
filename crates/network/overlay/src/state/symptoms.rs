//! What a node notices of its overlay networks anyway. Reading it sends no packet.

use swarm_proto::reports::{Port, SilentPeer};

use super::OverlayState;
use crate::definition::Path;
use crate::kernel::host::Host;
use crate::suspensions::{Target, is_backend};

/// What may be wrong with a node's overlay networks at one moment.
#[derive(Debug, Default)]
pub struct Symptoms {
    /// The nodes that have tasks on this node's networks, and don't answer.
    pub silent_peers: Vec<SilentPeer>,
    /// Why networks could not be set up.
    pub errors: Vec<String>,
    /// The ingress ports on which a program of this node may listen.
    pub unreserved_ports: Vec<Port>,
    /// Whether the node has ingress ports, which it must forward.
    pub has_ingress: bool,
}

impl OverlayState {
    pub(crate) fn symptoms(&self) -> Symptoms {
        let silent = self.suspensions.silent.iter().filter(|_| self.has_neighbours());
        let ports = self.host.iter().flat_map(Host::unreserved_ports);
        let ports = ports.filter(|port| port.is_tcp() || port.is_udp()).map(|port| Port {
            protocol: if port.is_udp() { "udp" } else { "tcp" }.to_owned(),
            number: port.number.into(),
        });
        Symptoms {
            silent_peers: silent.filter_map(|target| self.silent_peer(*target)).collect(),
            errors: self.failures.values().cloned().collect(),
            unreserved_ports: ports.collect(),
            has_ingress: self.host.is_some(),
        }
    }

    /// `None` for a tunnel without backends. Such a tunnel is probed seldom, so its silence may long be over.
    fn silent_peer(&self, (path, node): Target) -> Option<SilentPeer> {
        let routers = self.active_routers().filter(|(_, router)| router.definition.path() == path);
        let mut networks = routers.filter_map(|(id, _)| self.view.networks.get(id));
        networks.find(|network| network.endpoints_on(node).any(is_backend))?;
        let is_encrypted = path == Path::Encrypted;
        Some(SilentPeer {
            number: node.0.into(),
            node_id: String::new(),
            address: self.view.peers.get(&node)?.address.clone(),
            port: u32::from(self.view.vxlan_port) + u32::from(is_encrypted),
            is_encrypted,
        })
    }
}
