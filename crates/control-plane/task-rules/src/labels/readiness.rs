//! `swarm.ready.*`: a check that decides whether a task gets traffic. Unlike a health check, it never stops the task.

use std::net::SocketAddr;
use std::time::Duration;

use swarm_proto::v1::Task;

pub(crate) use super::features::readiness::{COMMAND, HTTP};
use super::features::readiness::{INTERVAL, LABELS, RETRIES, TIMEOUT};
use super::http::{Http, RouteName};
use super::{Invalid, LabelProblem, Labels, value};

/// Each change of a task's readiness is a write on all managers, so checks must not run without a break.
const DURATION_MIN: Duration = Duration::from_millis(100);
const DURATION_MAX: Duration = Duration::from_secs(3600);
const DURATION_DEFAULT: Duration = Duration::from_secs(2);
/// One slow answer does not take a task out.
const RETRIES_DEFAULT: u32 = 2;

/// A readiness check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Readiness {
    /// What to try.
    pub probe: Probe,
    /// The time between two probes.
    pub interval: Duration,
    /// A probe that takes longer has failed.
    pub timeout: Duration,
    /// A task is not ready after this many failures in a row.
    pub retries: u32,
}

/// One attempt to find out whether a task is ready.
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

impl Readiness {
    /// The check of a routed task that has no other: the task has started once the proxy can talk to it.
    pub fn of_routed(task: &Task) -> Option<Self> {
        let target = task.http_target()?;
        let http = Http::read(&task.service_annotations.as_ref()?.labels).ok()??;
        let place = crate::endpoints::places(task).find(|it| it.network.is_ingress())?;
        let ports = target.ports().map(|port| {
            Some(RoutedPort {
                address: (place.address.to_be_bytes(), u16::try_from(port).ok()?).into(),
                is_h2c: target.is_h2c,
                route: http.route_to(port).or(http.routes.first())?.clone(),
            })
        });
        let probe = Probe::Routed(ports.collect::<Option<_>>()?);
        // Requests may be waiting for the task. It is reported as not ready after about five seconds.
        Some(Self {
            probe,
            interval: Duration::from_millis(200),
            timeout: Duration::from_secs(2),
            retries: 25,
        })
    }

    /// The task's check; `None` if it has none or an invalid one.
    pub fn of(task: &Task) -> Option<Self> {
        Self::read(&task.service_annotations.as_ref()?.labels).ok()?
    }

    /// Parses the labels.
    ///
    /// # Errors
    /// The first invalid label.
    pub fn read(labels: &Labels) -> Result<Option<Self>, Invalid> {
        let interval = value(labels, INTERVAL, duration)?.unwrap_or(DURATION_DEFAULT);
        let timeout = value(labels, TIMEOUT, duration)?.unwrap_or(DURATION_DEFAULT);
        let retries = value(labels, RETRIES, count)?.unwrap_or(RETRIES_DEFAULT);
        match (value(labels, COMMAND, command)?, value(labels, HTTP, http)?) {
            (Some(probe), None) | (None, Some(probe)) => {
                Ok(Some(Self { probe, interval, timeout, retries }))
            }
            (Some(_), Some(_)) => Err(Invalid { name: HTTP, problem: LabelProblem::TwoProbes }),
            (None, None) => match LABELS.iter().copied().find(|name| labels.contains_key(*name)) {
                Some(name) => Err(Invalid { name, problem: LabelProblem::NoProbe }),
                None => Ok(None),
            },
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
    let port = match port.strip_prefix(':').unwrap_or(port) {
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
    use crate::labels::labels;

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
            let read = Readiness::read(&labels(text)).expect(text).expect(text);
            assert_eq!(read.probe, expect, "{text}");
        }
        assert_eq!(Readiness::read(&labels("hold=1s")), Ok(None));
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
            assert_eq!(Readiness::read(&labels(text)).expect_err(text).name, name, "{text}");
        }
    }
}
