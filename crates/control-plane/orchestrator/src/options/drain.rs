//! `swarm.drain`: how the tasks of a service leave a node that is drained.

use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Service, ServiceSpec};
use swarm_task_rules::labels::VolumePolicy;
use swarm_task_rules::labels::features::drain::DRAIN;

use super::label::{Labels, OptionError};
use super::value::{refused, value};
use super::volumes::volume_policy;

/// How a service's tasks leave a node that is drained.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Drain {
    /// All tasks stop immediately and are replaced, as in Docker.
    #[default]
    StopFirst,
    /// Each task stops when its replacement runs on another node, at the pace of the service's updates.
    StartFirst,
}

impl Drain {
    /// The service's option; Docker's behaviour if the label is missing or invalid.
    pub(crate) fn of(service: &Service) -> Self {
        match volume_policy(service) {
            // The old task runs while its successor copies the volumes.
            Some(VolumePolicy::Move) => return Self::StartFirst,
            Some(VolumePolicy::Keep) => return Self::StopFirst,
            None => {}
        }
        let spec = service.spec.as_ref();
        let labels = spec.and_then(|spec| Some((spec, &spec.annotations.as_ref()?.labels)));
        labels.and_then(|(spec, labels)| read(spec, labels).ok()).unwrap_or_default()
    }
}

/// Refuses invalid values, and services whose tasks can't be moved.
pub(super) fn check(spec: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    read(spec, labels).map(|_| ())
}

fn read(spec: &ServiceSpec, labels: &Labels) -> Result<Drain, OptionError> {
    let problem = "expected \"start-first\" or \"stop-first\"";
    let drain = value(labels, DRAIN, problem, |text| match text {
        "start-first" => Some(Drain::StartFirst),
        "stop-first" => Some(Drain::StopFirst),
        _ => None,
    })?
    .unwrap_or_default();
    if drain == Drain::StartFirst && !matches!(spec.mode, Some(Mode::Replicated(_))) {
        let problem = "only tasks of replicated services can be moved between nodes";
        return Err(refused(DRAIN, "start-first", problem));
    }
    Ok(drain)
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{GlobalJob, ReplicatedService};

    use super::*;

    #[test]
    fn invalid_values_are_refused() {
        let replicated = Mode::Replicated(ReplicatedService::default());
        let job = Mode::GlobalJob(GlobalJob {});
        for (mode, value, expect) in [
            (replicated, None, Ok(Drain::StopFirst)),
            (replicated, Some("stop-first"), Ok(Drain::StopFirst)),
            (job, Some("stop-first"), Ok(Drain::StopFirst)),
            (replicated, Some("start-first"), Ok(Drain::StartFirst)),
            (
                replicated,
                Some("true"),
                Err("label swarm.drain=\"true\": expected \"start-first\" or \"stop-first\""),
            ),
            (
                job,
                Some("start-first"),
                Err(
                    "label swarm.drain=\"start-first\": only tasks of replicated services can be moved between nodes",
                ),
            ),
        ] {
            let labels: Labels =
                value.iter().map(|value| (DRAIN.to_owned(), (*value).to_owned())).collect();
            let spec = ServiceSpec { mode: Some(mode), ..ServiceSpec::default() };
            let read = read(&spec, &labels).map_err(|error| error.to_string());
            assert_eq!(read, expect.map_err(str::to_owned), "{value:?}");
        }
    }
}
