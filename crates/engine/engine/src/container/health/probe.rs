//! One run of a health check's command, by the applet `shim probe` inside the container's namespaces.
//!
//! The applet writes its report to standard output, and the command's output to standard error. It enforces the timeout
//! itself, so that no probe runs too long even if the daemon dies.

use std::process::Stdio;
use std::time::Duration;

use swarm_docker_values::timestamp;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::{Child, Command};

use super::{HealthCheck, ProbeResult};
use crate::container::Container;
use crate::engine::Engine;

/// Docker's words for a command that took too long.
const TIMED_OUT: &str = "Health check exceeded timeout";

/// Bytes of output that a result keeps.
const OUTPUT_BYTES_MAX: usize = 4096;
/// How long to keep reading output after the command has ended.
const DRAIN: Duration = Duration::from_millis(100);
/// How much longer than the check's timeout the applet may take, to enter the container and to kill the command.
const APPLET_GRACE: Duration = Duration::from_secs(30);

impl Engine {
    /// Runs a command in a container as a health check would, without any effect on the container's health.
    ///
    /// # Errors
    /// Why the command did not succeed.
    pub async fn probe_command(
        &self,
        reference: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<(), String> {
        let container = self.container(reference).map_err(|error| error.to_string())?;
        let pid = container.read(|record| record.is_running().then_some(record.state.pid));
        let pid = pid.ok_or("the container is not running")?;
        let check = HealthCheck { command: command.to_vec(), timeout, ..HealthCheck::default() };
        let result = probe(self, &container, pid, &check).await;
        // The output stays here: it may contain secrets, and the caller shows the error to others.
        match result.exit_code {
            0 => Ok(()),
            -1 if result.output.starts_with(TIMED_OUT) => {
                Err(format!("the command took longer than {}", swarm_base::shown(timeout)))
            }
            -1 => Err(result.output),
            code => Err(format!("the command exited with {code}")),
        }
    }
}

/// Runs the command once. Dropping the future kills it.
pub(super) async fn probe(
    engine: &Engine,
    container: &Container,
    pid: i32,
    check: &HealthCheck,
) -> ProbeResult {
    let start = timestamp::now_nanos();
    let run = run(engine, container, pid, check);
    let outcome = match tokio::time::timeout(check.timeout + APPLET_GRACE, run).await {
        Ok(outcome) => outcome,
        Err(_) => Err(format!("timed out starting health check for container {}", container.id)),
    };
    let (exit_code, output) = outcome.unwrap_or_else(|error| (-1, error));
    ProbeResult { start, end: timestamp::now_nanos(), exit_code, output }
}

async fn run(
    engine: &Engine,
    container: &Container,
    pid: i32,
    check: &HealthCheck,
) -> Result<(i64, String), String> {
    if check.command.is_empty() {
        return Err(format!("healthcheck for container {} has no command", container.id));
    }
    let config = engine.config();
    let mut child = Command::new(engine.inner.executable.path())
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
        .map_err(|error| format!("{}: {error}", config.shim_exe.display()))?;
    let mut output = Output::default();
    let report = follow(&mut child, &mut output).await;
    match report.split_once(' ').unwrap_or((&report, "")) {
        ("exit", code) => Ok((code.parse().unwrap_or(-1), output.text())),
        ("failed", why) => Err(why.to_owned()),
        ("timeout", _) => {
            let limit = swarm_base::shown(check.timeout);
            let text = output.text();
            let tail = if text.is_empty() { text } else { format!(": {text}") };
            Err(format!("{TIMED_OUT} ({limit}){tail}"))
        }
        _ => Err(format!("the probe of container {} was lost: {}", container.id, output.text())),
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
