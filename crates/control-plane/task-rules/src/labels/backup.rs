//! The labels of jobs that back up or restore data, and the label with which a service adopts what was restored.

use std::time::Duration;

use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1::{Annotations, Task};

pub use super::features::volumes::{ADOPT, BACKUP, MAX_PAUSE, MAX_STOP, RESTORE, SLOTS};
use super::{Invalid, LabelProblem, Labels, api, service_name, value};

/// The name of the swarm's state among the slots, whose names all have a dot.
pub const STATE_SLOT: &str = "swarm";

/// Most clients of a database wait longer than this.
const PAUSE_DEFAULT: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_mins(10);
const STOP_MIN: Duration = Duration::from_secs(1);
const STOP_MAX: Duration = Duration::from_hours(24);

/// A job that its node supplies with data, or takes data from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataJob {
    /// It reads a copy of each slot's volumes, for which the slot is paused at most this long.
    Backup(Target, Duration),
    /// It fills new volumes for each slot.
    Restore(Target),
    /// It reads a backup of the swarm's state.
    State,
}

/// The slots that a job works on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The full names that their service may have. The first that exists counts.
    pub names: Vec<String>,
    /// `None` for all slots.
    pub slot: Option<u64>,
}

impl DataJob {
    /// Parses the labels.
    ///
    /// # Errors
    /// The first invalid label.
    pub fn read(labels: &Labels) -> Result<Option<Self>, Invalid> {
        let target = |text: &str| Target::parse(text, labels).ok_or(LabelProblem::InvalidTarget);
        let backup = value(labels, BACKUP, target)?;
        let restore = value(labels, RESTORE, target)?;
        let pause_max = value(labels, MAX_PAUSE, pause)?;
        if pause_max.is_some() && backup.is_none() {
            return Err(Invalid { name: MAX_PAUSE, problem: LabelProblem::NoBackup });
        }
        if value(labels, MAX_STOP, stop)?.is_some() && backup.is_none() {
            return Err(Invalid { name: MAX_STOP, problem: LabelProblem::NoBackup });
        }
        let refused = |problem| Err(Invalid { name: SLOTS, problem });
        match (value(labels, SLOTS, is_any)?, &backup) {
            (Some(_), None) => return refused(LabelProblem::NoBackup),
            (Some(true), Some(Target { slot: Some(_), .. })) => {
                return refused(LabelProblem::SlotIsNamed);
            }
            _ => {}
        }
        match (backup, restore, api::wants_backup(labels)) {
            (None, None, is_state) => Ok(is_state.then_some(Self::State)),
            (Some(target), None, false) => {
                Ok(Some(Self::Backup(target, pause_max.unwrap_or(PAUSE_DEFAULT))))
            }
            (None, Some(target), false) => Ok(Some(Self::Restore(target))),
            (backup, ..) => {
                let name = if backup.is_some() { BACKUP } else { RESTORE };
                Err(Invalid { name, problem: LabelProblem::TwoDataJobs })
            }
        }
    }

    /// What a service's labels say; `None` if they are missing or invalid.
    pub fn of(annotations: Option<&Annotations>) -> Option<Self> {
        Self::read(&annotations?.labels).ok()?
    }

    /// The same for a task, if it is a job's.
    pub fn of_task(task: &Task) -> Option<Self> {
        Self::of(task.job_iteration.and(task.service_annotations.as_ref()))
    }

    /// `None` for the swarm's state.
    pub fn target(&self) -> Option<&Target> {
        match self {
            Self::Backup(target, _) | Self::Restore(target) => Some(target),
            Self::State => None,
        }
    }

    /// The label that makes it such a job.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Backup(..) => BACKUP,
            Self::Restore(_) => RESTORE,
            Self::State => api::API,
        }
    }

    /// Where its container has the data.
    pub fn directory(&self) -> &'static str {
        match self {
            Self::Backup(..) | Self::State => "/backup",
            Self::Restore(_) => "/restore",
        }
    }
}

