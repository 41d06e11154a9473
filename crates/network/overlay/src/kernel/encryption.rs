//! The WireGuard tunnel that carries the VXLAN packets of encrypted networks.
//!
//! The tunnel ends in a namespace of its own, which also has the sockets of those networks' VXLAN devices. So no
//! packet leaves the node in the clear, and no packet from outside the tunnel reaches such a network. Stock engines are
//! reached through the module `esp` instead.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use ipnet::Ipv4Net;
use swarm_network::netns;
use swarm_wireguard::{Config, Launch, OVERHEAD_BYTES, Peer, PrivateKey, Supervisor};
use tokio::runtime::Handle;

use super::tunnel::Underlay;
use crate::view::OverlayView;
use crate::{Error, Result};

#[derive(Debug)]
pub(crate) struct Encryption {
    netns: PathBuf,
    key_path: PathBuf,
    supervisor: Supervisor,
    runtime: Handle,
    /// The version of the peers that the tunnel has.
    configured: Option<u64>,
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

    /// Makes the tunnel follow the peers. Returns its namespace.
    pub(crate) fn configure(&mut self, view: &OverlayView) -> Result<&Path> {
        if self.configured != Some(view.peers_version) {
            netns::ensure(&self.netns)?;
            let config = self.config(view)?;
            self.runtime.block_on(self.supervisor.configure(config)).map_err(Error::Encryption)?;
            self.configured = Some(view.peers_version);
        }
        Ok(&self.netns)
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
        let others = view.peers.iter().filter(|(number, _)| **number != view.own);
        let peers = others.filter_map(|(number, peer)| {
            Some(Peer {
                public_key: peer.wireguard_key[..].try_into().ok()?,
                endpoint: SocketAddr::new(peer.address.parse::<IpAddr>().ok()?, port),
                address: number.encrypted_end(),
            })
        });
        Ok(Config {
            netns: self.netns.clone(),
            address: Ipv4Net::new_assert(view.own.encrypted_end(), 16),
            mtu: Underlay::find(view)?.payload_bytes(None).saturating_sub(OVERHEAD_BYTES),
            port,
            private_key: PrivateKey::load_or_create(&self.key_path).map_err(Error::Encryption)?,
            peers: peers.collect(),
        })
    }
}
