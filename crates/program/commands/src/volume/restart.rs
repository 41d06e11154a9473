//! Waits until a slot runs on the data that it was given, and explains why if it doesn't.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::bail;
use futures::StreamExt as _;
use swarm_base::terminal;
use swarm_client::objects::{Node, Service, Task, TaskId, TaskState};
use swarm_proto::Circumstance;
use swarm_proto::copies::SlotCopies;
use swarm_status::task_reason;
use tokio::time::{Instant, sleep};

use super::choice::Name;
use super::session::{Session, say};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A program that can't read its data has usually exited by then.
const STEADY_AFTER: Duration = Duration::from_secs(3);
/// One failure may be due to another service that is restarting too.
const FAILURES_MAX: usize = 2;
/// A failed task is replaced within this time, unless its restart policy says otherwise.
const REPLACEMENT_MAX: Duration = Duration::from_secs(5);
/// What holds a task up for less than this is a normal part of a restart.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
const LOG_LINES_MAX: usize = 15;
/// Each wait has a connection to the manager.
const WAITS_MAX: usize = 8;

/// A slot whose data is being replaced.
pub(super) struct Restart {
    name: Name,
    /// `None` if the slot is to have no task.
    service: Option<Service>,
    /// The tasks that have run on the earlier data.
    earlier: BTreeSet<TaskId>,
    /// What the slot's task was waiting for, which it may still say for a moment.
    old_reason: String,
    /// The command that brings that data back.
    pub(super) undo: Option<String>,
}

