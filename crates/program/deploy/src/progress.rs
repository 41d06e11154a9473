//! Decides from successive snapshots whether a service that was just deployed serves.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_client::objects::{Service, Task, TaskId, TaskState, Time, UpdateState};
use swarm_status::{Finding, Kind, Severity, counted};
use swarm_task_rules::labels::features::{cron, http};

use crate::site::Swarm;

/// A program that crashes at its start has done so by then, and its node has reported its ports.
const STEADY_AFTER: Duration = Duration::from_secs(5);
/// After this time, the managers have created the tasks that an update or a restart needs.
const REACTION: Duration = Duration::from_secs(1);
/// A node reports a silent port within this time, so a longer doubt is about another service.
const PORT_REPORT_MAX: Duration = Duration::from_secs(30);
/// Many programs crash until their database has initialized itself.
const CRASHES_MAX: Duration = Duration::from_secs(60);
/// How long tasks may be rejected or lack a node.
const OBSTACLE_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Verdict {
    Waiting(String),
    /// Its tasks had ended before the deployment, which has not replaced them.
    Stopped,
    Serves(String),
    Failed(String),
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Waiting(text) | Self::Serves(text) => out.write_str(text),
            Self::Stopped => out.write_str("has stopped; starting it again"),
            Self::Failed(text) => write!(out, "FAILED: {text}"),
        }
    }
}

/// The memory of one service's rollout. Times count from its start.
#[derive(Default)]
pub(crate) struct Watch {
    old_tasks: BTreeSet<TaskId>,
    old_failures: BTreeSet<TaskId>,
    /// The old tasks that exited with 0 after they had served, and so were no one-offs.
    stopped: BTreeSet<TaskId>,
    old_update: Time,
    has_run: bool,
    old_template: serde_json::Value,
    running: BTreeSet<TaskId>,
    running_since: Duration,
    stopped_since: Option<Duration>,
    first_failure: Option<Duration>,
    blocked_since: Option<Duration>,
    /// Why the newest of the new tasks has failed.
    pub(crate) failure: Option<Failure>,
}

pub(crate) struct Failure {
    pub(crate) task: TaskId,
    pub(crate) error: String,
    pub(crate) output: String,
}

impl Watch {
    /// Starts from the state before the deployment.
    pub(crate) fn new(swarm: Swarm, name: &str) -> Self {
        let Some(service) = swarm.service(name) else { return Self::default() };
        Self {
            old_tasks: ids(swarm.tasks(service)),
            old_failures: ids(swarm.tasks(service).filter(|task| task.has_failed())),
            old_update: service.update_status.started_at,
            has_run: swarm.tasks(service).any(Task::runs),
            old_template: template(service),
            ..Self::default()
        }
    }

    /// Notes that a task had exited with 0 before the deployment.
    pub(crate) fn note_exit(&mut self, task: &TaskId, run_time: Duration) {
        if run_time >= STEADY_AFTER {
            self.stopped.insert(task.clone());
        }
    }

