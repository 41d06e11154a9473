//! What a commit means for the dispatcher: which nodes' streams may have something to send, and which nodes were
//! removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_proto::v1::Volume;
use swarm_store::{Change, Commit, Delta, Kind};

use crate::assignments::may_concern_node;

/// A hint, not a message: what a stream sends is computed from the tables.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct AffectedNodes<'a> {
    /// The IDs of nodes that may need an update.
    pub touched: BTreeSet<&'a str>,
    /// The nodes that were removed.
    pub removed: Vec<&'a str>,
    /// Whether all nodes are affected, for example by changed cluster settings.
    pub is_for_all: bool,
}

impl AffectedNodes<'_> {
    /// The tables whose changes can affect nodes.
    pub const TABLES: &'static [Kind] = &[Kind::Task, Kind::Node, Kind::Volume, Kind::Cluster];
}

impl<'a> AffectedNodes<'a> {
    /// The nodes that this commit affects.
    pub fn of(commit: &'a Commit) -> Self {
        if commit.resync {
            return Self { is_for_all: true, ..Self::default() };
        }
        let mut affected = Self::default();
        for change in commit.changes.iter() {
            match change {
                Change::Task(Delta { old: Some(old), new: Some(new) })
                    if !may_concern_node(old, new) => {}
                Change::Task(Delta { old, new }) => {
                    affected
                        .touched
                        .extend(old.iter().chain(new).map(|task| task.node_id.as_str()));
                }
                Change::Node(Delta { old: Some(node), new: None }) => {
                    affected.removed.push(&node.id)
                }
                Change::Node(Delta { new, .. }) => {
                    affected.touched.extend(new.iter().map(|node| node.id.as_str()));
                }
                Change::Volume(Delta { old, new }) => {
                    affected.touched.extend(old.iter().chain(new).flat_map(publishers));
                }
                Change::Cluster(_) => affected.is_for_all = true,
                _ => {}
            }
        }
        affected
    }
}

fn publishers(volume: &Arc<Volume>) -> impl Iterator<Item = &str> {
    volume.publish_status.iter().map(|status| status.node_id.as_str())
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{
        Cluster, Node, Service, Task, TaskState, TaskStatus, VolumePublishStatus,
    };
    use swarm_store::Tables;

    use super::*;

    /// Description, change, touched nodes, removed nodes, and whether it is for all.
    type Case<'a> = (&'a str, Change, &'a [&'a str], &'a [&'a str], bool);

    fn task(node_id: &str) -> Arc<Task> {
        Arc::new(Task { node_id: node_id.into(), ..Task::default() })
    }

    fn node(id: &str) -> Arc<Node> {
        Arc::new(Node { id: id.into(), ..Node::default() })
    }

    fn volume(nodes: &[&str]) -> Arc<Volume> {
        let status = |node: &&str| VolumePublishStatus {
            node_id: (*node).into(),
            ..VolumePublishStatus::default()
        };
        Arc::new(Volume { publish_status: nodes.iter().map(status).collect(), ..Volume::default() })
    }

    #[test]
    fn a_commit_affects_the_nodes_that_need_an_update() {
        let report = |state: TaskState| {
            let status = TaskStatus { state: state.into(), ..TaskStatus::default() };
            Some(Arc::new(Task { status: Some(status), ..Task::clone(&task("h")) }))
        };
        let cases: [Case<'_>; 10] = [
            (
                "new task",
                Change::Task(Delta { old: None, new: Some(task("a")) }),
                &["a"],
                &[],
                false,
            ),
            (
                "task that was placed",
                Change::Task(Delta { old: Some(task("")), new: Some(task("b")) }),
                &["", "b"],
                &[],
                false,
            ),
            (
                "gone task",
                Change::Task(Delta { old: Some(task("c")), new: None }),
                &["c"],
                &[],
                false,
            ),
            (
                "changed node",
                Change::Node(Delta { old: Some(node("d")), new: Some(node("d")) }),
                &["d"],
                &[],
                false,
            ),
            (
                "gone node",
                Change::Node(Delta { old: Some(node("e")), new: None }),
                &[],
                &["e"],
                false,
            ),
            (
                "volume that moves",
                Change::Volume(Delta { old: Some(volume(&["f"])), new: Some(volume(&["f", "g"])) }),
                &["f", "g"],
                &[],
                false,
            ),
            (
                "settings",
                Change::Cluster(Delta { old: None, new: Some(Arc::new(Cluster::default())) }),
                &[],
                &[],
                true,
            ),
            (
                "the agent's own report",
                Change::Task(Delta {
                    old: report(TaskState::Preparing),
                    new: report(TaskState::Running),
                }),
                &[],
                &[],
                false,
            ),
            (
                "end, which releases secrets",
                Change::Task(Delta {
                    old: report(TaskState::Running),
                    new: report(TaskState::Failed),
                }),
                &["h"],
                &[],
                false,
            ),
            (
                "service",
                Change::Service(Delta { old: None, new: Some(Arc::new(Service::default())) }),
                &[],
                &[],
                false,
            ),
        ];
        for (what, change, touched, removed, is_for_all) in cases {
            let is_watched = AffectedNodes::TABLES.contains(&change.kind());
            let commit =
                Commit { tables: Tables::default(), changes: Arc::new([change]), resync: false };
            let affected = AffectedNodes::of(&commit);
            assert_eq!(affected.touched, touched.iter().copied().collect(), "{what}");
            assert_eq!(affected.removed, removed, "{what}");
            assert_eq!(affected.is_for_all, is_for_all, "{what}");
            assert!(
                is_watched || affected == AffectedNodes::default(),
                "{what}: tables whose changes affect nodes are watched"
            );
        }
    }

    #[test]
    fn a_snapshot_affects_all_nodes() {
        let commit = Commit { tables: Tables::default(), changes: Arc::new([]), resync: true };
        assert!(AffectedNodes::of(&commit).is_for_all);
    }
}
