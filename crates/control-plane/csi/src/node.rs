//! A node's side, pure: the next step for one volume, from what the managers want and what the node has done.
//!
//! ```text
//!   no record ──Save──> record ──Mount──> ready ──(unwanted, no holders) Save──> leaving ──Unmount──> no record
//! ```
//!
//! A record is on disk before the plugin is called, so the node unmounts whatever it may have mounted. After a restart
//! the node mounts nothing until it has heard the managers: the volume may have moved in the meantime.

mod client;
mod driver;
mod monitor;
mod records;
pub(crate) mod volumes;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use swarm_proto::id::TaskId;
use swarm_proto::v1::VolumeAssignment;
use swarm_proto::v1::update_volume_status_request::VolumeStatusUpdate;
use swarm_proto::v1::volume_access_mode::Sharing;

use crate::error::Error;

/// What the managers want.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) enum Wish {
    /// They were not heard since the daemon started.
    #[default]
    Unknown,
    Publish(VolumeAssignment),
    /// They wait for the report that the volume is unmounted.
    Release(VolumeAssignment),
    Nothing,
}

/// A volume that may be mounted.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Record {
    pub(crate) assignment: VolumeAssignment,
    /// Its unmounting has begun, and continues whatever the managers say.
    pub(crate) is_leaving: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Step {
    Save(Record),
    /// Stages and publishes the volume.
    Mount(VolumeAssignment),
    /// Unpublishes and unstages the volume, and removes its record.
    Unmount(VolumeAssignment),
}

/// Why a task has to wait for a volume.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WaitReason {
    #[error("it is not attached to this node yet, see docker volume inspect")]
    NotAttached,
    #[error("it is not mounted yet")]
    NotMounted,
    #[error(transparent)]
    StepFailed(Error),
    #[error("another task still uses it")]
    InUse,
}

/// One volume on this node.
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalVolume {
    pub(crate) wish: Wish,
    pub(crate) record: Option<Record>,
    /// The tasks whose containers may use the volume, and whether they write.
    pub(crate) holders: BTreeMap<TaskId, bool>,
    /// Where this daemon has published the volume.
    path: Option<PathBuf>,
    /// Whether the last step unmounted the volume. A missing record does not prove that: it may have been damaged.
    is_unmounted: bool,
    /// Why the last step failed.
    error: Option<Error>,
    /// The error that the managers know.
    reported_error: String,
}

impl LocalVolume {
    pub(crate) fn restored(record: Record) -> Self {
        Self { record: Some(record), ..Self::default() }
    }

    pub(crate) fn next(&self) -> Option<Step> {
        let leave = |assignment: &VolumeAssignment| {
            let record = Record { assignment: assignment.clone(), is_leaving: true };
            self.holders.is_empty().then_some(Step::Save(record))
        };
        match (&self.record, &self.wish) {
            (Some(record), _) if record.is_leaving => {
                Some(Step::Unmount(record.assignment.clone()))
            }
            (_, Wish::Unknown) | (None, Wish::Nothing) => None,
            (Some(record), Wish::Publish(wanted)) if record.assignment == *wanted => {
                self.path.is_none().then(|| Step::Mount(wanted.clone()))
            }
            // This includes the mount of an earlier publication: its device was detached in between.
            (Some(record), _) => leave(&record.assignment),
            (None, Wish::Publish(wanted)) => {
                Some(Step::Save(Record { assignment: wanted.clone(), is_leaving: false }))
            }
            (None, Wish::Release(_)) if self.is_unmounted => None,
            (None, Wish::Release(released)) => leave(released),
        }
    }

    /// A step begins. No task gets the volume during a step.
    pub(crate) fn begin(&mut self) {
        self.path = None;
        self.is_unmounted = false;
    }

    /// A step has ended. A mount results in the volume's path.
    pub(crate) fn finish(&mut self, step: Step, result: Result<Option<PathBuf>, Error>) {
        self.error = result.as_ref().err().cloned();
        let Ok(path) = result else { return };
        match step {
            Step::Save(record) => self.record = Some(record),
            Step::Mount(_) => self.path = path,
            Step::Unmount(_) => (self.record, self.is_unmounted) = (None, true),
        }
    }

    /// The path at which a task may use the volume, or why it has to wait.
    pub(crate) fn offer(
        &self,
        task_id: &str,
        writes: bool,
    ) -> Result<(&Path, &VolumeAssignment), WaitReason> {
        let Wish::Publish(wanted) = &self.wish else { return Err(WaitReason::NotAttached) };
        let is_current = self.record.as_ref().is_some_and(|record| record.assignment == *wanted);
        let Some(path) = self.path.as_deref().filter(|_| is_current) else {
            return Err(self.error.clone().map_or(WaitReason::NotMounted, WaitReason::StepFailed));
        };
        // The managers count a task as ended when they reject it, while its container still has to stop.
        let sharing = wanted.access_mode.as_ref().map_or(Sharing::None, |mode| mode.sharing());
        let mut others = self.holders.iter().filter(|(id, _)| id.as_str() != task_id);
        let is_taken = others.any(|(_, other_writes)| {
            sharing == Sharing::None || (sharing == Sharing::OneWriter && writes && *other_writes)
        });
        if is_taken { Err(WaitReason::InUse) } else { Ok((path, wanted)) }
    }

    /// What the managers must be told.
    pub(crate) fn report(&self) -> Option<VolumeStatusUpdate> {
        let Wish::Release(released) = &self.wish else { return None };
        let id = released.id.clone();
        let error = self.error.as_ref().map_or_default(Error::to_string);
        let is_news = self.is_unmounted || (!error.is_empty() && error != self.reported_error);
        is_news.then_some(VolumeStatusUpdate { id, unpublished: self.is_unmounted, error })
    }

    /// The managers have accepted a report.
    pub(crate) fn reported(&mut self, report: VolumeStatusUpdate) {
        if report.unpublished && self.is_unmounted && matches!(self.wish, Wish::Release(_)) {
            self.wish = Wish::Nothing;
        }
        self.reported_error = report.error;
    }

    /// Whether the node needs this plugin to mount or unmount the volume.
    pub(crate) fn needs(&self, is_plugin: impl Fn(&str) -> bool) -> bool {
        let wanted = match &self.wish {
            Wish::Publish(wanted) => Some(wanted),
            _ => None,
        };
        let mut all = self.record.iter().map(|record| &record.assignment).chain(wanted);
        all.any(|it| is_plugin(crate::convert::driver_name(it.driver.as_ref())))
    }

    /// Whether there is nothing to remember.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.wish, Wish::Unknown | Wish::Nothing)
            && self.record.is_none()
            && self.holders.is_empty()
    }
}
