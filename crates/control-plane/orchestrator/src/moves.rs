//! Moves running tasks if a service asks for it: to spread the service evenly again (`swarm.rebalance`), or to leave a
//! drained node without downtime (`swarm.drain`).
//!
//! ```text
//! services, tasks, nodes ──► due ─► survey ─► pairs in progress: finished or cancelled
//!                                        └──► budget left: drain, else rebalance ─► next pairs begin
//! ```
//!
//! [`pair`] moves a single task, for both purposes. [`survey`] determines when moves may begin and how many at a time.
//! A service is not moved during an update, because the tasks that the update creates are placed evenly anyway.
//! SwarmKit has no equivalent.

mod drain;
pub(crate) mod failures;
pub(crate) mod pair;
mod paused;
mod rebalance;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_proto::id::{NodeId, ServiceId};
use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_move::Reason;
use swarm_proto::v1::{Node, Service, Task};
use swarm_slot_copies::leader::has_caught_up;
use swarm_store::{Delta, PORTION, Tables};

use crate::dirty::is_dirty;
use crate::members::{self, Stop};
use crate::options::{Drain, Rebalance, volume_policy};
use crate::plan::Plan;
use crate::prepull;
use crate::restart::Restarts;
use crate::task::is_runnable;
use crate::update::Updates;
use crate::update::phase::UpdatePhase;

pub(crate) use drain::keeps;

use pair::Pair;
use survey::{Survey, trial_until};

/// Delay between a change of a task and the check of its service: more changes may follow, and each check reads all
/// tasks of the service.
const CHECK_DELAY: Duration = Duration::from_secs(1);

/// Which services to check, and when each node last changed. All of this is derived; the moves themselves are in the
/// tables.
#[derive(Default)]
pub(crate) struct Moves {
    /// The services that ask for moves.
    enabled: BTreeSet<ServiceId>,
    /// When to check each service.
    due: BTreeMap<ServiceId, SystemTime>,
    /// When each node last joined, went down, returned or changed its availability; the actual time may be earlier.
    changed_at: BTreeMap<NodeId, SystemTime>,
    is_behind: bool,
}

impl Moves {
    /// Discards all state and rebuilds it from the tables.
    pub(crate) fn resync(&mut self, now: SystemTime, tables: &Tables) {
        *self = Self::default();
        let enabled = tables.iter::<Service>().filter(|service| asks_for_moves(service));
        self.enabled = enabled.map(|service| service.service_id()).collect();
        self.due = self.enabled.iter().map(|id| (id.clone(), now)).collect();
        for task in tables.iter::<Task>().filter(|task| pair::is_moved(task) && is_runnable(task)) {
            self.due.insert(task.service_id(), now);
        }
        // Nodes are also written for other reasons, so a node may have been available for longer than this, but not for
        // less.
        let written_at = |node: &Arc<Node>| {
            let at = node.meta.as_ref().and_then(|meta| meta.updated_at.as_ref());
            at.map_or(now, to_system_time).min(now)
        };
        self.changed_at =
            tables.iter::<Node>().map(|node| (node.node_id(), written_at(node))).collect();
    }

    pub(crate) fn observe_service(&mut self, now: SystemTime, delta: &Delta<Service>) {
        let Some(service) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        let is_enabled = delta.new.as_ref().is_some_and(|new| asks_for_moves(new));
        let was_enabled = if is_enabled {
            !self.enabled.insert(service.service_id())
        } else {
            self.enabled.remove(&service.id)
        };
        if is_enabled || was_enabled {
            self.due.insert(service.service_id(), now);
        }
    }

    pub(crate) fn observe_task(&mut self, now: SystemTime, delta: &Delta<Task>) {
        let Some(task) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        let is_moving =
            pair::is_moved(task) && delta.old.as_ref().is_none_or(|old| !old.is_running());
        if is_moving {
            self.due.insert(task.service_id(), now);
        } else if self.enabled.contains(&task.service_id) && affects_spread(delta) {
            self.check_by(&task.service_id, now + CHECK_DELAY);
        }
    }

    pub(crate) fn observe_node(&mut self, now: SystemTime, delta: &Delta<Node>) {
        let Some(node) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        let state = |node: &Option<Arc<Node>>| {
            node.as_ref().map(|node| (node.is_down(), node.availability()))
        };
        let is_change = state(&delta.old) != state(&delta.new);
        match (&delta.new, is_change) {
            (None, _) => {
                self.changed_at.remove(&node.id);
            }
            (Some(_), true) => {
                self.changed_at.insert(node.node_id(), now);
            }
            (Some(_), false) => {}
        }
        let by = if is_change { now } else { now + CHECK_DELAY };
        let enabled: Vec<ServiceId> = self.enabled.iter().cloned().collect();
        enabled.iter().for_each(|service| self.check_by(service, by));
    }

    fn check_by(&mut self, service: &str, by: SystemTime) {
        let due = self.due.entry(service.into()).or_insert(by);
        *due = by.min(*due);
    }

    pub(crate) fn wakeup(&self) -> Option<SystemTime> {
        self.due.values().min().copied()
    }

    /// Whether the last plan was full before every due service was checked.
    pub(crate) fn is_behind(&self) -> bool {
        self.is_behind
    }

