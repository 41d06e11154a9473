//! The log driver that a container has chosen, with its options.

use bollard_stubs::models::HostConfigLogConfig;
use swarm_log_drivers::Options;

pub(crate) const JSON_FILE: &str = "json-file";

/// The name of the driver, and its options.
pub(crate) fn parts(log: Option<&HostConfigLogConfig>) -> (&str, Options<'_>) {
    let driver = log.and_then(|log| log.typ.as_deref()).unwrap_or(JSON_FILE);
    (driver, Options(log.and_then(|log| log.config.as_ref())))
}
