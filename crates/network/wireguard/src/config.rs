//! The settings of a node's tunnel.

use std::collections::HashSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use crate::key::{self, PrivateKey};

/// What WireGuard adds to a packet, without the outer IP and UDP headers.
pub const OVERHEAD_BYTES: u32 = 32;
/// Common NATs forget a silent mapping after 30 seconds.
pub(crate) const KEEPALIVE_SECONDS: u16 = 25;
/// The largest payload of UDP over IPv4.
pub(crate) const DATAGRAM_BYTES_MAX: usize = 65_507;
/// From the minimum of IPv4 to the largest packet that fits into a datagram.
const MTU_RANGE: RangeInclusive<u32> = 68..=DATAGRAM_BYTES_MAX as u32 - OVERHEAD_BYTES;

/// The tunnel of this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The path of the existing network namespace that gets the device.
    pub netns: PathBuf,
    /// The device's address. Its subnet contains the peers' addresses.
    pub address: Ipv4Net,
    /// The device's maximum packet size.
    pub mtu: u32,
    /// The UDP port on the host, for IPv4 and IPv6.
    pub port: u16,
    /// The address of the host from which WireGuard in user space sends; `None` leaves that to the routes. A NAT admits
    /// only answers from the address that its node has called. The kernel's WireGuard answers from there by itself.
    #[serde(default)]
    pub source: Option<IpAddr>,
    /// This node's key.
    #[serde(serialize_with = "key::serialize", deserialize_with = "key::deserialize")]
    pub private_key: PrivateKey,
    /// The other nodes. One that repeats the key or the address of this node or of an earlier peer is ignored, so that
    /// a cloned node does not stop the traffic of the others.
    pub peers: Vec<Peer>,
}

/// Another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Its key. A session lasts as long as this stays the same.
    pub public_key: [u8; 32],
    /// Where its datagrams are sent.
    pub endpoint: SocketAddr,
    /// Its address inside the tunnel: the only source accepted from it.
    pub address: Ipv4Addr,
    /// Set if a NAT may lie between the two nodes. The process of an older daemon ignores this.
    #[serde(default)]
    pub nat: Option<Nat>,
}

/// With a NAT between them, two nodes call each other without waiting for traffic, and keep the mapping open. Each sends
/// to wherever the other's last authentic datagram came from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nat {
    /// The peer's endpoint outside its NAT, if that is known. It is tried beside [`Peer::endpoint`].
    pub outside: Option<SocketAddr>,
}

impl Peer {
    /// The endpoints at which the peer may be, the likeliest first.
    pub(crate) fn candidates(&self) -> impl Iterator<Item = SocketAddr> + use<> {
        self.nat.and_then(|nat| nat.outside).into_iter().chain([self.endpoint])
    }

    pub(crate) fn likeliest(&self) -> SocketAddr {
        self.candidates().next().unwrap_or(self.endpoint)
    }

    /// Whether the endpoint in use is still worth keeping, now that the peer's settings are these instead of `before`.
    pub(crate) fn keeps(&self, in_use: SocketAddr, before: Option<&Self>) -> bool {
        if self.nat.is_none() {
            return in_use == self.endpoint;
        }
        // A NAT chooses the port, and may use an address that nobody has told us.
        before.is_none_or(|before| before == self)
            || self.candidates().any(|candidate| candidate.ip() == in_use.ip())
    }
}

impl Config {
    /// Removes the peers that must be ignored, and returns them.
    pub(crate) fn remove_duplicates(&mut self) -> Vec<Peer> {
        let mut keys = HashSet::from([self.private_key.public_key()]);
        let mut addresses = HashSet::from([self.address.addr()]);
        let is_duplicate = |peer: &mut Peer| {
            if keys.contains(&peer.public_key) || addresses.contains(&peer.address) {
                return true;
            }
            keys.insert(peer.public_key);
            addresses.insert(peer.address);
            false
        };
        self.peers.extract_if(.., is_duplicate).collect()
    }

    pub(crate) fn port_error(&self, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("can't listen on UDP port {}: {error}", self.port))
    }

    pub(crate) fn validate(&self) -> io::Result<()> {
        let address = self.address.addr();
        let problem = if !MTU_RANGE.contains(&self.mtu) {
            format!("the MTU {} is not from {} to {}", self.mtu, MTU_RANGE.start(), MTU_RANGE.end())
        } else if self.port == 0 {
            "the port must not be 0".to_owned()
        } else if address.is_unspecified() || address.is_multicast() || address.is_broadcast() {
            format!("{address} is not a unicast address")
        } else {
            return Ok(());
        };
        Err(io::Error::new(io::ErrorKind::InvalidInput, problem))
    }
}
