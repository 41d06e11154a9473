//! `haproxy -c`: checks a configuration, and finds the invalid lines.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

/// Thousands of servers are checked in less than a second.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum length of HAProxy's message that is kept.
const MESSAGE_MAX: usize = 2000;

/// HAProxy's reasons to reject a configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// The invalid lines, counted from 1.
    pub(crate) lines: BTreeSet<usize>,
    /// HAProxy's message.
    message: String,
}

impl Refusal {
    /// Parses the output of `haproxy -c`.
    fn read(printed: &str, path: &str) -> Self {
        let alerts: Vec<&str> = printed.lines().filter(|line| line.contains("[ALERT]")).collect();
        let place = format!("[{path}:");
        let lines = alerts.iter().filter_map(|line| {
            let (_, rest) = line.split_once(&place)?;
            rest.split_once(']')?.0.parse().ok()
        });
        let without_prefix = |line: &&str| {
            // The prefix `[ALERT]    (123) : config : ` is of no use to the reader.
            let rest = line.split_once(") : ").map_or(*line, |(_, rest)| rest);
            rest.trim_prefix("config : ").trim().to_owned()
        };
        let message = if alerts.is_empty() {
            printed.trim().to_owned()
        } else {
            alerts.iter().map(without_prefix).collect::<Vec<_>>().join("; ")
        };
        Self { lines: lines.collect(), message: message.chars().take(MESSAGE_MAX).collect() }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// Checks a configuration file.
pub(super) async fn check(program: &Path, path: &Path) -> io::Result<Result<(), Refusal>> {
    let mut command = Command::new(program);
    command.arg("-c").arg("-f").arg(path).stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(CHECK_TIMEOUT, command.output()).await;
    let output = output.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))?;
    if output.status.success() {
        return Ok(Ok(()));
    }
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    let mut refusal = Refusal::read(&printed, &path.display().to_string());
    if refusal.lines.is_empty() && output.status.code().is_none() {
        // HAProxy prints nothing when it crashes.
        refusal.message = format!("haproxy exited ({}) {}", output.status, refusal.message);
    }
    Ok(Err(refusal))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_messages_and_line_numbers() {
        let printed = "[NOTICE]   (7) : haproxy version is 2.6.12\n\
            [ALERT]    (7) : config : parsing [proxy.conf.new:33] : unknown option 'nonsense'.\n\
            [WARNING]  (7) : config : parsing [proxy.conf.new:40] : odd.\n\
            [ALERT]    (7) : config : Fatal errors found in configuration.\n";
        let refusal = Refusal::read(printed, "proxy.conf.new");
        assert_eq!(refusal.lines, BTreeSet::from([33]));
        assert_eq!(
            refusal.to_string(),
            "parsing [proxy.conf.new:33] : unknown option 'nonsense'.; \
             Fatal errors found in configuration."
        );
        assert_eq!(Refusal::read("killed", "x").to_string(), "killed");
    }
}
