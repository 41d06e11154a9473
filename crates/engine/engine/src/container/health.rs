//! Health checks: when to probe a container, and what the results mean for its health.
//!
//! This module decides without a clock. The module `health_checks` runs the commands. Mirrors moby's `daemon/health.go`.

use std::collections::VecDeque;
use std::time::Duration;

use bollard_stubs::models::{
    ContainerConfig, Health as HealthJson, HealthConfig, HealthStatusEnum, HealthcheckResult,
};
use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};
use swarm_docker_values::timestamp;

/// The number of results that `docker inspect` shows.
const RESULTS_MAX: usize = 5;
/// How many failures the start period still excuses after an extra probe has succeeded. Docker might not have seen that
/// success. But the task gets traffic from then on, so a start period of hours must not hide that it is broken.
const FAILURES_EXCUSED_MAX: u8 = 10;
/// The shell for `CMD-SHELL` if the image sets none.
const SHELL: [&str; 2] = ["/bin/sh", "-c"];
/// The shortest duration that a health check may set.
const DURATION_NANOS_MIN: i64 = 1_000_000;

/// The status of a container with a health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum HealthStatus {
    Starting,
    Healthy,
    Unhealthy,
}

impl HealthStatus {
    /// Docker's name for the status.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
        }
    }

    /// The text in the STATUS column of `docker ps`.
    pub(crate) fn in_status(self) -> &'static str {
        match self {
            Self::Starting => "health: starting",
            other => other.as_str(),
        }
    }
}

/// A container's health, with the latest results.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Health {
    pub(crate) status: HealthStatus,
    pub(crate) failing_streak: i64,
    /// The newest results, oldest first.
    pub(crate) log: VecDeque<ProbeResult>,
    /// How many further failures the start period excuses, while only an extra probe has succeeded. It is not stored,
    /// since it matters only for a short time.
    #[serde(skip)]
    excuses: u8,
}

/// The result of one run of the check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProbeResult {
    /// Nanoseconds since the epoch.
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// 0 means healthy; -1 means that the command could not be run or took too long.
    pub(crate) exit_code: i64,
    pub(crate) output: String,
}

impl Health {
    /// The health of a container that starts. It keeps the results of the previous run.
    pub(crate) fn starting(before: Option<&Self>) -> Self {
        let log = before.map_or_default(|health| health.log.clone());
        Self { status: HealthStatus::Starting, failing_streak: 0, log, excuses: 0 }
    }

    /// Applies a result. Failures within the start period don't count if the container was never healthy.
    pub(crate) fn observe(&mut self, check: &HealthCheck, result: ProbeResult, started_at: u64) {
        let ran = Duration::from_nanos(result.start.saturating_sub(started_at));
        let is_starting = self.status == HealthStatus::Starting || self.excuses > 0;
        self.excuses = self.excuses.saturating_sub(1);
        if result.exit_code == 0 {
            self.failing_streak = 0;
            self.status = HealthStatus::Healthy;
            self.excuses = 0;
        } else if !is_starting || ran >= check.start_period {
            self.failing_streak += 1;
            if self.failing_streak >= check.retries {
                self.status = HealthStatus::Unhealthy;
            }
        }
        self.record(result);
    }

    /// Applies the result of a probe outside the check's schedule. Only a first success counts.
    pub(crate) fn observe_extra(&mut self, result: ProbeResult) {
        if result.exit_code == 0 && self.status != HealthStatus::Healthy {
            self.failing_streak = 0;
            self.status = HealthStatus::Healthy;
            self.excuses = FAILURES_EXCUSED_MAX;
            self.record(result);
        }
    }

    fn record(&mut self, result: ProbeResult) {
        if self.log.len() == RESULTS_MAX {
            self.log.pop_front();
        }
        self.log.push_back(result);
    }

