//! The control loop that publishes each volume on the nodes of its users, and ends the tasks that must give it up.
//!
//! ```text
//!  task placed      plugin attached      last task ended           node unmounted       plugin detached
//!  ──► PENDING_PUBLISH ──► PUBLISHED ──► PENDING_NODE_UNPUBLISH ──► PENDING_UNPUBLISH ──► (no status)
//! ```
//!
//! This loop makes the first and the third step, and skips the node's step where the node cannot make it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use swarm_proto::ReasonKind;
use swarm_proto::id::VolumeId;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::volume_publish_status::State;
use swarm_proto::v1::volume_spec::VolumeAvailability;
use swarm_proto::v1::{Node, Task, TaskState, TaskStatus, Volume, VolumePublishStatus};
use swarm_store::{Change, ControlLoop, Delta, Tables, Write};

use super::loss::{abandoned, can_fence, lost_at};
use super::{Uses, is_exclusive, publication};
use swarm_task_rules::placement::is_active;

const REJECTED: &str = "task rejected by volume enforcer";
const DRAINED: &str = "attached to volume which is being drained";
const REMOVED: &str = "attached to volume which was removed";
const LOST: &str = "the node was lost, and its cluster volumes are detached";

/// The loop's state. All of it is derived from the tables.
#[derive(Debug, Default)]
pub struct Publications {
    uses: Uses,
    /// The volumes to check in the next plan.
    changed: BTreeSet<VolumeId>,
    /// When to check a volume again, because one of its nodes is lost then.
    due: BTreeSet<(SystemTime, VolumeId)>,
}

impl ControlLoop for Publications {
    fn name(&self) -> &'static str {
        "volume publications"
    }

    fn resync(&mut self, _now: SystemTime, tables: &Tables) {
        let uses = Uses::new(tables);
        let stored = tables.iter::<Volume>().map(|volume| volume.volume_id());
        let changed = stored.chain(uses.volumes().cloned()).collect();
        *self = Self { uses, changed, due: BTreeSet::new() };
    }

    fn observe(&mut self, _now: SystemTime, tables: &Tables, change: &Change) {
        match change {
            Change::Task(delta) => {
                self.uses.observe(delta);
                let attachments = delta.old.iter().chain(&delta.new).flat_map(|task| &task.volumes);
                self.changed.extend(attachments.map(|attachment| attachment.id.as_str().into()));
            }
            Change::Volume(Delta { old, new }) => {
                self.changed.extend(old.iter().chain(new).map(|volume| volume.volume_id()));
            }
            Change::Node(Delta { old: Some(old), new })
                if new.as_ref().is_none_or(|new| lost_at(new) != lost_at(old)) =>
            {
                let volumes = tables.iter::<Volume>();
                let volumes = volumes.filter(|volume| publication(volume, &old.id).is_some());
                self.changed.extend(volumes.map(|volume| volume.volume_id()));
            }
            _ => {}
        }
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        while self.due.first().is_some_and(|(at, _)| *at <= now) {
            self.changed.extend(self.due.pop_first().map(|(_, id)| id));
        }
        let mut changed = std::mem::take(&mut self.changed);
        let mut writes = Vec::new();
        for task in self.ended_tasks(now, tables, &changed) {
            self.uses.remove(&task);
            changed.extend(task.volumes.iter().map(|attachment| attachment.id.as_str().into()));
            writes.push(Write::UpdateTask(Box::new(task)));
        }
        for volume in changed.iter().filter_map(|id| tables.get::<Volume>(id)) {
            let publish_status = self.statuses(now, tables, volume);
            let nodes = publish_status.iter().filter_map(|it| tables.get::<Node>(&it.node_id));
            let next = nodes.filter_map(|node| lost_at(node)).filter(|at| *at > now).min();
            self.due.extend(next.map(|at| (at, volume.volume_id())));
            if publish_status != volume.publish_status {
                let volume = Volume { publish_status, ..Volume::clone(volume) };
                writes.push(Write::UpdateVolume(Box::new(volume)));
            }
        }
        writes
    }

    fn wakeup(&self) -> Option<SystemTime> {
        self.due.first().map(|(at, _)| *at)
    }
}

impl Publications {
    /// The users of these volumes that must end, in their final state.
    fn ended_tasks(
        &self,
        now: SystemTime,
        tables: &Tables,
        volumes: &BTreeSet<VolumeId>,
    ) -> Vec<Task> {
        let mut ended = BTreeMap::new();
        let mut lost = BTreeSet::new();
        for id in volumes {
            let eviction = eviction(tables.get::<Volume>(id).map(|volume| &**volume));
            for node_id in self.uses.nodes(id) {
                // A node that is down cannot confirm the end of a task, so the rules for lost nodes apply.
                match (tables.get::<Node>(node_id).and_then(|node| lost_at(node)), eviction) {
                    (Some(at), _) if at <= now => lost.extend([node_id]),
                    (None, Some(why)) => {
                        let tasks = self.uses.tasks(id, node_id);
                        let tasks = tasks.filter_map(|id| tables.get::<Task>(id));
                        for task in tasks.filter(|task| is_active(task)) {
                            ended.insert(&task.id, end(now, task, TaskState::Rejected, why));
                        }
                    }
                    _ => {}
                }
            }
        }
        for task in lost.into_iter().flat_map(|node_id| abandoned(tables, &self.uses, node_id)) {
            ended.insert(&task.id, end(now, task, TaskState::Shutdown, LOST));
        }
        ended.into_values().collect()
    }

    /// The volume's statuses for its present users.
    fn statuses(
        &self,
        now: SystemTime,
        tables: &Tables,
        volume: &Volume,
    ) -> Vec<VolumePublishStatus> {
        let mut statuses = volume.publish_status.clone();
        for status in statuses.iter_mut().filter(|it| !self.uses.is_on(&volume.id, &it.node_id)) {
            let skips_node = match tables.get::<Node>(&status.node_id) {
                // Whoever removes a node vouches that it runs nothing.
                None => true,
                Some(_) if status.state() == State::PendingPublish => true,
                Some(node) => lost_at(node).is_some_and(|at| at <= now) && can_fence(status),
            };
            let state =
                if skips_node { State::PendingUnpublish } else { State::PendingNodeUnpublish };
            if state > status.state() {
                status.set_state(state);
                status.message.clear();
            }
        }
        for node_id in self.uses.nodes(&volume.id) {
            let is_free = if is_exclusive(volume) {
                statuses.is_empty()
            } else {
                publication(volume, node_id).is_none()
            };
            if is_free && !volume.pending_delete {
                let node_id = node_id.clone();
                let serial = tables.version() + 1;
                statuses.push(VolumePublishStatus {
                    node_id: node_id.into(),
                    serial,
                    ..Default::default()
                });
            }
        }
        statuses
    }
}

/// Why no task may keep this volume, if so.
fn eviction(volume: Option<&Volume>) -> Option<&'static str> {
    let Some(volume) = volume.filter(|volume| !volume.pending_delete) else { return Some(REMOVED) };
    (volume.spec.as_ref()?.availability() == VolumeAvailability::Drain).then_some(DRAINED)
}

fn end(now: SystemTime, task: &Task, state: TaskState, why: &str) -> Task {
    let status = TaskStatus {
        state: state.into(),
        message: if state == TaskState::Rejected { REJECTED } else { "shutdown" }.to_owned(),
        timestamp: Some(from_system_time(now)),
        ..task.status.clone().unwrap_or_default()
    };
    Task { status: Some(status.with_error(ReasonKind::Other, why)), ..task.clone() }
}