    /// `findings` are those of this service.
    pub(crate) fn judge(
        &mut self,
        now: Duration,
        swarm: Swarm,
        service: &Service,
        findings: &[&Finding],
    ) -> Verdict {
        let tasks: Vec<&Task> = swarm.tasks(service).collect();
        self.record(now, swarm, &tasks, findings);
        let update = &service.update_status;
        let is_new_update = update.started_at != self.old_update;
        let failed = |text: &str| Verdict::Failed(text.to_owned());
        match update.state {
            _ if is_scheduled(service) => {
                // An earlier run must not hold up the deployment that may correct it.
                let has_failed = findings.iter().any(|it| it.kind == Kind::TasksFailing);
                let caveat = if has_failed { ", but its last run has failed" } else { "" };
                return Verdict::Serves(format!("is scheduled{caveat}"));
            }
            UpdateState::RollbackCompleted if is_new_update => {
                return failed("the update has failed, and was rolled back");
            }
            UpdateState::RollbackPaused if is_new_update => {
                return failed("the update has failed, and so has its rollback");
            }
            UpdateState::Paused if is_new_update || now > OBSTACLE_MAX => {
                return failed("the update has failed, and is paused");
            }
            UpdateState::RollbackStarted => {
                return Verdict::Waiting("the update has failed; rolling back".to_owned());
            }
            _ => {}
        }
        let lasts =
            |since: Option<Duration>, limit| since.is_some_and(|since| now >= since + limit);
        let complete = newest(&tasks)
            .filter(|task| {
                task.status.state == TaskState::Complete && !self.stopped.contains(&task.id)
            })
            .count();
        let wanted = wanted_slots(service, &tasks);
        let is_job = service.job_status.is_some();
        // A program that exits with 0 has done its work, unless it is meant to serve a port.
        let done = if is_job || !is_server(service) { complete } else { 0 };
        let up = if is_job { 0 } else { self.running.len() };
        let is_untouched = tasks.iter().all(|task| self.old_tasks.contains(&task.id));
        let pending = tasks
            .iter()
            .find(|task| task.is_wanted() && (is_job || !self.running.contains(&task.id)));
        let is_settled = pending.is_none() && !service.is_rolling_out();
        let is_stopped = is_settled && up + done < wanted;
        self.stopped_since = is_stopped.then(|| self.stopped_since.unwrap_or(now));

        if is_settled && up + done >= wanted && up <= wanted {
            let is_same = is_untouched && template(service) == self.old_template;
            return match (up, done) {
                (_, 0) if is_job => Verdict::Serves("has not run".to_owned()),
                _ if is_job => Verdict::Serves(
                    if is_same { "has completed before" } else { "has completed" }.to_owned(),
                ),
                _ if now < self.running_since + self.probation(is_same, findings) => {
                    Verdict::Waiting("checking".to_owned())
                }
                (0, 0) => Verdict::Serves("has no replicas".to_owned()),
                (0, 1..) => Verdict::Serves(
                    "has exited with status 0, and stays stopped without \"restart: always\""
                        .to_owned(),
                ),
                _ => self.judge_traffic(now, swarm, service, findings, is_same),
            };
        }
        if lasts(self.stopped_since, STEADY_AFTER) {
            return if is_untouched && !tasks.is_empty() {
                Verdict::Stopped
            } else {
                failed(if tasks.is_empty() {
                    "no node suits it"
                } else {
                    "its tasks don't run, and won't be restarted"
                })
            };
        }
        if lasts(self.blocked_since, OBSTACLE_MAX) {
            return failed("its tasks can't start");
        }
        // A task that has been started again gets its chance.
        let awaits_restart = pending.is_some_and(|task| task.desired_state == TaskState::Ready);
        if awaits_restart && lasts(self.first_failure, CRASHES_MAX) {
            return failed("its tasks keep ending");
        }
        Verdict::Waiting(match (pending, &self.failure) {
            (Some(task), _) if !task.status.err.is_empty() => task.status.err.clone(),
            (_, Some(failure)) => format!("a task has ended: {}", failure.error),
            _ if is_job => "running".to_owned(),
            _ if service.is_rolling_out() => "updating".to_owned(),
            _ => format!("{up} of {} running", counted(wanted, "task")),
        })
    }

    /// Whether a failure needs a rollback. The managers start none for tasks that lack a node or don't listen.
    pub(crate) fn needs_rollback(&self, service: &Service) -> bool {
        let spec = service.spec.json();
        self.has_run
            && matches!(service.update_status.state, UpdateState::Updating | UpdateState::Settled)
            && spec["UpdateConfig"]["FailureAction"] == "rollback"
            && template(service) != self.old_template
    }

    fn record(&mut self, now: Duration, swarm: Swarm, tasks: &[&Task], findings: &[&Finding]) {
        let is_up = |task: &&Task| {
            task.runs() && swarm.node(&task.node_id).is_some_and(|node| !node.is_down())
        };
        let running = ids(tasks.iter().copied().filter(is_up));
        if running != self.running {
            self.running = running;
            self.running_since = now;
        }
        let has_ended = |task: &&&Task| match task.status.state {
            TaskState::Complete => {
                task.desired_state == TaskState::Shutdown && !self.old_tasks.contains(&task.id)
            }
            _ => task.has_failed() && !self.old_failures.contains(&task.id),
        };
        let ended = tasks.iter().filter(has_ended).max_by_key(|task| task.created_at);
        if let Some(Task { id, status, .. }) = ended {
            self.first_failure.get_or_insert(now);
            let error = if status.err.is_empty() { "exit status 0" } else { &status.err };
            let output = status.reason.as_ref().map(|it| it.output.clone()).unwrap_or_default();
            self.failure = Some(Failure { task: id.clone(), error: error.to_owned(), output });
        }
        // A task that is still getting its image may succeed where an earlier one was rejected.
        let is_rejected = ended.is_some_and(|task| task.status.state == TaskState::Rejected)
            && tasks.iter().filter(has_ended).count() > 1;
        let lacks_node =
            tasks.iter().any(|task| task.is_wanted() && task.status.state <= TaskState::Pending)
                && findings.iter().any(|it| {
                    matches!(it.kind, Kind::TasksWaiting | Kind::WaitingForData) && !it.is_tentative
                });
        // A routed task does not start until it listens on its port.
        let is_unreachable = tasks.iter().any(|task| {
            task.is_wanted()
                && task.status.state == TaskState::Starting
                && !task.status.err.is_empty()
        }) && findings.iter().any(|it| {
            it.kind == Kind::DeadPort && it.severity == Severity::Critical && !it.is_tentative
        });
        self.blocked_since = (is_rejected || lacks_node || is_unreachable)
            .then(|| self.blocked_since.unwrap_or(now));
    }

