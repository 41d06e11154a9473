//! A node's number, and the addresses that stand for the node inside routers. They take nothing from users' subnets.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use swarm_network::MacAddress;

/// The number that the managers gave a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeNumber(pub(crate) u16);

impl NodeNumber {
    /// A number in a frame. One that is too large becomes zero, which no node has.
    pub(crate) fn of(number: u32) -> Self {
        Self(number.try_into().unwrap_or(0))
    }

    /// The Ethernet address of the node's VXLAN devices.
    pub(crate) fn mac(self) -> MacAddress {
        let [high, low] = self.0.to_be_bytes();
        MacAddress([0x02, 0x53, 0x57, 0, high, low])
    }

    /// The node whose VXLAN devices have this Ethernet address.
    pub(crate) fn of_mac(mac: MacAddress) -> Option<Self> {
        let [.., high, low] = mac.0;
        Some(Self(u16::from_be_bytes([high, low]))).filter(|number| number.mac() == mac)
    }

    /// The node's address inside the WireGuard tunnel.
    pub(crate) fn encrypted_end(self) -> Ipv4Addr {
        let [high, low] = self.0.to_be_bytes();
        Ipv4Addr::new(169, 254, high, low)
    }

    /// [`NodeNumber::next_hop`] for IPv4.
    pub(crate) fn next_hop_v4(self) -> Ipv4Addr {
        Ipv4Addr::from_bits(0xf000_0000 | u32::from(self.0))
    }

    /// The gateway of routes to the node. It only selects a neighbour, and is never in an IP packet.
    pub(crate) fn next_hop(self, is_ipv6: bool) -> IpAddr {
        match is_ipv6 {
            false => self.next_hop_v4().into(),
            true => Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0x5357, self.0).into(),
        }
    }
}
