//! `swarm.ready.*`: a check that decides whether a task gets traffic. Unlike a health check, it never stops the task.

use std::time::Duration;

use swarm_proto::v1::Task;

use super::features::readiness::{COMMAND, HTTP, INTERVAL, RETRIES, TIMEOUT};
use super::http::Http;
use super::probe::{Check, Kind, Probe, RoutedPort};
use super::{Invalid, Labels};

const KIND: Kind = Kind {
    command: COMMAND,
    http: HTTP,
    interval: INTERVAL,
    timeout: TIMEOUT,
    retries: RETRIES,
    interval_default: Duration::from_secs(2),
};

/// The check of a routed task that has no other: the task has started once the proxy can talk to it.
pub fn of_routed(task: &Task) -> Option<Check> {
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
    Some(Check {
        probe,
        interval: Duration::from_millis(200),
        timeout: Duration::from_secs(2),
        retries: 25,
    })
}

/// The task's check; `None` if it has none or an invalid one.
pub fn of(task: &Task) -> Option<Check> {
    read(&task.service_annotations.as_ref()?.labels).ok()?
}

/// Parses the labels.
///
/// # Errors
/// The first invalid label.
pub fn read(labels: &Labels) -> Result<Option<Check>, Invalid> {
    KIND.read(labels)
}
