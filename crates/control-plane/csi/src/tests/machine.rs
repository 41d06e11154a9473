//! A simulated node: the real [`LocalVolume`]s, with simulated mounts and containers.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::v1::volume_publish_status::State;
use swarm_proto::v1::{Task, TaskState, Volume, VolumeAssignment};
use swarm_store::Tables;

use crate::error::Error;
use crate::node::{LocalVolume, Step, Wish};

#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) id: String,
    pub(super) is_cut_off: bool,
    pub(super) volumes: BTreeMap<String, LocalVolume>,
    /// The serial with which each volume was mounted.
    pub(super) mounts: BTreeMap<String, u64>,
    /// The volume of each task that runs, and whether the task writes.
    pub(super) containers: BTreeMap<String, (String, bool)>,
    /// The steps in progress, by volume.
    steps: BTreeMap<String, Step>,
    /// The volumes whose release was asked for in this session.
    released: BTreeSet<(String, u64)>,
}

impl Machine {
    pub(super) fn new(id: String) -> Self {
        Self { id, ..Self::default() }
    }

    /// Keeps only what is on disk and in the kernel.
    pub(super) fn restart_daemon(&mut self) {
        let records = std::mem::take(&mut self.volumes).into_iter();
        let restored = records.filter_map(|(id, it)| Some((id, LocalVolume::restored(it.record?))));
        self.volumes = restored.collect();
        for (task, (volume, writes)) in &self.containers {
            self.volumes
                .entry(volume.clone())
                .or_default()
                .holders
                .insert(task.clone().into(), *writes);
        }
        self.steps.clear();
        self.released.clear();
    }

    /// Receives the assignments of volumes.
    pub(super) fn listen(&mut self, tables: &Tables) {
        for volume in tables.iter::<Volume>() {
            let status = volume.publish_status.iter().find(|status| status.node_id == self.id);
            let assignment = VolumeAssignment {
                id: volume.id.clone(),
                access_mode: volume.spec.as_ref().and_then(|spec| spec.access_mode.clone()),
                serial: status.map_or(0, |status| status.serial),
                ..Default::default()
            };
            let local = self.volumes.entry(volume.id.clone()).or_default();
            match status.map(|status| status.state()) {
                Some(State::Published) => local.wish = Wish::Publish(assignment),
                Some(State::PendingNodeUnpublish) => {
                    if self.released.insert((volume.id.clone(), assignment.serial)) {
                        local.wish = Wish::Release(assignment);
                    }
                }
                _ => local.wish = Wish::Nothing,
            }
        }
    }

    /// Starts or stops a task's container. Returns the task's new state.
    pub(super) fn run(&mut self, task: &Task, writes: bool) -> Option<TaskState> {
        let state = task.status.as_ref()?.state();
        let id = &task.volumes.first()?.id;
        let volume = self.volumes.entry(id.clone()).or_default();
        if state > TaskState::Running || task.desired_state() > TaskState::Running {
            self.containers.remove(&task.id);
            volume.holders.remove(&task.id);
            return (state <= TaskState::Running).then_some(TaskState::Shutdown);
        }
        if state == TaskState::Running {
            return None;
        }
        let serial = volume.offer(&task.id, writes).ok()?.1.serial;
        assert_eq!(self.mounts.get(id), Some(&serial), "a task gets an outdated mount");
        volume.holders.insert(task.task_id(), writes);
        self.containers.insert(task.id.clone(), (id.clone(), writes));
        Some(TaskState::Running)
    }

    /// Begins the next step of each volume, or ends the one in progress. The plugin acts when a step begins, and the
    /// step may fail nevertheless.
    pub(super) fn step(&mut self, mut fails: impl FnMut() -> bool) {
        for (id, volume) in &mut self.volumes {
            if let Some(step) = self.steps.remove(id) {
                let failure = Error::NotReady("plugin".into());
                volume.finish(step, if fails() { Err(failure) } else { Ok(Some(id.into())) });
                continue;
            }
            let Some(step) = volume.next() else { continue };
            volume.begin();
            match &step {
                Step::Save(_) => {}
                Step::Mount(assignment) => {
                    assert!(volume.record.is_some(), "a mount without a record");
                    self.mounts.entry(id.clone()).or_insert(assignment.serial);
                }
                Step::Unmount(_) => {
                    assert!(self.containers.values().all(|(used, _)| used != id), "{id} is in use");
                    self.mounts.remove(id);
                }
            }
            self.steps.insert(id.clone(), step);
        }
    }

    pub(super) fn is_clean(&self) -> bool {
        self.mounts.is_empty() && self.volumes.values().all(LocalVolume::is_idle)
    }
}
