//! The WireGuard tunnel that carries the VXLAN packets of encrypted links.
//!
//! The tunnel ends in a namespace of its own, which also has the sockets of the VXLAN devices for those links. So no
//! packet of such a device leaves the node in the clear, and no packet from outside the tunnel reaches it. Stock engines
//! are reached through the module `esp` instead.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use ipnet::Ipv4Net;
use swarm_base::is_public;
use swarm_network::netns;
use swarm_wireguard::{Config, Launch, Nat, Peer, PrivateKey, Supervisor};
use tokio::runtime::Handle;

use super::tunnel::{Underlay, room_in_wireguard};
use crate::view::OverlayView;
use crate::{Error, Result};

/// Where the tunnel ends.
#[derive(Debug, Clone)]
pub(crate) struct End {
    pub(crate) netns: PathBuf,
    /// The largest packet of a container that passes in one piece.
    pub(crate) mtu: u32,
}

#[derive(Debug)]
pub(crate) struct Encryption {
    netns: PathBuf,
    key_path: PathBuf,
    supervisor: Supervisor,
    runtime: Handle,
    /// The version of the peers that the tunnel has, and its device's MTU.
    configured: Option<(u64, u32)>,
}

impl Encryption {
    /// Starts no process yet. Must be called within the runtime.
    pub(crate) fn new(directory: &Path, key_path: PathBuf, launch: Launch) -> Self {
        Self {
            netns: directory.join("wireguard.netns"),
            key_path,
            supervisor: Supervisor::start(directory.join("wireguard.process"), launch),
            runtime: Handle::current(),
            configured: None,
        }
    }

    /// Makes the tunnel follow the peers.
    pub(crate) fn configure(&mut self, view: &OverlayView) -> Result<End> {
        let mtu = match self.configured {
            Some((version, mtu)) if version == view.peers_version => mtu,
            _ => {
                netns::ensure(&self.netns)?;
                let config = self.config(view)?;
                let mtu = config.mtu;
                let configured = self.runtime.block_on(self.supervisor.configure(config));
                configured.map_err(Error::Encryption)?;
                self.configured = Some((view.peers_version, mtu));
                mtu
            }
        };
        Ok(End { netns: self.netns.clone(), mtu: room_in_wireguard(mtu) })
    }

    /// Removes the tunnel, if there is one.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.configured = None;
        if self.netns.exists() {
            self.runtime.block_on(self.supervisor.stop());
        }
        Ok(netns::remove(&self.netns)?)
    }

    fn config(&self, view: &OverlayView) -> Result<Config> {
        let port = view.vxlan_port.saturating_add(1);
        let own = view.peers.get(&view.own).ok_or(Error::NoAddress)?;
        let endpoint = |address: &str| Some(SocketAddr::new(address.parse::<IpAddr>().ok()?, port));
        let others = view.peers.iter().filter(|(number, _)| **number != view.own);
        let mut ours = others.clone().filter(|(_, peer)| !peer.is_from_gossip);
        let has_public_link = ours.any(|(_, peer)| !own.has_private_link_to(peer));
        let peers = others.filter_map(|(number, peer)| {
            let has_nat = own.is_behind_nat_for(peer) || peer.is_behind_nat_for(own);
            Some(Peer {
                public_key: peer.wireguard_key[..].try_into().ok()?,
                endpoint: endpoint(&peer.address)?,
                address: number.encrypted_end(),
                nat: has_nat.then(|| Nat { outside: endpoint(&peer.seen_address) }),
            })
        });
        let underlay = Underlay::find(view)?;
        Ok(Config {
            netns: self.netns.clone(),
            address: Ipv4Net::new_assert(view.own.encrypted_end(), 16),
            mtu: underlay.wireguard_mtu(has_public_link),
            port,
            // A node with a private address may reach public nodes through another interface.
            source: Some(underlay.local).filter(|local| is_public(*local)),
            private_key: PrivateKey::load_or_create(&self.key_path).map_err(Error::Encryption)?,
            peers: peers.collect(),
        })
    }
}
