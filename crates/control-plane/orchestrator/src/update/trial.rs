//! The trial of a new version: an update takes at most half of the slots until one new task has run for a while.
//!
//! Tasks are replaced so quickly that a version which crashes after three seconds would otherwise have every slot before
//! its first failure. A large update has passed the trial by the time it reaches half. SwarmKit has no equivalent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_proto::v1::update_config::FailureAction;
use swarm_proto::v1::{Node, Service, Task, UpdateConfig};
use swarm_store::Tables;

use super::worker::is_refused;
use crate::defaults::{is_rolled_back, monitor, update_config};
use crate::dirty::is_of_current_version;
use crate::restart::policy::final_task;
use crate::slot::SlotKey;
use crate::task::{has_ended_by_itself, is_complete, is_runnable, is_serving, status_at};

/// The longest trial. Some services are monitored for minutes, and their updates should not stand still for that long.
const PERIOD_MAX: Duration = Duration::from_secs(10);

/// The trial of an update, as long as the new version has not passed it.
#[derive(Debug)]
pub(super) struct Trial {
    period: Duration,
    /// How many more slots may begin before the tasks must be surveyed again.
    allowance: usize,
    /// The ID of the new task that has run longest, and since when. Its status may be written again, or by a leader whose
    /// clock is ahead, so the first reading is kept.
    oldest: Option<(String, SystemTime)>,
    /// Whether a worker waits for the trial.
    pub(super) is_awaited: bool,
}

/// Whether an update may take the next running task.
#[derive(Debug)]
pub(super) enum Admission {
    /// Yes, and all further ones: the new version has passed the trial.
    Passed,
    /// Yes, since enough old tasks remain.
    Admitted,
    /// No. These tasks may still pass the trial.
    Wait(Vec<String>),
    /// No. All new tasks have failed, and none is restarted; this is one of them.
    Failed(String),
}

/// The slots of a service, by what they can tell about its current version.
#[derive(Debug, Default)]
struct Survey {
    /// How many slots run only an outdated task.
    untouched: usize,
    /// How many slots the current version has.
    taken: usize,
    /// The tasks of the current version that should run.
    candidates: Vec<Arc<Task>>,
    /// The tasks of the current version with which a slot has failed for good.
    failed: Vec<String>,
}

impl Trial {
    /// The trial of an update; `None` if the user asks for all slots at once, or tolerates any number of failures.
    pub(super) fn new(config: &UpdateConfig) -> Option<Self> {
        let is_waived = config.parallelism == 0
            || config.failure_action() == FailureAction::Continue
            || config.max_failure_ratio >= 1.0;
        let period = period(config);
        (!is_waived).then_some(Self { period, allowance: 0, oldest: None, is_awaited: false })
    }

    pub(super) fn period(&self) -> Duration {
        self.period
    }

    /// When the trial is passed, if a worker waits for that and the oldest new task keeps running.
    pub(super) fn wakeup(&self) -> Option<SystemTime> {
        self.oldest.as_ref().filter(|_| self.is_awaited).map(|(_, since)| *since + self.period)
    }

    /// Records that the number of slots may have changed.
    pub(super) fn recount(&mut self) {
        self.allowance = 0;
    }

    /// Decides whether the update may begin with one more slot.
    pub(super) fn admit(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        service: &Service,
    ) -> Admission {
        // A survey reads all tasks of the service, so one survey serves for as many slots as it allows.
        if self.allowance == 0 {
            let survey = Survey::new(tables, service);
            if self.is_passed(now, &survey) {
                return Admission::Passed;
            }
            // Somebody has to go first, even in a service with one slot.
            let half = ((survey.taken + survey.untouched) / 2).max(1);
            self.allowance = half.saturating_sub(survey.taken);
            if self.allowance == 0 {
                return survey.refusal();
            }
        }
        self.allowance -= 1;
        Admission::Admitted
    }

