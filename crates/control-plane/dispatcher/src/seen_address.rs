//! Decides under which address nodes outside a NAT know a node behind it. Pure.
//!
//! A worker's session shows its present address. A manager's shows nothing, since the manager in its own process serves it,
//! and neither does a session that stays behind the same NAT. So each node also remembers how it was last seen or reached,
//! and says that in its description. Both are in the store, so a new leader comes to the same result.

use std::net::IpAddr;

use swarm_base::is_public;
use swarm_proto::v1::{Node, NodeRole};

/// The address that a NAT gives the node. `None` if there is no sign of one, or the user has named the node's address.
pub fn seen_address(node: &Node) -> Option<IpAddr> {
    let path = node.data_path().filter(|path| path.is_address_detected)?;
    let own: IpAddr = node.tunnel_address().parse().ok()?;
    let mut newest_first = [node.address(), &path.seen_address];
    if node.role() == NodeRole::Manager {
        newest_first.reverse();
    }
    let candidates = newest_first.into_iter().filter_map(|text| text.parse::<IpAddr>().ok());
    let others = candidates.filter(|it| *it != own && !it.is_loopback() && !it.is_unspecified());
    others.min_by_key(|it| !is_public(*it))
}

/// Whether one node's data path has IPv4 and the other's IPv6, so that no link connects them.
pub(crate) fn differ_in_ip_version(one: &Node, other: &Node) -> bool {
    let is_ipv6 = |node: &Node| node.tunnel_address().parse().ok().map(|it: IpAddr| it.is_ipv6());
    is_ipv6(one).zip(is_ipv6(other)).is_some_and(|(one, other)| one != other)
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::NodeRole::{Manager, Worker};
    use swarm_proto::v1::{DataPath, NodeDescription, NodeStatus};

    use super::*;

    #[test]
    fn a_node_is_seen_at_the_newest_public_address_that_is_not_its_own() {
        let (own, old, new) = ("10.0.0.5", "192.0.2.1", "192.0.2.2");
        for (role, is_detected, session, remembered, expect) in [
            (Worker, true, own, "", ""),
            (Worker, true, new, "", new),
            (Worker, false, new, old, ""),
            (Worker, true, new, old, new),
            (Worker, true, own, old, old),
            (Worker, true, "10.0.0.1", old, old),
            (Worker, true, "10.9.0.1", "", "10.9.0.1"),
            (Worker, true, "127.0.0.1", "nonsense", ""),
            (Manager, true, own, new, new),
            (Manager, true, old, new, new),
            (Manager, true, old, "", old),
        ] {
            let path = DataPath {
                address: own.into(),
                is_address_detected: is_detected,
                seen_address: remembered.into(),
                ..DataPath::default()
            };
            let data_path = Some(path.into());
            let node = Node {
                role: role.into(),
                description: Some(NodeDescription { data_path, ..NodeDescription::default() }),
                status: Some(NodeStatus { addr: session.into(), ..NodeStatus::default() }),
                ..Node::default()
            };
            assert_eq!(seen_address(&node), expect.parse().ok(), "{role:?} {session} {remembered}");
        }
    }
}
