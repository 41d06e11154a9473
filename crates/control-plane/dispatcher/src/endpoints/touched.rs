//! Collects the IDs of the objects that commits changed. A round reads their current state from the tables.

use std::collections::BTreeSet;

use swarm_proto::id::{NetworkId, NodeId, ServiceId, TaskId};
use swarm_proto::v1::Task;
use swarm_store::{Change, Commit, Confinement, Delta};

use super::slot_names;

/// What the next round has to look at.
#[derive(Debug, Default)]
pub(super) struct Touched {
    /// Whether commits were missed, so that anything may have changed.
    pub(super) is_everything: bool,
    /// Whether other services may be confined than before.
    pub(super) has_users: bool,
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) networks: BTreeSet<NetworkId>,
    pub(super) services: BTreeSet<ServiceId>,
    pub(super) tasks: BTreeSet<(NodeId, TaskId)>,
}

impl Touched {
    pub(super) fn everything() -> Self {
        Self { is_everything: true, ..Self::default() }
    }

    pub(super) fn add(&mut self, commit: &Commit) {
        self.is_everything |= commit.resync;
        for change in commit.changes.iter() {
            match change {
                Change::Task(Delta { old, new }) => {
                    old.iter().chain(new).for_each(|task| self.add_task(task));
                    let [old, new] =
                        [old, new].map(|task| task.as_deref().and_then(slot_names::seat));
                    if old != new {
                        self.services.extend(old.or(new).map(|(service, ..)| service.into()));
                    }
                }
                Change::Node(delta) => self.nodes.extend(object(delta).map(|n| n.node_id())),
                Change::Network(delta) => {
                    self.networks.extend(object(delta).map(|n| n.network_id()))
                }
                Change::Service(delta) => {
                    self.services.extend(object(delta).map(|service| (&*service.id).into()));
                }
                _ => self.has_users |= Confinement::depends_on(change),
            }
        }
    }

    /// Adds a task, unless it cannot have an endpoint.
    pub(super) fn add_task(&mut self, task: &Task) {
        if !task.networks.is_empty() && !task.node_id.is_empty() {
            self.tasks.insert((task.node_id.as_str().into(), task.id.as_str().into()));
        }
    }
}

fn object<T>(delta: &Delta<T>) -> Option<&T> {
    delta.new.as_deref().or(delta.old.as_deref())
}
