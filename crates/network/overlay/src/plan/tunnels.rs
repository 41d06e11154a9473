//! The way to each other node: the VXLAN device, the remote end, and the entries that lead there.

use std::net::IpAddr;

use super::entry::{Key, PlanEntry, Value};
use super::sets::{ENCRYPTED_NODES, NODES};
use super::{Plan, ingress};
use crate::definition::Path;
use crate::node_number::NodeNumber;

/// IPv6 allows no narrower route.
const MTU_MIN_V6: u32 = 1280;

impl Plan<'_> {
    /// The address of a node's data path.
    pub(super) fn node_address(&self, number: NodeNumber) -> Option<IpAddr> {
        self.peers.get(&number)?.address.parse().ok()
    }

    /// The remote end of the tunnel to a node on a path. A tunnel can't connect IPv4 with IPv6.
    fn end_on(&self, number: NodeNumber, path: Path) -> Option<IpAddr> {
        let own = self.node_address(self.own)?;
        let other = self.node_address(number)?;
        let has_wireguard = path == Path::Encrypted && !self.is_from_gossip(number);
        let end = if has_wireguard { number.encrypted_end().into() } else { other };
        (own.is_ipv6() == other.is_ipv6()).then_some(end)
    }

    /// The remote end of the tunnel through which this node sends to another.
    pub(crate) fn tunnel_end(&self, number: NodeNumber) -> Option<IpAddr> {
        self.end_on(number, self.ways.to(number))
    }

    /// The VXLAN device through which this node sends to another of ours. None if WireGuard has failed.
    pub(crate) fn device_to(&self, number: NodeNumber) -> Option<&'static str> {
        self.definition.device(self.ways.to(number))
    }

    /// The address from which a node may send plain packets of this network.
    pub(crate) fn plain_sender(&self, number: NodeNumber) -> Option<IpAddr> {
        let may_send = self.needs(number) && self.ways.uses(number, Path::Plain);
        may_send.then(|| self.end_on(number, Path::Plain)).flatten()
    }

    /// The route to an address on another node, through a device and with or without that node as the gateway.
    pub(super) fn route(
        &self,
        ip: IpAddr,
        number: NodeNumber,
        device: &str,
        gateway: Option<IpAddr>,
    ) -> PlanEntry {
        let mtu = self.narrow.get(&number).filter(|_| self.ways.to(number) == Path::Plain);
        let least = if ip.is_ipv6() { MTU_MIN_V6 } else { 0 };
        let value = match mtu {
            Some(mtu) => Value::NarrowHop(device.into(), gateway, least.max(*mtu)),
            None => Value::Hop(device.into(), gateway),
        };
        (Key::Route(ip), value)
    }

    /// The route to an address that only another node's router knows more about.
    pub(super) fn route_via(&self, ip: IpAddr, number: NodeNumber) -> Option<PlanEntry> {
        let gateway = Some(number.next_hop(ip.is_ipv6()));
        Some(self.route(ip, number, self.device_to(number)?, gateway))
    }

    /// While a link switches, both paths lead to the node, so that each can answer what it has brought.
    pub(super) fn peer_entries(&self, number: NodeNumber) -> Vec<PlanEntry> {
        let mut entries = Vec::new();
        if !self.needs(number) || self.is_from_gossip(number) {
            return entries;
        }
        for path in [Path::Plain, Path::Encrypted] {
            let way = self.definition.device(path).zip(self.end_on(number, path));
            let Some((device, end)) = way.filter(|_| self.ways.uses(number, path)) else {
                continue;
            };
            entries.push((Key::TunnelEnd(device.into(), number.mac()), Value::Address(end)));
            entries.extend(self.definition.families().map(|is_ipv6| {
                (Key::Neighbour(device.into(), number.next_hop(is_ipv6)), Value::Mac(number.mac()))
            }));
            if self.definition.is_ingress && path == self.ways.to(number) {
                let answers = if path == self.definition.path() { NODES } else { ENCRYPTED_NODES };
                entries.extend(ingress::entry_node(number, answers));
            }
        }
        entries
    }
}