    /// How long the tasks must keep running.
    fn probation(&self, is_same: bool, findings: &[&Finding]) -> Duration {
        let has_crashed =
            self.failure.is_some() || findings.iter().any(|it| it.kind == Kind::TasksFailing);
        match (has_crashed, is_same) {
            (true, _) => 3 * STEADY_AFTER,
            (false, true) => REACTION,
            (false, false) => STEADY_AFTER,
        }
    }

    /// Judges a service whose tasks all run.
    fn judge_traffic(
        &self,
        now: Duration,
        swarm: Swarm,
        service: &Service,
        findings: &[&Finding],
        is_same: bool,
    ) -> Verdict {
        // One silent port among others is often that of a debugger.
        let is_shut = |it: &&&Finding| {
            it.kind == Kind::TasksNotReady
                || (it.kind == Kind::DeadPort && it.severity == Severity::Critical)
        };
        if let Some(finding) = findings.iter().find(is_shut) {
            let verdict = if finding.is_tentative || finding.kind == Kind::TasksNotReady {
                Verdict::Waiting
            } else {
                Verdict::Failed
            };
            return verdict(finding.problem.clone());
        }
        let nodes: BTreeSet<&String> =
            swarm.tasks(service).filter(|task| task.runs()).map(|task| &task.node_id.0).collect();
        let mut observed = swarm
            .0
            .observations
            .iter()
            .flat_map(|it| &it.nodes)
            .filter(|it| nodes.contains(&it.node_id));
        let is_in_doubt =
            observed.any(|node| node.report.as_ref().is_some_and(|report| report.is_provisional));
        if is_in_doubt
            && !service.endpoint.ports.is_empty()
            && now < self.running_since + PORT_REPORT_MAX
        {
            return Verdict::Waiting("waiting for its ports".to_owned());
        }
        Verdict::Serves(if is_same { "is up to date" } else { "is running" }.to_owned())
    }
}

/// What the tasks are made from.
fn template(service: &Service) -> serde_json::Value {
    let labels = [http::PORT, http::PROTOCOL].map(|name| service.spec.labels.get(name));
    serde_json::json!([service.spec.json()["TaskTemplate"], labels])
}

pub(crate) fn is_scheduled(service: &Service) -> bool {
    service.spec.labels.contains_key(cron::EXPRESSION)
}

fn is_server(service: &Service) -> bool {
    !service.endpoint.ports.is_empty()
        || service.spec.labels.get(http::ROUTES).is_some_and(|it| !it.is_empty())
}

fn ids<'a>(tasks: impl Iterator<Item = &'a Task>) -> BTreeSet<TaskId> {
    tasks.map(|task| task.id.clone()).collect()
}

fn wanted_slots(service: &Service, tasks: &[&Task]) -> usize {
    let mode = &service.spec.mode;
    let stated = mode
        .replicated
        .as_ref()
        .map(|it| it.replicas)
        .or(mode.replicated_job.as_ref().map(|it| it.completions));
    // A global service wants no task on a node where the managers have stopped the last one.
    let is_meant = |task: &&Task| {
        task.is_wanted() || task.has_failed() || task.status.state == TaskState::Complete
    };
    stated.unwrap_or_else(|| newest(tasks).filter(is_meant).count().max(1))
}

/// The newest task of each slot, or for a global service of each node.
fn newest<'a>(tasks: &[&'a Task]) -> impl Iterator<Item = &'a Task> + use<'a> {
    let mut tasks = tasks.to_vec();
    tasks.sort_by_key(|task| std::cmp::Reverse(task.created_at));
    let mut slots = BTreeSet::new();
    tasks
        .into_iter()
        .filter(move |task| slots.insert((task.slot, (task.slot == 0).then_some(&task.node_id))))
}

#[cfg(test)]
mod tests;
