//! Explains the probes that got no answer: names the other node, the port and the likely cause. Pure.

use std::collections::BTreeMap;
use std::net::IpAddr;

use swarm_proto::endpoints::{Frame, PathFault, Peer, ReportRequest};
use swarm_proto::report::shortened;
use swarm_proto::v1::Node;

use super::results::before_asking;
use crate::seen_address::differ_in_ip_version;

/// What the managers know of the tunnels between nodes.
pub(super) struct Paths<'a> {
    /// The numbers of the nodes that can't answer.
    absent: Vec<u32>,
    /// The addresses of the stock engines that are not down.
    stock_addresses: Vec<String>,
    by_number: BTreeMap<u32, &'a Node>,
    by_key: BTreeMap<&'a [u8], Vec<&'a Node>>,
    vxlan_port: u32,
}

impl<'a> Paths<'a> {
    pub(super) fn new(nodes: &[&'a Node], vxlan_port: u32) -> Self {
        let stock = nodes.iter().filter(|node| node.is_stock_engine() && !node.is_down());
        let mut paths = Self {
            absent: Vec::new(),
            stock_addresses: stock.map(|node| node.address().to_owned()).collect(),
            by_number: BTreeMap::new(),
            by_key: BTreeMap::new(),
            vxlan_port,
        };
        let numbered = || nodes.iter().copied().filter(|node| node.number != 0);
        let mut newest = BTreeMap::<_, u32>::new();
        for node in numbered().filter(|node| !key(node).is_empty()) {
            let number = newest.entry(machine(node)).or_default();
            *number = node.number.max(*number);
        }
        for node in numbered() {
            // A machine that has joined again no longer answers as its old node, which may not be down yet.
            let is_replaced =
                newest.get(&machine(node)).is_some_and(|number| *number != node.number);
            if before_asking(node).error.is_empty() && !is_replaced {
                paths.by_key.entry(key(node)).or_default().push(node);
                paths.by_number.insert(node.number, node);
            } else {
                paths.absent.push(node.number);
            }
        }
        paths
    }

    /// The fields that tell a node whom to ask.
    pub(super) fn question(&self, repairs: bool) -> Frame {
        Frame {
            repairs,
            absent_peers: self.absent.clone(),
            stock_addresses: self.stock_addresses.clone(),
            ..Frame::default()
        }
    }

    /// A sentence for each fault in a node's report.
    pub(super) fn describe(&self, own: &Node, report: &ReportRequest) -> Vec<String> {
        let describe = |fault: &PathFault| {
            let peer = *self.by_number.get(&fault.peer)?;
            if fault.is_encrypted && !peer.data_path()?.encryption_error.is_empty() {
                return None;
            }
            let port = self.vxlan_port + u32::from(fault.is_encrypted);
            let end = format!("{} at {}, UDP port {port}", name(peer), peer.tunnel_address());
            Some(shortened(&match fault.mtu {
                0 => format!("no answer from {end}: {}", self.cause(own, peer, fault, report)),
                mtu => format!(
                    "only small packets reach {end}: the path is too narrow for a network with the MTU {mtu}"
                ),
            }))
        };
        report.path_faults.iter().filter_map(describe).collect()
    }

    fn cause(&self, own: &Node, peer: &Node, fault: &PathFault, report: &ReportRequest) -> String {
        if differ_in_ip_version(own, peer) {
            return format!(
                "this node's data path address {} has the other IP version; let one of them join again with a \
                 matching --data-path-addr",
                own.tunnel_address()
            );
        }
        let twins = [own, peer].into_iter().find_map(|node| Some((node, self.twin(node)?)));
        if let Some((node, twin)) = twins.filter(|_| fault.is_encrypted) {
            return format!("{} has the same key as the node {}", name(node), twin.id);
        }
        let (near, far) = (end(own), end(peer));
        let has_nat = !near.has_private_link_to(&far)
            && [&near, &far].iter().any(|end| !end.seen_address.is_empty());
        if has_nat && !fault.is_encrypted {
            return "only encrypted links pass a NAT; run \"swarm network encrypt public\""
                .to_owned();
        }
        if has_nat && near.has_private_address() && far.has_private_address() {
            return "both nodes have private addresses in different networks; forward the port, or let one join again \
                    with a public --data-path-addr"
                .to_owned();
        }
        if has_nat {
            let public = name(if near.has_private_address() { peer } else { own });
            return format!("a firewall on {public} or at its provider probably drops the packets");
        }
        if report.lacks_address {
            let address = own.tunnel_address();
            return format!(
                "this machine does not have its data path address {address}, and no NAT passes the port on"
            );
        }
        // Nodes behind one NAT connect from its address, and are right to use their own with each other.
        let shares_nat = own.address() == peer.address()
            || (!near.seen_address.is_empty() && near.seen_address == far.seen_address);
        let seen = peer.address().parse::<IpAddr>().ok().filter(|_| !shares_nat);
        match seen.filter(|seen| !seen.is_loopback() && seen.to_string() != peer.tunnel_address()) {
            Some(seen) => format!(
                "a firewall drops the packets, or the address is wrong: that node connects from {seen}"
            ),
            None => "a firewall probably drops the packets".to_owned(),
        }
    }

    /// Another node that is not down, and has the same key for encrypted networks.
    fn twin(&self, node: &Node) -> Option<&'a Node> {
        let holders = self.by_key.get(key(node)).filter(|_| !key(node).is_empty())?;
        holders.iter().copied().find(|other| other.id != node.id)
    }
}