#[derive(Debug)]
enum Progress<'a> {
    /// With the task's explanation, if it has one.
    Waiting(&'a str),
    Running(&'a Task),
    /// The task has ended, and none is there to replace it.
    Abandoned(&'a Task),
    Failed(&'a Task),
}

impl Restart {
    /// Must precede the change.
    pub(super) async fn prepare(
        session: &mut Session<'_>,
        slot: &SlotCopies,
    ) -> anyhow::Result<Self> {
        let name = Name::parse(&slot.slot)?;
        let service = Some(session.service_of(slot).await?);
        let mut restart =
            Self { name, service, earlier: BTreeSet::new(), old_reason: String::new(), undo: None };
        let tasks = restart.tasks(session).await?;
        let waiting = tasks.iter().find(|it| it.is_wanted());
        let number = restart.name.slot.unwrap_or(1);
        restart.service.take_if(|service| {
            let replicas = service.spec.mode.replicated.as_ref().map_or(0, |it| it.replicas);
            waiting.is_none() && number > replicas as u64
        });
        restart.old_reason = waiting.map_or_default(|it| it.status.err.clone());
        // A task that still waits for the data may get the new one.
        let started = tasks.into_iter().filter(|it| it.status.state >= TaskState::Starting);
        restart.earlier = started.map(|it| it.id).collect();
        Ok(restart)
    }

    pub(super) fn slot(&self) -> String {
        self.name.to_string()
    }

    /// The slot's tasks, but for the earlier ones.
    async fn tasks(&self, session: &mut Session<'_>) -> anyhow::Result<Vec<Task>> {
        let Some(service) = &self.service else { return Ok(Vec::new()) };
        let mut tasks = session.manager.tasks_of(&service.id).await?;
        tasks.retain(|it| Some(it.slot) == self.name.slot && !self.earlier.contains(&it.id));
        Ok(tasks)
    }

    pub(super) async fn wait(
        &self,
        session: &mut Session<'_>,
        timeout: Duration,
    ) -> anyhow::Result<()> {
        let name = &self.name;
        let Some(service) = &self.service else {
            say(&format!("{name} has no task now. Its next one starts on this data."));
            return Ok(());
        };
        session.manager.become_patient();
        let begun = Instant::now();
        let mut reasons = Reasons { said: self.old_reason.clone(), ..Reasons::default() };
        // The task that runs or was abandoned, and since when.
        let mut watched: Option<(TaskId, bool, Instant)> = None;
        loop {
            let tasks = self.tasks(session).await?;
            let mut lasted = |task: &Task| {
                watched.take_if(|(id, runs, _)| *id != task.id || *runs != task.runs());
                watched.get_or_insert((task.id.clone(), task.runs(), Instant::now())).2.elapsed()
            };
            let progress = judge(&tasks);
            if let Some(reason) = reasons.news(&progress, begun.elapsed()) {
                say(&format!("{name}: {reason}"));
            }
            match progress {
                Progress::Running(task) if lasted(task) >= STEADY_AFTER => {
                    let node: Node =
                        session.manager.get(&format!("/nodes/{}", task.node_id.0)).await?;
                    say(&format!("{name} runs on {}.", node.name()));
                    return Ok(());
                }
                Progress::Abandoned(task) if lasted(task) >= REPLACEMENT_MAX => {
                    return self.fail(session, task).await;
                }
                Progress::Failed(task) => return self.fail(session, task).await,
                _ if begun.elapsed() > timeout => bail!(
                    "{name} has the new data, but has not started within the --timeout; \"docker service ps --no-trunc {}\" \
                     shows why{}",
                    service.spec.name,
                    self.way_back()
                ),
                _ => {}
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn fail(&self, session: &Session<'_>, task: &Task) -> anyhow::Result<()> {
        let lines = swarm_project::last_lines(session.endpoint, &task.id, LOG_LINES_MAX).await;
        if !lines.is_empty() {
            say(&format!("The last output of {}:", self.name));
        }
        lines.iter().for_each(|line| say(&format!("  {line}")));
        let cause = match task.status.err.as_str() {
            "" => "it has exited with status 0".to_owned(),
            error => swarm_base::log::shown(error, crate::status::ERROR_CHARS_MAX),
        };
        bail!("{} does not run on the new data: {cause}{}", self.name, self.way_back())
    }

    fn way_back(&self) -> String {
        match &self.undo {
            Some(undo) => format!("\nTo go back: {undo}"),
            None => format!("\nTo choose another copy, see \"swarm volume ls {}\".", self.name),
        }
    }
}

/// Reports each failure, and returns the slots that have one.
pub(super) async fn wait_for_all(
    session: &Session<'_>,
    restarts: &[Restart],
    timeout: Duration,
) -> Vec<String> {
    let waits = futures::stream::iter(restarts).map(|restart| async move {
        terminal::error(restart.wait(&mut session.another(), timeout).await.err()?);
        Some(restart.slot())
    });
    let failed: Vec<_> = waits.buffer_unordered(WAITS_MAX).collect().await;
    failed.into_iter().flatten().collect()
}

/// Picks the explanations that are worth a line.
#[derive(Default)]
struct Reasons {
    said: String,
    latest: String,
    since: Duration,
}

impl Reasons {
    fn news<'a>(&mut self, progress: &Progress<'a>, now: Duration) -> Option<&'a str> {
        let reason = if let Progress::Waiting(reason) = progress { *reason } else { "" };
        if reason != self.latest {
            (self.latest, self.since) = (reason.to_owned(), now);
        }
        let has_lasted = now.saturating_sub(self.since) >= EXPLAIN_AFTER;
        (has_lasted && !reason.is_empty() && reason != self.said).then(|| {
            reason.clone_into(&mut self.said);
            reason
        })
    }
}

/// `tasks` are the slot's tasks since the change.
fn judge(tasks: &[Task]) -> Progress<'_> {
    let ended = tasks.iter().filter(|it| it.has_failed() || it.status.state == TaskState::Complete);
    let last = ended.clone().max_by_key(|it| it.status.timestamp);
    match (tasks.iter().find(|it| it.is_wanted()), last) {
        (Some(task), _) if task.runs() => Progress::Running(task),
        (_, Some(last)) if ended.count() >= FAILURES_MAX => Progress::Failed(last),
        (None, Some(last)) => Progress::Abandoned(last),
        // This repeats why a task on the earlier data has ended.
        (Some(task), None) if task_reason(task).has(Circumstance::RestartDelay) => {
            Progress::Waiting("")
        }
        (task, _) => Progress::Waiting(task.map_or("", |it| &it.status.err)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_reason_that_lasts_is_news_and_never_an_old_failure() {
        let old = "restarts at 03:38:48 UTC: task: non-zero exit (255)";
        let mut reasons = Reasons::default();
        for (second, error, is_news) in [
            (0, "in use", false),
            (4, "in use", false),
            (5, "no node", false),
            (10, "no node", true),
            (20, "no node", false),
            (21, old, false),
            (40, old, false),
        ] {
            let task = json!({"Status": {"State": "ready", "Err": error}, "DesiredState": "ready"});
            let tasks: [Task; 1] = [serde_json::from_value(task).expect("a task")];
            let news = reasons.news(&judge(&tasks), Duration::from_secs(second));
            assert_eq!(news, is_news.then_some(error), "{second}");
        }
    }

    #[test]
    fn a_slot_fails_with_its_second_task_or_its_last() {
        for (states, expect) in [
            ("", "Waiting"),
            ("shutdown starting", "Waiting"),
            ("failed ready", "Waiting"),
            ("failed running", "Running"),
            ("failed", "Abandoned"),
            ("complete rejected ready", "Failed"),
        ] {
            let task = |state| json!({"Status": {"State": state}, "DesiredState": "running"});
            let tasks: Vec<Task> =
                serde_json::from_value(states.split_whitespace().map(task).collect())
                    .expect("tasks");
            assert!(format!("{:?}", judge(&tasks)).starts_with(expect), "{states}");
        }
    }
}
