//! Waits until a slot runs on the data that it was given, and explains why if it doesn't.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::bail;
use swarm_client::objects::{Node, Service, Task, TaskId, TaskState};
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
const LOG_LINES_MAX: usize = 15;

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
    pub(super) async fn prepare(session: &mut Session<'_>, slot: &str) -> anyhow::Result<Self> {
        let name = Name::parse(slot)?;
        let service = session.service(&name.service).await?;
        let mut restart =
            Self { name, service, earlier: BTreeSet::new(), old_reason: String::new(), undo: None };
        let tasks = restart.tasks(session).await?;
        let waiting = tasks.iter().find(|it| it.is_wanted());
        let number = restart.name.slot.unwrap_or(1);
        restart.service.take_if(|service| {
            let replicas = service.spec.mode.replicated.as_ref().map_or(0, |it| it.replicas);
            waiting.is_none() && number > replicas as u64
        });
        restart.old_reason = waiting.map(|it| it.status.err.clone()).unwrap_or_default();
        // A task that still waits for the data may get the new one.
        let started = tasks.into_iter().filter(|it| it.status.state >= TaskState::Starting);
        restart.earlier = started.map(|it| it.id).collect();
        Ok(restart)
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
        if self.service.is_none() {
            say(&format!("{name} has no task now. Its next one starts on this data."));
            return Ok(());
        }
        session.manager.become_patient();
        let begun = Instant::now();
        let mut said = self.old_reason.clone();
        // The task that runs or was abandoned, and since when.
        let mut watched: Option<(TaskId, bool, Instant)> = None;
        loop {
            let tasks = self.tasks(session).await?;
            let mut lasted = |task: &Task| {
                watched.take_if(|(id, runs, _)| *id != task.id || *runs != task.runs());
                watched.get_or_insert((task.id.clone(), task.runs(), Instant::now())).2.elapsed()
            };
            match judge(&tasks) {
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
                    name.service,
                    self.way_back()
                ),
                Progress::Waiting(reason) if !reason.is_empty() && reason != said => {
                    reason.clone_into(&mut said);
                    say(&format!("{name}: {reason}"));
                }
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

/// `tasks` are the slot's tasks since the change.
fn judge(tasks: &[Task]) -> Progress<'_> {
    let ended = tasks.iter().filter(|it| it.has_failed() || it.status.state == TaskState::Complete);
    let last = ended.clone().max_by_key(|it| it.status.timestamp);
    match (tasks.iter().find(|it| it.is_wanted()), last) {
        (Some(task), _) if task.runs() => Progress::Running(task),
        (_, Some(last)) if ended.count() >= FAILURES_MAX => Progress::Failed(last),
        (None, Some(last)) => Progress::Abandoned(last),
        (task, _) => Progress::Waiting(task.map_or("", |it| &it.status.err)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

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