/// The addresses of a node, as the other nodes know them.
fn end(node: &Node) -> Peer {
    let seen_address = crate::seen_address(node).map_or_default(|it| it.to_string());
    Peer { address: node.tunnel_address().to_owned(), seen_address, ..Peer::default() }
}

fn key(node: &Node) -> &[u8] {
    node.data_path().map_or(&[], |path| &path.wireguard_key)
}

/// What the nodes of one machine have in common.
fn machine(node: &Node) -> (&[u8], Option<&str>) {
    (key(node), node.status.as_ref().map(|status| status.addr.as_str()))
}

fn name(node: &Node) -> &str {
    let hostname = node.description.as_ref().map(|description| description.hostname.as_str());
    hostname.filter(|name| !name.is_empty()).unwrap_or(&node.id)
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{DataPath, NodeDescription, NodeStatus, node_status};

    use super::*;

    fn node(number: u32, address: &str, key: u8, state: node_status::State) -> Node {
        let path = DataPath {
            address: address.into(),
            wireguard_key: vec![key; 32],
            ..Default::default()
        };
        Node {
            id: format!("id{number}"),
            number,
            description: Some(NodeDescription {
                hostname: format!("n{number}"),
                data_path: Some(path.into()),
                ..Default::default()
            }),
            status: Some(NodeStatus {
                state: state.into(),
                addr: format!("10.0.0.{number}"),
                ..Default::default()
            }),
            ..Node::default()
        }
    }

    #[test]
    fn the_addresses_of_both_nodes_decide_the_cause() {
        let seen_at = |number: u8, (address, seen): (&str, &str)| {
            let mut node = node(number.into(), address, number, node_status::State::Ready);
            node.status.get_or_insert_default().addr = seen.into();
            let path = node.description.get_or_insert_default().data_path.get_or_insert_default();
            path.is_address_detected = true;
            node
        };
        let home = ("192.168.1.2", "192.0.2.1");
        for (other, expect) in [
            (("192.168.1.3", "192.0.2.1"), "a firewall probably drops the packets"),
            (("10.0.0.2", "192.0.2.2"), "with a public --data-path-addr"),
            (("2001:db8::2", "2001:db8::2"), "with a matching --data-path-addr"),
        ] {
            let nodes = [seen_at(1, home), seen_at(2, other)];
            let path_faults = vec![PathFault { peer: 2, is_encrypted: true, mtu: 0 }];
            let report = ReportRequest { path_faults, ..Default::default() };
            let lines = Paths::new(&nodes.each_ref(), 4789).describe(&nodes[0], &report);
            assert!(lines[0].ends_with(expect), "{lines:?}");
        }
    }

    #[test]
    fn names_the_node_the_port_and_the_cause() {
        let ready = node_status::State::Ready;
        let nodes = [
            node(1, "", 1, ready),
            node(2, "", 2, ready),
            node(3, "10.9.0.3", 3, ready),
            node(4, "", 3, ready),
            node(5, "", 5, node_status::State::Down),
        ];
        let paths = Paths::new(&nodes.each_ref(), 4789);
        assert_eq!(paths.absent, [5]);
        for (peer, is_encrypted, mtu, lacks_address, expect) in [
            (
                2,
                false,
                0,
                false,
                "no answer from n2 at 10.0.0.2, UDP port 4789: a firewall probably",
            ),
            (2, true, 0, false, "UDP port 4790: a firewall probably"),
            (2, false, 1450, false, "only small packets reach n2 at 10.0.0.2, UDP port 4789: "),
            (2, false, 0, true, "does not have its data path address 10.0.0.1"),
            (
                3,
                false,
                0,
                false,
                "at 10.9.0.3, UDP port 4789: a firewall drops the packets, or the address",
            ),
            (3, true, 0, false, "n3 has the same key as the node id4"),
        ] {
            let path_faults = [peer, 5, 9].map(|peer| PathFault { peer, is_encrypted, mtu }).into();
            let report = ReportRequest { path_faults, lacks_address, ..Default::default() };
            let lines = paths.describe(&nodes[0], &report);
            assert!(lines.len() == 1 && lines[0].contains(expect), "{lines:?}");
        }
    }
}
