//! Decides which nodes a check can ask, and bounds its result. Pure.

use swarm_proto::endpoints::NodeCheck;
use swarm_proto::report::shortened;
use swarm_proto::v1::Node;

/// The nodes that differ share this many lines, but each gets at least one. Nobody reads more.
const LINES_MAX: usize = 2000;

const FROM_OUTSIDE: &str = "of a Docker Engine, only its answers to our nodes are checked";

/// What the managers know without the node. It can be asked if `error` is empty.
pub(super) fn before_asking(node: &Node) -> NodeCheck {
    let is_down = node.is_down();
    let lacks = |what: &str, cause: &str| {
        (!cause.is_empty()).then(|| shortened(&format!("the node can't have {what}: {cause}")))
    };
    let error = match node.data_path() {
        _ if is_down => "the node is down".to_owned(),
        Some(path) => lacks("overlay networks", &path.overlay_error).unwrap_or_default(),
        None if node.description.is_none() => "the node has not connected yet".to_owned(),
        None if node.is_stock_engine() => "the node is a Docker Engine".to_owned(),
        None => "the node runs a version without overlay networks".to_owned(),
    };
    let warnings = node.data_path().filter(|_| error.is_empty()).into_iter().flat_map(|path| {
        [
            lacks("networks with IPv6", &path.ipv6_error),
            lacks("encrypted networks", &path.encryption_error),
        ]
    });
    NodeCheck {
        node_id: node.id.clone(),
        hostname: node.description.as_ref().map_or_default(|own| shortened(&own.hostname)),
        warnings: warnings.flatten().collect(),
        error,
        ..NodeCheck::default()
    }
}

/// A stock engine can't be asked, but our nodes report if it does not answer them. The results are in the nodes' order.
pub(super) fn with_stock_engines(nodes: &[&Node], mut results: Vec<NodeCheck>) -> Vec<NodeCheck> {
    let has_witness = results.iter().any(|result| result.error.is_empty());
    for (node, result) in nodes.iter().zip(&mut results) {
        if has_witness && node.is_stock_engine() && !node.is_down() {
            result.error.clear();
            result.warnings.push(FROM_OUTSIDE.to_owned());
        }
    }
    results
}

/// Sorts the results by host name, and shortens long lists.
pub(super) fn arranged(mut nodes: Vec<NodeCheck>) -> Vec<NodeCheck> {
    nodes.sort_by(|one, other| one.hostname.cmp(&other.hostname));
    let lists = nodes.iter_mut().flat_map(|node| [&mut node.differences, &mut node.repaired]);
    let lists: Vec<_> = lists.filter(|list| !list.is_empty()).collect();
    let share = (LINES_MAX / lists.len().max(1)).max(1);
    for list in lists.into_iter().filter(|list| list.len() > share + 1) {
        let others = list.split_off(share).len();
        list.push(format!("and {others} more"));
    }
    nodes
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::node_status;
    use swarm_proto::v1::{DataPath, NodeDescription, NodeStatus};

    use super::*;

    #[test]
    fn says_why_a_node_is_not_asked() {
        let node = |path: Option<DataPath>, state: node_status::State, swift| Node {
            description: Some(NodeDescription {
                data_path: path.map(Box::new),
                ..Default::default()
            }),
            status: Some(NodeStatus { state: state.into(), swift, ..Default::default() }),
            ..Node::default()
        };
        let ready = node_status::State::Ready;
        let down = node_status::State::Down;
        let no_vxlan = DataPath { overlay_error: "no VXLAN".into(), ..DataPath::default() };
        let no_tun = DataPath { encryption_error: "no TUN".into(), ..DataPath::default() };
        for (node, error, warnings) in [
            (node(Some(DataPath::default()), ready, true), "", &[][..]),
            (node(Some(no_tun.clone()), down, true), "the node is down", &[]),
            (
                node(Some(no_tun), ready, true),
                "",
                &["the node can't have encrypted networks: no TUN"],
            ),
            (
                node(Some(no_vxlan), ready, true),
                "the node can't have overlay networks: no VXLAN",
                &[],
            ),
            (node(None, ready, false), "the node is a Docker Engine", &[]),
            (node(None, ready, true), "the node runs a version without overlay networks", &[]),
            (Node::default(), "the node has not connected yet", &[]),
        ] {
            let result = before_asking(&node);
            assert_eq!(result.error, error);
            assert_eq!(result.warnings, warnings);
        }
    }

    #[test]
    fn many_nodes_share_the_lines() {
        let node = NodeCheck { differences: vec!["x".to_owned(); 100], ..NodeCheck::default() };
        assert_eq!(arranged(vec![node.clone(); 3])[2], node);
        assert_eq!(arranged(vec![node; 3000])[2999].differences, ["x", "and 99 more"]);
    }
}