    /// As `docker inspect` shows it.
    pub(crate) fn json(&self) -> HealthJson {
        let result = |result: &ProbeResult| HealthcheckResult {
            start: Some(timestamp::format(result.start)),
            end: Some(timestamp::format(result.end)),
            exit_code: Some(result.exit_code),
            output: Some(result.output.clone()),
        };
        HealthJson {
            status: Some(match self.status {
                HealthStatus::Starting => HealthStatusEnum::STARTING,
                HealthStatus::Healthy => HealthStatusEnum::HEALTHY,
                HealthStatus::Unhealthy => HealthStatusEnum::UNHEALTHY,
            }),
            failing_streak: Some(self.failing_streak),
            log: Some(self.log.iter().map(result).collect()),
        }
    }
}

/// A container's health check with Docker's defaults filled in.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct HealthCheck {
    pub(crate) command: Vec<String>,
    /// The time between the end of a run and the next run, and before the first run.
    interval: Duration,
    pub(crate) timeout: Duration,
    retries: i64,
    start_period: Duration,
    /// Replaces the interval during the start period, until the container is healthy.
    start_interval: Duration,
}

impl HealthCheck {
    /// A check for a single probe, which needs neither an interval nor retries.
    pub(crate) fn once(command: Vec<String>, timeout: Duration) -> Self {
        Self { command, timeout, ..Self::default() }
    }

    /// The check of a container; `None` if it has none or one of an unknown kind.
    pub(crate) fn of(config: &ContainerConfig) -> Option<Self> {
        let check = config.healthcheck.as_ref()?;
        let (kind, words) = check.test.as_deref()?.split_first()?;
        let shell = || match config.shell.as_deref() {
            Some(shell) if !shell.is_empty() => shell.to_vec(),
            _ => SHELL.map(str::to_owned).to_vec(),
        };
        let command = match kind.as_str() {
            "CMD" => words.to_vec(),
            "CMD-SHELL" => [shell(), words.to_vec()].concat(),
            _ => return None,
        };
        let or = |nanos: Option<i64>, default: u64| {
            let set = nanos.and_then(|nanos| u64::try_from(nanos).ok()).filter(|nanos| *nanos > 0);
            set.map_or(Duration::from_secs(default), Duration::from_nanos)
        };
        Some(Self {
            command,
            interval: or(check.interval, 30),
            timeout: or(check.timeout, 30),
            retries: check.retries.filter(|retries| *retries > 0).unwrap_or(3),
            start_period: or(check.start_period, 0),
            start_interval: or(check.start_interval, 5),
        })
    }

    /// How long to wait for the next run of the check, if the container started `ran` ago.
    pub(crate) fn delay(&self, status: HealthStatus, ran: Duration) -> Duration {
        match status {
            HealthStatus::Starting if ran < self.start_period => self.start_interval,
            _ => self.interval,
        }
    }
}

/// Rejects durations and counts that are out of range, with Docker's messages.
pub(crate) fn check(config: &ContainerConfig) -> Result<()> {
    let Some(check) = &config.healthcheck else { return Ok(()) };
    for (what, nanos) in [
        ("Interval", check.interval),
        ("Timeout", check.timeout),
        ("StartPeriod", check.start_period),
        ("StartInterval", check.start_interval),
    ] {
        if nanos.is_some_and(|nanos| nanos != 0 && nanos < DURATION_NANOS_MIN) {
            let message = format!("{what} in Healthcheck cannot be less than 1ms");
            return Err(Error::invalid(message));
        }
    }
    if check.retries.is_some_and(|retries| retries < 0) {
        return Err(Error::invalid("Retries in Healthcheck cannot be negative"));
    }
    Ok(())
}

/// Fills in what the user left out from the image's check.
pub(crate) fn merge(own: &mut Option<HealthConfig>, image: Option<HealthConfig>) {
    let Some(image) = image else { return };
    let Some(own) = own else {
        *own = Some(image);
        return;
    };
    if own.test.as_deref().unwrap_or_default().is_empty() {
        own.test = image.test;
    }
    for (own, image) in [
        (&mut own.interval, image.interval),
        (&mut own.timeout, image.timeout),
        (&mut own.retries, image.retries),
        (&mut own.start_period, image.start_period),
        (&mut own.start_interval, image.start_interval),
    ] {
        if own.unwrap_or(0) == 0 {
            *own = image;
        }
    }
}

#[cfg(test)]
mod tests;
