//! Keeps a packet from reaching a later holder of its address.
//!
//! A node that is away from its managers keeps its routes, and the managers give the addresses to others. So a packet in
//! the tunnel has an Ethernet address that stands for both its IP address and its service. A router accepts only those of
//! its own containers.

use std::net::Ipv4Addr;

use swarm_network::MacAddress;
use swarm_proto::endpoints::EndpointRecord;

use super::Plan;
use super::entry::{Key, PlanEntry, Value};
use super::sets::{Field, RECIPIENTS};
use crate::local::{Local, recipient_of};
use crate::node_number::NodeNumber;

/// How the Ethernet address begins that stands for a container as a next hop. Its IPv4 address follows.
pub(super) const NEXT_HOP_PREFIX: u16 = 0x0353;

/// How [`published_mac`] begins.
pub(super) const PUBLISHED_PREFIX: u16 = 0x0242;

impl Plan<'_> {
    /// The entries that lead to an endpoint on another node.
    pub(super) fn remote_entries(&self, record: &EndpointRecord) -> Vec<PlanEntry> {
        let node = NodeNumber::of(record.node);
        let addresses = self.definition.addresses(record.address.into());
        let [_, _, published @ ..] = record.mac.to_be_bytes();
        let way = match (record.mac, record.recipient) {
            (0, 0) => None,
            (0, recipient) => self
                .device_to(node)
                .map(str::to_owned)
                .zip(Some(mac(recipient, record.address.into()))),
            _ => self.definition.tunnel_to(record.address.into()).zip(Some(MacAddress(published))),
        };
        let Some((end, (link, mac))) = self.tunnel_end(node).zip(way) else {
            return addresses.filter_map(|ip| self.route_via(ip, node)).collect();
        };
        let entries = addresses.flat_map(|ip| {
            [(Key::Neighbour(link.clone(), ip), Value::Mac(mac)), self.route(ip, node, &link, None)]
        });
        entries.chain([(Key::TunnelEnd(link.clone(), mac), Value::Address(end))]).collect()
    }

    /// The entries that let the packets for a container of this node in. They do not depend on the record's `recipient`,
    /// which an older leader leaves out while other nodes still use it.
    pub(super) fn acceptances(
        &self,
        local: &Local,
        record: Option<&EndpointRecord>,
    ) -> Vec<PlanEntry> {
        let address = local.attachment.ipv4;
        let recipient =
            local.recipient.unwrap_or_else(|| recipient_of(record, &local.container_id));
        let is_shared = self.network.definition.is_shareable() && !self.definition.is_ingress;
        let [high, low] = NEXT_HOP_PREFIX.to_be_bytes();
        let [a, b, c, d] = address.octets();
        let next_hop = [Field::Mac(MacAddress([high, low, a, b, c, d]))];
        let accepted =
            [mac(recipient, address)].into_iter().chain(is_shared.then(|| published_mac(address)));
        accepted.map(|mac| RECIPIENTS.element(&[Field::Mac(mac)], &next_hop)).collect()
    }
}

/// The Ethernet address that our nodes publish in Docker's gossip. It depends on the IP address alone, as with Docker
/// 20.10, because a container on a stock engine keeps it in its ARP cache after the IP address has got another holder.
pub fn published_mac(address: Ipv4Addr) -> MacAddress {
    MacAddress::from_ipv4(address)
}

/// The first byte ends in 0b110: a local unicast address, unlike that of any node. That leaves 45 bits.
fn mac(recipient: u64, address: Ipv4Addr) -> MacAddress {
    let [_, _, first, b, c, d, e, f] = (recipient ^ u64::from(address.to_bits())).to_be_bytes();
    MacAddress([first & 0xf8 | 0b110, b, c, d, e, f])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ethernet_address_mixes_recipient_and_address_and_is_no_nodes() {
        for (recipient, expect) in [
            (0, [0x06, 0, 10, 0, 0, 17]),
            (1, [0x06, 0, 10, 0, 0, 16]),
            (0xffff_0000_0000_0000, [0x06, 0, 10, 0, 0, 17]),
            (u64::MAX, [0xfe, 0xff, 0xf5, 0xff, 0xff, 0xee]),
            // Without the fixed bits, this would be the address of node 17.
            (0x0253_5d00_0000, [0x06, 0x53, 0x57, 0, 0, 17]),
        ] {
            let mac = mac(recipient, Ipv4Addr::new(10, 0, 0, 17));
            assert_eq!(mac, MacAddress(expect), "{recipient:x}");
            assert_eq!(NodeNumber::of_mac(mac), None);
        }
    }
}