    /// Checks every service that is due.
    pub(crate) fn step(&mut self, plan: &mut Plan, restarts: &mut Restarts, updates: &Updates) {
        let is_due = |(_, at): &(&ServiceId, &SystemTime)| **at <= plan.now;
        let due: Vec<ServiceId> =
            self.due.iter().filter(is_due).map(|(service, _)| service.clone()).collect();
        self.is_behind = false;
        for id in due {
            if plan.len() >= PORTION {
                self.is_behind = true;
                return;
            }
            self.due.remove(&id);
            if let Some(service) = plan.tables.get::<Service>(&id).cloned()
                && let Some(next) = self.check(plan, restarts, updates, &service)
            {
                self.is_behind |= next <= plan.now;
                self.due.insert(id, next);
            }
        }
    }

    /// Continues the moves of a service. Returns when to check again if nothing changes.
    fn check(
        &self,
        plan: &mut Plan,
        restarts: &mut Restarts,
        updates: &Updates,
        service: &Service,
    ) -> Option<SystemTime> {
        let phase = updates.phase(service);
        let pairs = Survey::new(&plan.tables, service, plan.now).pairs;
        let trials: Vec<_> =
            pairs.iter().filter_map(|pair| advance(plan, service, phase, pair)).collect();
        let survey = Survey::new(&plan.tables, service, plan.now);
        paused::update_reasons(plan, service, phase, &survey);
        if survey.failures.is_past(plan.now) {
            forget_failures(plan, service);
        }
        let expires = survey.failures.remembered_until(plan.now);
        let begins = match (phase, survey.failures.back_off_until(plan.now)) {
            (UpdatePhase::Updating, _) => None,
            (_, Some(until)) => Some(until),
            _ => self.begin(plan, restarts, service, phase, &survey),
        };
        trials.into_iter().chain(expires).chain(begins).min()
    }

    /// Begins the moves that are allowed now. Returns when more will be allowed.
    fn begin(
        &self,
        plan: &mut Plan,
        restarts: &mut Restarts,
        service: &Service,
        phase: UpdatePhase,
        survey: &Survey,
    ) -> Option<SystemTime> {
        let drains = drain::step(plan, restarts, service, phase, survey);
        let rebalances = match Rebalance::of(service) {
            Some(options) if phase == UpdatePhase::Settled => {
                let survey = Survey::new(&plan.tables, service, plan.now);
                rebalance::step(plan, restarts, service, options, survey, &self.changed_at)
            }
            _ => None,
        };
        drains.into_iter().chain(rebalances).min()
    }
}

/// Replaces a task that ended or lost its node, unless it is being moved and its successor can take over. A task on
/// a drained node first waits for the image of its successor.
pub(crate) fn replace(
    plan: &mut Plan,
    restarts: &mut Restarts,
    service: &Service,
    task: &Arc<Task>,
) {
    if !pair::ended(plan, service, task) && !prepull::begin_drain(plan, restarts, service, task) {
        restarts.restart(plan, service, task);
    }
}

/// Whether a service asks for any moves.
fn asks_for_moves(service: &Service) -> bool {
    let is_replicated = matches!(service.mode(), Some(Mode::Replicated(_)));
    is_replicated && (Drain::of(service) == Drain::StartFirst || Rebalance::of(service).is_some())
}

/// Whether a task started, ended or was removed, which may change how even a spread is.
fn affects_spread(delta: &Delta<Task>) -> bool {
    let state =
        |task: &Option<Arc<Task>>| task.as_ref().map(|task| (task.is_running(), is_runnable(task)));
    state(&delta.old) != state(&delta.new)
}

/// Ends a move that is finished or no longer wanted. Otherwise returns until when the new task is monitored.
fn advance(
    plan: &mut Plan,
    service: &Service,
    phase: UpdatePhase,
    pair: &Pair,
) -> Option<SystemTime> {
    let node = plan.tables.get::<Node>(&pair.new.node_id).map(|node| &**node);
    let is_wanted = match pair.reason() {
        Reason::Drain => drain::must_leave(&plan.tables, service, &pair.old),
        Reason::Rebalance => Rebalance::of(service).is_some() && phase == UpdatePhase::Settled,
        Reason::Unspecified | Reason::Prepull => false,
    };
    if !is_wanted
        || phase == UpdatePhase::Updating
        || is_dirty(service, &pair.new, node)
        || pair.has_lost_its_node(&plan.tables)
    {
        pair.cancel(plan);
    } else if pair.is_refused() {
        pair.fail(plan);
    } else if is_held(plan, service, &pair.old) {
        return Some(members::next_check(plan.now));
    } else if volume_policy(service).is_some() && has_caught_up(&pair.new) {
        // The new task gets the rest of the data when the old one has stopped.
        pair.finish(plan);
    } else if pair.new.is_running() {
        let until = trial_until(service, &pair.new, plan.now);
        if until.is_none() {
            pair.finish(plan);
        }
        return until;
    }
    None
}

/// Whether a task may not be moved now, because other [`members`] of its service are missing.
fn is_held(plan: &Plan, service: &Service, task: &Task) -> bool {
    members::hold(plan.now, &plan.tables, service, task.slot, Stop::Move).is_some()
}

fn forget_failures(plan: &mut Plan, service: &Service) {
    let failed = plan.tables.tasks_by_service(&service.id);
    let failed: Vec<String> =
        failed.filter(|task| task.move_failures.is_some()).map(|task| task.id.clone()).collect();
    failed.iter().for_each(|id| plan.update_task(id, |task| task.move_failures = None));
}
