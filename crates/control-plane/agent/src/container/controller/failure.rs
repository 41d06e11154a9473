//! Why a task's container has ended or could not be started, as a text and as a typed reason.

use std::error::Error as StdError;
use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use swarm_engine::{LogOptions, MissingBindSource, WaitCondition};
use swarm_network::ports::PortError;
use swarm_proto::ReasonKind;
use swarm_proto::v1::TaskReason;
use swarm_task_rules::labels::features::cron;
use swarm_task_rules::lifecycle::Interruption;
use tracing::info;

use super::{ContainerController, fatal};
use crate::controller::{Controller as _, ControllerError, Progress};

/// The managers store this much of the output of each failed task.
const OUTPUT_LINES_MAX: usize = 5;
const OUTPUT_BYTES_MAX: usize = 500;
/// It stands for the beginning of a line that has found no room.
const CUT: &str = "...";
const WORD_BYTES_MAX: usize = 100;
const SEARCHED_LINES_MAX: usize = 200;
/// The task's replacement waits while its log is read.
const LOG_WAIT_MAX: Duration = Duration::from_millis(500);
/// Docker's words.
const UNHEALTHY: &str = "dockerexec: unhealthy container";

impl ContainerController {
    /// How the container ended. Waits for its end.
    pub(super) async fn end(&self) -> Result<Progress, ControllerError> {
        let code = self.exit_code().await?;
        if let Some(fault) = self.job_data.as_ref().and_then(|job| job.fault()) {
            return Err(fault);
        }
        if code == 0 {
            if let Some(job) = &self.job_data {
                Box::pin(job.finish()).await?;
            }
            return Ok(Progress::Done);
        }
        let state = self.state().await.unwrap_or_default();
        let killed = self.proxies.as_ref().and_then(|it| it.cause_of_kill(&self.task.id));
        let (kind, cause) = match state.oom_killed {
            Some(true) => (ReasonKind::OutOfMemory, "OOM killed"),
            _ if self.engine.was_lost(&self.name) => {
                (ReasonKind::Interrupted, Interruption::Lost.text())
            }
            _ => (ReasonKind::Exited, killed.or(state.error.as_deref()).unwrap_or_default()),
        };
        let output = self.last_lines(true).await.unwrap_or_default();
        Err(ControllerError::Fatal(TaskReason { output, ..kind.into() }, exit_text(code, cause)))
    }

    /// Stops a container whose health check failed. The task has failed even if the container exits successfully.
    pub(super) async fn stop_unhealthy(&self) -> Result<Progress, ControllerError> {
        info!(task.id = self.task.id, container.name = self.name, "the container is unhealthy");
        let reason = self.unhealthy_reason().await;
        self.shutdown().await?;
        let text = match self.exit_code().await? {
            0 => UNHEALTHY.to_owned(),
            code => exit_text(code, UNHEALTHY),
        };
        Err(ControllerError::Fatal(reason, text))
    }

    /// The reason for a failing health check, with its last output.
    pub(super) async fn unhealthy_reason(&self) -> TaskReason {
        let output = self.state().await.and_then(|state| state.health?.log?.pop()?.output);
        TaskReason { output: ending(&output.unwrap_or_default()), ..ReasonKind::Unhealthy.into() }
    }

    async fn exit_code(&self) -> Result<i32, ControllerError> {
        let waited = self.engine.wait(&self.name, WaitCondition::Ended).await;
        let waited = waited.map_err(|error| fatal(&error))?;
        // The task has not completed, even if its program exits successfully when it is asked to stop.
        if self.engine.was_stopped_by_shutdown(&self.name) {
            return Err(ControllerError::Fatal(
                ReasonKind::Interrupted.into(),
                Interruption::Shutdown.text().to_owned(),
            ));
        }
        Ok(i32::try_from(waited.status_code).unwrap_or(-1))
    }

    /// What a run of a scheduled job has written to stderr. A script exits with 0 even if a step in it has failed.
    pub(super) async fn complaints_of_run(&self) -> Option<TaskReason> {
        let labels = &self.task.service_annotations.as_ref()?.labels;
        if !labels.contains_key(cron::EXPRESSION) || self.job_data.is_some() {
            return None;
        }
        Some(TaskReason { output: self.last_lines(false).await?, ..TaskReason::default() })
    }

    /// `None` if the log can't be read in time.
    async fn last_lines(&self, has_stdout: bool) -> Option<String> {
        // The tail is taken of both streams.
        let tail = if has_stdout { OUTPUT_LINES_MAX } else { SEARCHED_LINES_MAX };
        let options = LogOptions {
            stdout: has_stdout,
            stderr: true,
            tail: Some(tail),
            ..LogOptions::default()
        };
        let entries = self.engine.logs(&self.name, options).ok()?;
        let bytes = entries.map(|entry| entry.map_or_default(|it| it.line.to_vec())).concat();
        let bytes = tokio::time::timeout(LOG_WAIT_MAX, bytes).await.ok()?;
        Some(ending(&String::from_utf8_lossy(&bytes)))
    }
}

/// The reason for an error of the engine, if it has a kind of its own.
pub(super) fn reason(error: &swarm_base::error::Error) -> Option<TaskReason> {
    std::iter::successors(error.source(), |cause| (*cause).source()).find_map(reason_for_cause)
}

fn reason_for_cause(cause: &(dyn StdError + 'static)) -> Option<TaskReason> {
    if let Some(MissingBindSource(path)) = cause.downcast_ref() {
        return Some(ReasonKind::MissingBindSource.about(path));
    }
    let swarm_network::Error::Publish { reason, .. } = cause.downcast_ref()? else { return None };
    let address = match reason {
        PortError::Allocated(address) => address,
        PortError::Bind { address, source, .. } if source.kind() == io::ErrorKind::AddrInUse => {
            address
        }
        _ => return None,
    };
    Some(ReasonKind::PortInUse.about(address.port().to_string()))
}

/// SwarmKit's format: "task: non-zero exit (1)", followed by a colon and the cause.
fn exit_text(code: i32, cause: &str) -> String {
    match cause {
        "" => format!("task: non-zero exit ({code})"),
        cause => format!("task: non-zero exit ({code}): {cause}"),
    }
}

/// The last lines of a text, within both limits. It begins with a whole word.
fn ending(text: &str) -> String {
    let lines: Vec<&str> =
        text.split(['\n', '\r']).filter(|line| !line.trim().is_empty()).collect();
    let text = lines[lines.len().saturating_sub(OUTPUT_LINES_MAX)..].join("\n");
    if text.len() <= OUTPUT_BYTES_MAX {
        return text;
    }
    let rest = &text[text.ceil_char_boundary(text.len() + CUT.len() - OUTPUT_BYTES_MAX)..];
    match rest.find([' ', '\n']).filter(|at| *at < WORD_BYTES_MAX).map(|at| rest.split_at(at).1) {
        Some(words) => {
            words.strip_prefix('\n').map_or_else(|| format!("{CUT}{words}"), str::to_owned)
        }
        None => format!("{CUT}{rest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_keeps_its_end_and_whole_characters() {
        assert_eq!(ending("1\n2\r\n3\n\n4\r5\n6\n"), "2\n3\n4\n5\n6");
        assert_eq!(ending(&"€".repeat(1000)), format!("...{}", "€".repeat(165)));
        assert!(ending(&"several words ".repeat(50)).starts_with("... words several"));
    }
}
