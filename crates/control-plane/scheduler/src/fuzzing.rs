//! Fuzz targets for placement constraints.

use swarm_proto::v1::{Annotations, Node, NodeDescription, NodeSpec, NodeStatus};

use swarm_task_rules::placement::constraint::Constraint;

/// Runs on arbitrary bytes and panics if an invariant does not hold.
pub type Target = fn(&[u8]);

/// The targets with their names.
pub const TARGETS: &[(&str, Target)] = &[("constraint", constraint)];

/// The first line is a constraint; the second is the node's ID, hostname, label value and address. No node may meet
/// both a condition and its opposite.
fn constraint(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let (expression, value) = text.split_once('\n').unwrap_or((text, "10.0.0.1"));
    let node = node(value);
    let Ok(constraint) = Constraint::parse(expression) else { return };
    let is_met = constraint.matches(&node);
    if let Some((key, value)) = expression.split_once("==")
        && let Ok(opposite) = Constraint::parse(&format!("{key}!={value}"))
        && constraint.affinity_term().is_none()
    {
        assert!(!(is_met && opposite.matches(&node)), "{expression}");
    }
}

fn node(value: &str) -> Node {
    let labels = [("zone".to_owned(), value.to_owned())].into();
    let annotations = Annotations { labels, ..Default::default() };
    Node {
        id: value.to_owned(),
        spec: Some(NodeSpec { annotations: Some(annotations), ..Default::default() }),
        description: Some(NodeDescription { hostname: value.to_owned(), ..Default::default() }),
        status: Some(NodeStatus { addr: value.to_owned(), ..Default::default() }),
        ..Default::default()
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