impl Target {
    fn parse(text: &str, labels: &Labels) -> Option<Self> {
        let (name, slot) = match text.trim().split_once('.') {
            Some((name, slot)) => (name, Some(slot.parse().ok().filter(|slot| *slot > 0)?)),
            None => (text.trim(), None),
        };
        let names = service_name::full_names(name, labels.get(STACK_LABEL).map(String::as_str))?;
        Some(Self { names, slot })
    }
}

/// The IDs of the restored copies that a service asks for. Each may be the beginning of an ID.
pub fn adoptions(annotations: Option<&Annotations>) -> impl Iterator<Item = &str> + Clone {
    let label = annotations.and_then(|it| it.labels.get(ADOPT));
    label.into_iter().flat_map(|ids| ids.split(',')).map(str::trim)
}

/// How long a job may stop a slot whose volumes are too large to copy, and back them up in place; `None` if it may not.
pub fn max_stop(annotations: Option<&Annotations>) -> Option<Duration> {
    stop(annotations?.labels.get(MAX_STOP)?).ok()
}

/// Whether a job backs up only one slot of its service, since each has the same data.
pub fn takes_any_slot(annotations: Option<&Annotations>) -> bool {
    annotations.and_then(|it| it.labels.get(SLOTS)).is_some_and(|text| is_any(text) == Ok(true))
}

pub(super) fn is_any(text: &str) -> Result<bool, LabelProblem> {
    match text.trim() {
        "any" => Ok(true),
        "all" => Ok(false),
        _ => Err(LabelProblem::UnknownSlots),
    }
}

pub(super) fn stop(text: &str) -> Result<Duration, LabelProblem> {
    let stop = swarm_base::duration(text).filter(|it| (STOP_MIN..=STOP_MAX).contains(it));
    stop.ok_or(LabelProblem::InvalidStop)
}

pub(super) fn pause(text: &str) -> Result<Duration, LabelProblem> {
    let pause = swarm_base::duration(text).filter(|it| (PAUSE_MIN..=PAUSE_MAX).contains(it));
    pause.ok_or(LabelProblem::InvalidPause)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::labels;

    #[test]
    fn reads_jobs() {
        let db = |slot| Target { names: vec!["db".into()], slot };
        for (text, expect) in [
            ("volumes=keep;api=read", Ok(None)),
            ("volumes.backup= DB", Ok(Some(DataJob::Backup(db(None), PAUSE_DEFAULT)))),
            (
                "volumes.backup=db;volumes.max-pause=10m",
                Ok(Some(DataJob::Backup(db(None), PAUSE_MAX))),
            ),
            ("volumes.restore=db.2", Ok(Some(DataJob::Restore(db(Some(2)))))),
            ("api=backup", Ok(Some(DataJob::State))),
            ("volumes.backup=", Err(BACKUP)),
            ("volumes.backup=db,web", Err(BACKUP)),
            ("volumes.restore=db.0", Err(RESTORE)),
            ("volumes.backup=db;volumes.restore=db", Err(BACKUP)),
            ("volumes.restore=db;api=backup", Err(RESTORE)),
            ("volumes.backup=db;volumes.max-pause=0s", Err(MAX_PAUSE)),
            ("volumes.max-pause=1s", Err(MAX_PAUSE)),
            ("volumes.max-stop=1h", Err(MAX_STOP)),
            (
                "volumes.backup=db;volumes.slots=any",
                Ok(Some(DataJob::Backup(db(None), PAUSE_DEFAULT))),
            ),
            ("volumes.backup=db;volumes.slots=one", Err(SLOTS)),
            ("volumes.backup=db.2;volumes.slots=any", Err(SLOTS)),
            ("volumes.restore=db;volumes.slots=any", Err(SLOTS)),
            ("volumes.backup=db;volumes.max-stop=25h", Err(MAX_STOP)),
        ] {
            assert_eq!(DataJob::read(&labels(text)).map_err(|it| it.name), expect, "{text}");
        }
    }
}
