//! One run of a health check's command, by the applet `shim probe` inside the container's namespaces.
//!
//! The applet writes its report to standard output, and the command's output to standard error. It enforces the timeout
//! itself, so that no probe runs too long even if the daemon dies.

use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use swarm_docker_values::timestamp;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};

use super::HealthChecks;
use crate::container::health::{HealthCheck, ProbeResult};
use crate::container::{Container, ContainerId};
use crate::machine::Machine;

/// Bytes of output that a result keeps.
const OUTPUT_BYTES_MAX: usize = 4096;
/// How long to keep reading output after the command has ended.
const DRAIN: Duration = Duration::from_millis(100);
/// How much longer than the check's timeout the applet may take, to enter the container and to kill the command.
const APPLET_GRACE: Duration = Duration::from_secs(30);

/// Why a probe did not succeed. The messages that a health check records are Docker's.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    /// The reference does not lead to a container.
    #[error(transparent)]
    Lookup(swarm_base::error::Error),
    /// The container has no process.
    #[error("the container is not running")]
    NotRunning,
    /// The check of this container is empty.
    #[error("healthcheck for container {0} has no command")]
    NoCommand(ContainerId),
    /// The applet could not be started.
    #[error("{}: {cause}", program.display())]
    Spawn {
        /// The applet's executable.
        program: PathBuf,
        /// The system's error.
        cause: io::Error,
    },
    /// The applet could not run the command in the container.
    #[error("{report}")]
    Exec {
        /// The reason in the applet's report.
        report: String,
    },
    /// The applet for this container did not end in time.
    #[error("timed out starting health check for container {0}")]
    Stuck(ContainerId),
    /// The applet ended without a report.
    #[error("the probe of container {container} was lost: {output}")]
    Lost {
        /// The container that was probed.
        container: ContainerId,
        /// What was written until then.
        output: String,
    },
    /// The command of a health check was killed after its timeout.
    #[error(
        "Health check exceeded timeout ({}){}{output}",
        swarm_base::shown(*limit),
        if output.is_empty() { "" } else { ": " }
    )]
    CheckTimedOut {
        /// The timeout.
        limit: Duration,
        /// What the command wrote until then.
        output: String,
    },
    /// The command of [`HealthChecks::probe_command`] was killed after this time.
    #[error("the command took longer than {}", swarm_base::shown(*.0))]
    CommandTimedOut(Duration),
    /// The command exited with this code, which is not zero.
    #[error("the command exited with {0}")]
    Exited(i64),
    /// The applet's report has no valid exit code.
    #[error("{output}")]
    NoExitCode {
        /// What was written until then.
        output: String,
    },
}

