//! Checks that no host port of a node is assigned to two tasks at once.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::{Task, TaskState};
use swarm_store::{Change, Commit, Tables};

use crate::violation::{Violation, violation};

pub(crate) fn check(commit: &Commit) -> Result<(), Violation> {
    let mut nodes = BTreeSet::new();
    for change in commit.changes.iter() {
        if let Change::Task(delta) = change
            && let Some(task) = &delta.new
            && !task.node_id.is_empty()
            && published(task).next().is_some()
        {
            nodes.insert(task.node_id.as_str());
        }
    }
    nodes.into_iter().try_for_each(|node| check_node(&commit.tables, node))
}

fn check_node(tables: &Tables, node: &str) -> Result<(), Violation> {
    let holds = TaskState::Assigned..=TaskState::Running;
    let mut holders = BTreeMap::new();
    for task in tables.tasks_by_node(node) {
        if !holds.contains(&task.state()) {
            continue;
        }
        for port in published(task) {
            if let Some(holder) = holders.insert(port, &task.id) {
                return Err(violation!(
                    "a port is given once: {port} of node {node} to tasks {holder} and {}",
                    task.id
                ));
            }
        }
    }
    Ok(())
}

/// The host ports that a task publishes.
pub(crate) fn published(task: &Task) -> impl Iterator<Item = u32> {
    task.endpoint
        .iter()
        .flat_map(|endpoint| &endpoint.ports)
        .filter(|port| port.publish_mode == PublishMode::Host as i32 && port.published_port != 0)
        .map(|port| port.published_port)
}
