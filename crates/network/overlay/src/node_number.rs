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
        if is_ipv6 {
            Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0x5357, self.0).into()
        } else {
            self.next_hop_v4().into()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_that_is_too_large_names_no_node() {
        for (number, expect) in [(1, 1), (65_535, 65_535), (65_536, 0), (65_537, 0)] {
            assert_eq!(NodeNumber::of(number), NodeNumber(expect), "{number}");
        }
    }

    #[test]
    fn addresses_end_with_the_number() {
        for (number, encrypted_end, next_hop_v4, next_hop_v6) in [
            (1, "169.254.0.1", "240.0.0.1", "fe80::5357:1"),
            (258, "169.254.1.2", "240.0.1.2", "fe80::5357:102"),
            (65_535, "169.254.255.255", "240.0.255.255", "fe80::5357:ffff"),
        ] {
            let node = NodeNumber(number);
            assert_eq!(node.encrypted_end().to_string(), encrypted_end);
            assert_eq!(node.next_hop(false).to_string(), next_hop_v4);
            assert_eq!(node.next_hop(true).to_string(), next_hop_v6);
            assert_eq!(NodeNumber::of_mac(node.mac()), Some(node));
        }
    }

    #[test]
    fn only_the_ethernet_addresses_of_tunnels_name_a_node() {
        for (mac, expect) in [
            ([0x02, 0x53, 0x57, 0, 1, 2], Some(NodeNumber(258))),
            ([0x02, 0x53, 0x57, 1, 1, 2], None),
            ([0x02, 0x42, 10, 0, 1, 2], None),
            ([0xff; 6], None),
        ] {
            assert_eq!(NodeNumber::of_mac(MacAddress(mac)), expect, "{mac:?}");
        }
    }
}
