//! The signal and the grace period with which a container is stopped.

use std::time::Duration;

use swarm_shim::StopSettings;

use super::{Record, signal};
use crate::config::EngineConfig;

/// The grace period, unless the container or the caller sets another one.
const STOP_TIMEOUT_SECONDS: i64 = 10;

/// How a container is stopped unless the caller says otherwise.
pub(crate) fn stop_settings(record: &Record, config: &EngineConfig) -> StopSettings {
    let seconds = record.config.stop_timeout.or(config.defaults.stop_timeout);
    let timeout = timeout(seconds.unwrap_or(STOP_TIMEOUT_SECONDS));
    StopSettings { signal: stop_signal(record), timeout }
}

/// The signal that asks this container to stop.
pub(crate) fn stop_signal(record: &Record) -> i32 {
    let named = record.config.stop_signal.as_deref().filter(|name| !name.is_empty());
    named.and_then(|name| signal::parse(name).ok()).unwrap_or(signal::STOP_SIGNAL)
}

/// A negative number means no timeout.
pub(crate) fn timeout(seconds: i64) -> Option<Duration> {
    u64::try_from(seconds).ok().map(Duration::from_secs)
}
