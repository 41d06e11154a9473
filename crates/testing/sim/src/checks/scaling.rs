//! Checks scaling by load: it changes only the replicas, and only as the load asks.

use std::time::Duration;

use swarm_proto::load::MEASURED_LABEL;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Service, ServiceSpec};
use swarm_store::{Change, Commit, Delta};

use crate::load::{FINAL, PEAK, REPLICAS_MIN};
use crate::violation::{Violation, violation};

/// The scaler's window: no leader has seen enough for a scale-in before.
const WINDOW: Duration = Duration::from_secs(5 * 60);
/// The load that the scaler accepts, as a multiple of the target.
const TOLERANCE: f64 = 1.1;

/// Returns the number of decisions in the commit.
pub(crate) fn check(now: Duration, commit: &Commit) -> Result<usize, Violation> {
    let decisions = commit.changes.iter().filter_map(|change| match change {
        Change::Service(Delta { old: Some(old), new: Some(new) })
            if new.scale_status.is_some() && new.scale_status != old.scale_status =>
        {
            Some(step(now, old, new).map(|()| 1))
        }
        _ => None,
    });
    decisions.sum()
}

fn step(now: Duration, old: &Service, new: &Service) -> Result<(), Violation> {
    let from = replicas(old);
    let to = replicas(new);
    let id = &new.id;
    let rest = |service: &Service| {
        let spec = service.spec.clone().map(|spec| ServiceSpec { mode: None, ..spec });
        (spec, service.spec_version, service.previous_spec.clone())
    };
    if rest(old) != rest(new) {
        return Err(violation!("scaling changes only the replicas: service {id}"));
    }
    if !(REPLICAS_MIN..=PEAK.ceil() as u64).contains(&to) || (to < from && now < WINDOW) {
        return Err(violation!("scaling follows the load: service {id} goes from {from} to {to}"));
    }
    Ok(())
}

/// Whether a service has too few replicas for the load after the faults.
pub(crate) fn is_overloaded(service: &Service) -> bool {
    let annotations = service.annotations();
    annotations.is_some_and(|it| it.labels.contains_key(MEASURED_LABEL))
        && replicas(service) > 0
        && replicas(service) as f64 * TOLERANCE < FINAL
}

fn replicas(service: &Service) -> u64 {
    match service.mode() {
        Some(Mode::Replicated(replicated)) => replicated.replicas,
        _ => 0,
    }
}
