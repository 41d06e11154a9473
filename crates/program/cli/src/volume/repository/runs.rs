//! Starts runs on the repository, and waits for their outcome. Progress goes to standard error.

use std::time::Duration;

use anyhow::{Context as _, anyhow};
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_base::log::shown;
use swarm_client::Endpoint;
use swarm_client::objects::TaskId;
use swarm_project::{Error, Manager, last_lines, note};
use swarm_proto::repository::run::{Kind, State};
use swarm_proto::repository::{Overview, Run, Runs, StartRequest};
use tokio::time::{Instant, sleep};

use crate::status::ERROR_CHARS_MAX;

pub(super) const ROUTE: &str = "/swarm/repository";
const POLL_INTERVAL: Duration = Duration::from_millis(150);
/// As often as restic prints its progress.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);
/// restic's errors take a few lines.
const LOG_LINES: usize = 5;

/// The swarm's repository, as a manager shows it.
pub(super) struct Repository<'a> {
    endpoint: &'a Endpoint,
    manager: Manager,
}

impl<'a> Repository<'a> {
    pub(super) fn new(endpoint: &'a Endpoint) -> Self {
        Self { endpoint, manager: Manager::new(endpoint, String::new()) }
    }

    /// Waits for a manager that is starting, too.
    pub(super) fn patient(mut self) -> Self {
        self.manager.become_patient();
        self
    }

    pub(super) async fn overview(&mut self) -> anyhow::Result<Overview> {
        self.manager.get(ROUTE).await.map_err(explained)
    }

    pub(super) async fn remove(&mut self) -> anyhow::Result<()> {
        self.manager.delete(ROUTE).await.map_err(explained)
    }

    /// `path` is below that of the repository.
    pub(super) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> anyhow::Result<T> {
        let (path, body) = (format!("{ROUTE}{path}"), serde_json::to_value(body)?);
        let answer = self.manager.post_untimed(&path, &body).await.map_err(explained)?;
        Ok(serde_json::from_value(answer)?)
    }

    pub(super) async fn start(
        &self,
        kind: Kind,
        subject: &str,
        backup_id: &str,
    ) -> anyhow::Result<Vec<Run>> {
        let request = StartRequest {
            kind: kind.into(),
            subject: subject.into(),
            backup_id: backup_id.into(),
        };
        Ok(self.post::<Runs>("/runs", &request).await?.runs)
    }

    /// Starts a run of a kind that has only one, and waits for its success.
    pub(super) async fn carry_out(
        &mut self,
        kind: Kind,
        subject: &str,
        backup_id: &str,
    ) -> anyhow::Result<Run> {
        let run = self.start(kind, subject, backup_id).await?.pop();
        self.finish(&run.context("the manager has started nothing")?).await
    }

    /// Waits for a run's success, and then has the swarm forget it.
    pub(super) async fn finish(&mut self, run: &Run) -> anyhow::Result<Run> {
        let outcome = self.follow(run).await;
        self.end(run).await;
        outcome
    }

    pub(super) async fn end(&mut self, run: &Run) {
        // The leader forgets the run by itself a little later.
        let _ = self.manager.delete(&format!("{ROUTE}/runs/{}", run.id)).await;
    }

    async fn follow(&mut self, run: &Run) -> anyhow::Result<Run> {
        self.manager.become_patient();
        let path = format!("{ROUTE}/runs/{}", run.id);
        let mut noted = (Instant::now(), String::new());
        loop {
            let run: Run = self.manager.get(&path).await.map_err(explained)?;
            match run.state() {
                State::Succeeded => return Ok(run),
                State::Failed => return Err(self.failure(&run).await),
                State::Waiting | State::Running => {}
            }
            if noted.0.elapsed() >= NOTE_INTERVAL {
                let line = self.log(&run, 1).await.pop().unwrap_or(run.message);
                if !line.is_empty() && line != noted.1 {
                    note(&format!("  {}", shown(&line, ERROR_CHARS_MAX)));
                }
                noted = (Instant::now(), line);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn failure(&self, run: &Run) -> anyhow::Error {
        let log = self.log(run, LOG_LINES).await;
        let lines = log.iter().filter(|line| !line.trim().is_empty());
        lines.for_each(|line| note(&format!("  {}", shown(line, ERROR_CHARS_MAX))));
        anyhow!(shown(&run.message, ERROR_CHARS_MAX))
    }

    async fn log(&self, run: &Run, count: usize) -> Vec<String> {
        if run.task_id.is_empty() {
            return Vec::new();
        }
        last_lines(self.endpoint, &TaskId(run.task_id.clone()), count).await
    }
}

fn explained(error: Error) -> anyhow::Error {
    match error {
        Error::Refused { message, .. } if message == "page not found" => {
            anyhow!("this daemon is a Docker Engine or an older version, and lacks this command")
        }
        Error::Refused { message, .. } => {
            let text = message.split_once(" desc = ").map_or(&*message, |(_code, text)| text);
            // The leader checks the schedule as the labels of a job.
            let text = text.replacen("label swarm.cron.timezone=", "--timezone ", 1);
            anyhow!(shown(&text.replacen("label swarm.cron=", "--schedule ", 1), ERROR_CHARS_MAX))
        }
        other => other.into(),
    }
}
