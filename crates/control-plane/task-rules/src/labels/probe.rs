//! The probes that a node repeats for a task. `swarm.ready.*` and `swarm.primary.*` describe them in the same way.

use std::net::SocketAddr;
use std::time::Duration;

use super::http::RouteName;
use super::{Invalid, LabelProblem, Labels, value};

/// Each change of a result is a write on all managers, so checks must not run without a break.
const DURATION_MIN: Duration = Duration::from_millis(100);
const DURATION_MAX: Duration = Duration::from_secs(3600);
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);
/// One slow answer does not take a task out.
const RETRIES_DEFAULT: u32 = 2;

/// The labels that describe one kind of check.
pub(super) struct Kind {
    pub(super) command: &'static str,
    pub(super) http: &'static str,
    pub(super) interval: &'static str,
    pub(super) timeout: &'static str,
    pub(super) retries: &'static str,
    pub(super) interval_default: Duration,
}

/// A probe, and how it is repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// What to try.
    pub probe: Probe,
    /// The time between two probes.
    pub interval: Duration,
    /// A probe that takes longer has failed.
    pub timeout: Duration,
    /// The check fails after this many failures in a row.
    pub retries: u32,
}

/// One attempt to ask a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Probe {
    /// The task's routed ports speak its protocol. This applies only until the task has started.
    Routed(Vec<RoutedPort>),
    /// A program and its arguments, which must exit with 0 in the container.
    Command(Vec<String>),
    /// A request to the container's loopback address, which must get a status from 200 to 399.
    Http {
        /// The port in the container.
        port: u16,
        /// The path, with its query.
        path: String,
    },
}

/// Where and how the proxy reaches a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoutedPort {
    /// The address on the ingress network.
    pub address: SocketAddr,
    /// Whether the protocol is HTTP/2.
    pub is_h2c: bool,
    /// One of its routes, since servers may drop requests for other hosts.
    pub route: RouteName,
}

impl Kind {
    /// Parses the labels, or returns the first invalid one.
    pub(super) fn read(&self, labels: &Labels) -> Result<Option<Check>, Invalid> {
        let interval = value(labels, self.interval, duration)?.unwrap_or(self.interval_default);
        let timeout = value(labels, self.timeout, duration)?.unwrap_or(TIMEOUT_DEFAULT);
        let retries = value(labels, self.retries, count)?.unwrap_or(RETRIES_DEFAULT);
        match (value(labels, self.command, command)?, value(labels, self.http, http)?) {
            (Some(probe), None) | (None, Some(probe)) => {
                Ok(Some(Check { probe, interval, timeout, retries }))
            }
            (Some(_), Some(_)) => {
                Err(Invalid { name: self.http, problem: LabelProblem::TwoProbes(self.command) })
            }
            (None, None) => {
                let problem = LabelProblem::NoProbe(self.command, self.http);
                let settings = [self.interval, self.timeout, self.retries];
                let stray = settings.into_iter().find(|name| labels.contains_key(*name));
                stray.map_or(Ok(None), |name| Err(Invalid { name, problem }))
            }
        }
    }
}

/// As in a Dockerfile: a JSON array is a program with its arguments, and other text is for the shell.
fn command(text: &str) -> Result<Probe, LabelProblem> {
    let shell = || ["/bin/sh", "-c", text].map(str::to_owned).to_vec();
    let words: Vec<String> = match serde_json::from_str(text) {
        Ok(words) => words,
        Err(_) if text.starts_with("[\"") => return Err(LabelProblem::InvalidArray),
        Err(_) => shell(),
    };
    let is_empty = text.trim().is_empty() || words.first().is_none_or(String::is_empty);
    if is_empty || words.iter().any(|word| word.contains('\0')) {
        return Err(LabelProblem::InvalidCommand);
    }
    Ok(Probe::Command(words))
}

fn http(text: &str) -> Result<Probe, LabelProblem> {
    let (port, path) = text.find('/').map_or((text, "/"), |slash| text.split_at(slash));
    let port = match port.trim_prefix(':') {
        "" if text.starts_with('/') => Some(80),
        port => port.parse().ok().filter(|port| *port > 0),
    };
    let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"#<>`".contains(&byte));
    match port.filter(|_| is_plain) {
        Some(port) => Ok(Probe::Http { port, path: path.to_owned() }),
        None => Err(LabelProblem::InvalidHttpTarget),
    }
}

fn duration(text: &str) -> Result<Duration, LabelProblem> {
    let duration = swarm_base::duration(text);
    let duration = duration.filter(|duration| (DURATION_MIN..=DURATION_MAX).contains(duration));
    duration.ok_or(LabelProblem::InvalidDuration)
}

fn count(text: &str) -> Result<u32, LabelProblem> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or(LabelProblem::InvalidCount)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::features::readiness::{COMMAND, HTTP, INTERVAL, RETRIES, TIMEOUT};
    use crate::labels::{labels, readiness};

    #[test]
    fn reads_probes() {
        let command = |words: &[&str]| Probe::Command(words.iter().map(|&w| w.into()).collect());
        let http = |port, path: &str| Probe::Http { port, path: path.into() };
        for (text, expect) in [
            ("ready.command=[ -e /ok ]", command(&["/bin/sh", "-c", "[ -e /ok ]"])),
            (r#"ready.command=["/app", "a b"]"#, command(&["/app", "a b"])),
            ("ready.http=8080/ready?full=1", http(8080, "/ready?full=1")),
            ("ready.http=:8080/ready", http(8080, "/ready")),
            ("ready.http=8080", http(8080, "/")),
            ("ready.http=/ready", http(80, "/ready")),
        ] {
            let read = readiness::read(&labels(text)).expect(text).expect(text);
            assert_eq!(read.probe, expect, "{text}");
        }
        assert_eq!(readiness::read(&labels("hold=1s")), Ok(None));
    }

    #[test]
    fn names_the_invalid_label() {
        for (text, name) in [
            ("ready.command= ", COMMAND),
            ("ready.command=[]", COMMAND),
            ("ready.command=[\"a\", 1]", COMMAND),
            ("ready.http=", HTTP),
            ("ready.http=0/", HTTP),
            ("ready.http=http://other/ready", HTTP),
            ("ready.http=80/a b", HTTP),
            ("ready.http=80/a\r\nHost: other", HTTP),
            ("ready.http=80;ready.command=true", HTTP),
            ("ready.http=80;ready.interval=1ms", INTERVAL),
            ("ready.http=80;ready.timeout=2", TIMEOUT),
            ("ready.http=80;ready.retries=0", RETRIES),
            ("ready.interval=1s", INTERVAL),
        ] {
            assert_eq!(readiness::read(&labels(text)).expect_err(text).name, name, "{text}");
        }
    }
}