    /// Decides whether an old task may stop whose successor already runs beside it. The last old task of a service
    /// stays during the trial, even if the service has only one slot.
    pub(super) fn admit_stop(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        service: &Service,
    ) -> Admission {
        // The allowance is for slots that still have their old tasks.
        if self.allowance > 0 {
            return Admission::Admitted;
        }
        let survey = Survey::new(tables, service);
        if self.is_passed(now, &survey) {
            Admission::Passed
        } else if survey.untouched > 0 {
            Admission::Admitted
        } else {
            survey.refusal()
        }
    }

    fn is_passed(&mut self, now: SystemTime, survey: &Survey) -> bool {
        let known = self.oldest.take();
        let since = |task: &Task| match &known {
            Some((id, since)) if *id == task.id => *since,
            _ => status_at(task).min(now),
        };
        let oldest = survey.running().min_by_key(|task| since(task));
        self.oldest = oldest.map(|task| (task.id.clone(), since(task)));
        self.oldest.as_ref().is_some_and(|(_, since)| now >= *since + self.period)
    }
}

/// Whether a task of the service's current version has run for as long as a trial takes.
pub(crate) fn is_proven(now: SystemTime, tables: &Tables, service: &Service) -> bool {
    let period = period(&update_config(service, is_rolled_back(service)));
    let has_lasted = |task: &&Arc<Task>| is_serving(task) && now >= status_at(task) + period;
    let mut lasting = tables.tasks_by_service(&service.id).filter(has_lasted);
    lasting.any(|task| can_tell(tables, task) && is_of_current_version(service, task))
}

fn period(config: &UpdateConfig) -> Duration {
    monitor(config).min(PERIOD_MAX)
}

impl Survey {
    fn new(tables: &Tables, service: &Service) -> Self {
        let mut slots: BTreeMap<SlotKey, Vec<Arc<Task>>> = BTreeMap::new();
        for task in tables.tasks_by_service(&service.id) {
            slots.entry(SlotKey::of(service, task)).or_default().push(task.clone());
        }
        // Tasks with one `spec_version` have the same specification, so one comparison is enough for all of them.
        let mut known = BTreeMap::new();
        let mut is_new = |task: &Task| {
            let version = task.spec_version.map(|version| version.index);
            *known.entry(version).or_insert_with(|| is_of_current_version(service, task))
        };
        let mut survey = Self::default();
        for slot in slots.values() {
            let live = slot.iter().filter(|task| is_runnable(task) && can_tell(tables, task));
            let (new, old): (Vec<_>, Vec<_>) = live.partition(|task| is_new(task));
            let last = final_task(tables, service, slot).filter(|task| can_tell(tables, task));
            if !new.is_empty() {
                survey.taken += 1;
                survey.candidates.extend(new.into_iter().cloned());
            } else if slot.iter().any(|task| is_runnable(task) && is_new(task))
                && has_container(tables, slot)
            {
                // The new task waits for the room that the old one occupies.
                survey.taken += 1;
            } else if !old.is_empty() {
                survey.untouched += 1;
            } else if let Some(last) = last.filter(|task| has_failed(task) && is_new(task)) {
                survey.taken += 1;
                survey.failed.push(last.id.clone());
            }
        }
        survey
    }

    /// The candidates that work. A task that is unhealthy or not ready proves nothing, although it still runs.
    fn running(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.candidates.iter().filter(|task| is_serving(task))
    }

    fn refusal(mut self) -> Admission {
        match self.failed.pop() {
            Some(id) if self.candidates.is_empty() => Admission::Failed(id),
            _ => {
                let alive = self.candidates.iter().filter(|task| !task.has_ended());
                Admission::Wait(alive.map(|task| task.id.clone()).collect())
            }
        }
    }
}

/// Whether a task can say anything about its version: it has or will get a node, and that node answers.
fn can_tell(tables: &Tables, task: &Task) -> bool {
    let node = tables.get::<Node>(&task.node_id);
    !is_refused(task) && (task.node_id.is_empty() || node.is_some_and(|node| !node.is_down()))
}

fn has_container(tables: &Tables, slot: &[Arc<Task>]) -> bool {
    slot.iter().any(|task| task.is_running() && can_tell(tables, task))
}

fn has_failed(task: &Task) -> bool {
    has_ended_by_itself(task) && !is_complete(task)
}