impl HealthChecks {
    /// Runs a command in a container as a health check would, without any effect on the container's health.
    ///
    /// # Errors
    /// Why the command did not succeed.
    pub async fn probe_command(
        &self,
        reference: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<(), ProbeError> {
        let container = self.containers.get(reference).map_err(ProbeError::Lookup)?;
        let pid = container.read(|record| record.is_running().then_some(record.state.pid));
        let pid = pid.ok_or(ProbeError::NotRunning)?;
        let check = HealthCheck::once(command.to_vec(), timeout);
        // The output stays here: it may contain secrets, and the caller shows the error to others.
        match run_with_deadline(&self.machine, &container, pid, &check).await {
            Ok((0, _)) => Ok(()),
            Ok((-1, output)) => Err(ProbeError::NoExitCode { output }),
            Ok((code, _)) => Err(ProbeError::Exited(code)),
            Err(ProbeError::CheckTimedOut { limit, .. }) => Err(ProbeError::CommandTimedOut(limit)),
            Err(error) => Err(error),
        }
    }
}

/// Runs the command once. Dropping the future kills it.
pub(super) async fn probe(
    machine: &Machine,
    container: &Container,
    pid: i32,
    check: &HealthCheck,
) -> ProbeResult {
    let start = timestamp::now_nanos();
    let outcome = run_with_deadline(machine, container, pid, check).await;
    let (exit_code, output) = outcome.unwrap_or_else(|error| (-1, error.to_string()));
    ProbeResult { start, end: timestamp::now_nanos(), exit_code, output }
}

/// Returns the command's exit code and output, or gives up on an applet that hangs.
async fn run_with_deadline(
    machine: &Machine,
    container: &Container,
    pid: i32,
    check: &HealthCheck,
) -> Result<(i64, String), ProbeError> {
    let run = run(machine, container, pid, check);
    match tokio::time::timeout(check.timeout + APPLET_GRACE, run).await {
        Ok(outcome) => outcome,
        Err(_) => Err(ProbeError::Stuck(container.id.clone())),
    }
}

async fn run(
    machine: &Machine,
    container: &Container,
    pid: i32,
    check: &HealthCheck,
) -> Result<(i64, String), ProbeError> {
    if check.command.is_empty() {
        return Err(ProbeError::NoCommand(container.id.clone()));
    }
    let config = &machine.config;
    let mut child = Command::new(machine.executable.path())
        .arg0(&config.shim_exe)
        .args(&config.shim_args)
        .arg("probe")
        .arg(&container.bundle)
        .arg(pid.to_string())
        .arg(check.timeout.as_millis().to_string())
        .args(&check.command)
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|cause| ProbeError::Spawn { program: config.shim_exe.clone(), cause })?;
    let mut output = Output::default();
    let report = follow(&mut child, &mut output).await;
    match report.split_once(' ').unwrap_or((&report, "")) {
        ("exit", code) => Ok((code.parse().unwrap_or(-1), output.text())),
        ("failed", why) => Err(ProbeError::Exec { report: why.to_owned() }),
        ("timeout", _) => {
            Err(ProbeError::CheckTimedOut { limit: check.timeout, output: output.text() })
        }
        _ => Err(ProbeError::Lost { container: container.id.clone(), output: output.text() }),
    }
}

/// Returns the last line of the report, and reads the command's output until then.
async fn follow(child: &mut Child, output: &mut Output) -> String {
    let (Some(report), Some(mut errors)) = (child.stdout.take(), child.stderr.take()) else {
        return String::new();
    };
    let mut lines = BufReader::new(report).lines();
    let mut last = String::new();
    {
        let reading = output.read(&mut errors);
        let mut reading = std::pin::pin!(reading);
        let mut is_read = false;
        loop {
            tokio::select! {
                line = lines.next_line() => match line {
                    Ok(Some(line)) => last = line,
                    _ => break,
                },
                () = &mut reading, if !is_read => is_read = true,
            }
        }
        if !is_read {
            // A descendant that keeps the pipe open must not delay the result.
            let _ = tokio::time::timeout(DRAIN, reading).await;
        }
    }
    let _ = child.wait().await;
    last
}

/// The first bytes of the output, and whether there was more.
#[derive(Default)]
struct Output {
    bytes: Vec<u8>,
    truncated: bool,
}

impl Output {
    async fn read(&mut self, from: &mut (impl AsyncRead + Unpin)) {
        let mut buffer = [0u8; OUTPUT_BYTES_MAX];
        while let Ok(count) = from.read(&mut buffer).await {
            if count == 0 {
                return;
            }
            let kept = count.min(OUTPUT_BYTES_MAX - self.bytes.len());
            self.bytes.extend_from_slice(&buffer[..kept]);
            self.truncated |= kept < count;
        }
    }

    fn text(&self) -> String {
        let mut text = String::from_utf8_lossy(&self.bytes).into_owned();
        if self.truncated {
            text.push_str("...");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_output_is_truncated() {
        let mut output = Output::default();
        output.read(&mut &[b'x'; OUTPUT_BYTES_MAX + 1][..]).await;
        let text = output.text();
        assert_eq!((text.len(), text.ends_with("x...")), (OUTPUT_BYTES_MAX + 3, true));
    }
}
