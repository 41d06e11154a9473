//! What an examination could not see.

use std::collections::HashSet;

use swarm_client::objects::NodeState;

use crate::finding::listed;
use crate::snapshot::Lists;

const REPORTED: &str = "overlay traffic, ports, volumes, clocks and backups";

/// One sentence for each gap.
pub(crate) fn unchecked(lists: &Lists) -> Vec<String> {
    let Some(observations) = &lists.observations else {
        return vec![format!(
            "{REPORTED}, since this manager or the leader is a stock Docker Engine or an older version"
        )];
    };
    let reporting: HashSet<&String> = observations.nodes.iter().map(|node| &node.node_id).collect();
    let silent = lists
        .nodes
        .iter()
        .filter(|it| it.status.state == NodeState::Ready && !reporting.contains(&it.id.0));
    let names = listed(silent.map(|node| node.name()));
    Vec::from_iter((!names.is_empty()).then(|| {
        format!("{REPORTED} on {names}; stock engines and older versions send no reports")
    }))
}

/// Whether a node has a suspicion that it will confirm or drop within seconds.
pub(crate) fn is_provisional(lists: &Lists) -> bool {
    let nodes = lists.observations.iter().flat_map(|it| &it.nodes);
    nodes.filter_map(|node| node.report.as_ref()).any(|report| report.is_provisional)
}
