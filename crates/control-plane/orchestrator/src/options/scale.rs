//! `swarm.scale.*`: the limits for the replicas of a service that scales by load, and the load that a task should have.

use swarm_proto::v1::port_config::{Protocol, PublishMode};
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{PortConfig, Resources, ServiceSpec};
use swarm_task_rules::labels::features::scale::{CPU, LABELS, MAX, MEMORY, MIN, REQUESTS};

use super::label::{Labels, OptionError};
use super::value::{count, refused, value};
use crate::TASKS_MAX;

const NANOS_PER_CORE: f64 = 1e9;
/// A higher number of cores is far more likely a percentage without its sign.
const CORES_MAX: f64 = 16.0;
/// Less is a size without its unit: no container is that small.
const BYTES_MIN: f64 = 64.0 * 1024.0;

/// How a service scales. The targets are per task, and at least one is set.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Scale {
    pub(crate) min: u64,
    pub(crate) max: u64,
    pub(crate) nano_cpus: Option<f64>,
    pub(crate) memory_bytes: Option<f64>,
    pub(crate) requests: Option<f64>,
}

impl Scale {
    /// `None` if the service doesn't scale by load, or has invalid labels.
    pub(crate) fn of(spec: &ServiceSpec) -> Option<Self> {
        read(spec, &spec.annotations.as_ref()?.labels).ok().flatten()
    }
}

/// The replicas of a replicated service.
pub(crate) fn replicas(spec: &ServiceSpec) -> Option<u64> {
    match spec.mode.as_ref()? {
        Mode::Replicated(replicated) => Some(replicated.replicas),
        _ => None,
    }
}

pub(crate) fn set_replicas(spec: &mut ServiceSpec, replicas: u64) {
    if let Some(Mode::Replicated(replicated)) = &mut spec.mode {
        replicated.replicas = replicas;
    }
}

/// Refuses invalid values, incomplete sets of labels, and targets that the service can't reach.
pub(super) fn check(spec: &ServiceSpec, labels: &Labels) -> Result<(), OptionError> {
    read(spec, labels).map(drop)
}

fn read(spec: &ServiceSpec, labels: &Labels) -> Result<Option<Scale>, OptionError> {
    let Some(first) = LABELS.iter().copied().find(|name| labels.contains_key(*name)) else {
        return Ok(None);
    };
    let refuse = |name: &str, problem: &str| {
        Err(refused(name, labels.get(name).map_or("", String::as_str), problem))
    };
    let min = count(labels, MIN)?.unwrap_or(1) as u64;
    let nano_cpus = target(spec, labels, &PROCESSOR)?;
    let memory_bytes = target(spec, labels, &RAM)?;
    let requests =
        value(labels, REQUESTS, "expected connections per second, such as 50", positive)?;
    match count(labels, MAX)?.map(|max| max as u64) {
        _ if replicas(spec).is_none() => refuse(first, "only replicated services scale by load"),
        None => refuse(first, "the label swarm.scale.max is missing"),
        Some(max) if max > TASKS_MAX => {
            refuse(MAX, &format!("it must not be more than {TASKS_MAX}"))
        }
        Some(max) if max < min => refuse(MAX, "it must not be less than swarm.scale.min"),
        Some(_) if nano_cpus.or(memory_bytes).or(requests).is_none() => {
            refuse(MAX, &format!("a target is missing: set {CPU}, {MEMORY} or {REQUESTS}"))
        }
        Some(_) if requests.is_some() && !has_ingress_port(spec) => {
            refuse(REQUESTS, "the service publishes no TCP port in ingress mode")
        }
        Some(max) => Ok(Some(Scale { min, max, nano_cpus, memory_bytes, requests })),
    }
}

/// A resource that tasks can reserve and be limited in.
struct Resource {
    label: &'static str,
    expected: &'static str,
    parse: fn(&str) -> Option<f64>,
    amount: fn(&Resources) -> i64,
    /// What a percentage refers to if the service has neither a limit nor a reservation.
    whole: Option<f64>,
}

const PROCESSOR: Resource = Resource {
    label: CPU,
    expected: "expected a percentage such as 70%, or up to 16 cores, such as 0.5",
    parse: |text| positive(text).filter(|it| *it <= CORES_MAX).map(|it| it * NANOS_PER_CORE),
    amount: |resources| resources.nano_cpus,
    whole: Some(NANOS_PER_CORE),
};

const RAM: Resource = Resource {
    label: MEMORY,
    expected: "expected a percentage such as 70%, or a size such as 256M",
    parse: |text| bytes(text).filter(|it| *it >= BYTES_MIN),
    amount: |resources| resources.memory_bytes,
    whole: None,
};

/// An amount, or a percentage of the limit or else of the reservation.
fn target(spec: &ServiceSpec, labels: &Labels, of: &Resource) -> Result<Option<f64>, OptionError> {
    let Some(text) = labels.get(of.label) else { return Ok(None) };
    let refuse = |problem: &str| refused(of.label, text, problem);
    let resources = spec.task.as_ref().and_then(|task| task.resources.as_ref());
    let amount =
        |it: Option<&Resources>| it.map(of.amount).filter(|it| *it > 0).map(|it| it as f64);
    let limit = amount(resources.and_then(|it| it.limits.as_ref()));
    let target = match text.strip_suffix('%') {
        Some(percent) => {
            let percent = positive(percent).ok_or_else(|| refuse(of.expected))?;
            let reserved = amount(resources.and_then(|it| it.reservations.as_ref()));
            let whole = limit.or(reserved).or(of.whole);
            let whole =
                whole.ok_or_else(|| refuse("a percentage needs a limit or a reservation"))?;
            whole * percent / 100.0
        }
        None => (of.parse)(text).ok_or_else(|| refuse(of.expected))?,
    };
    if limit.is_some_and(|limit| target >= limit) {
        Err(refuse("the target must be below the service's limit"))
    } else {
        Ok(Some(target))
    }
}

fn positive(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_normal() && *number > 0.0)
}

/// A size as for `--limit-memory`: `512k`, `256M`, `1.5GiB`, in powers of 1024.
fn bytes(text: &str) -> Option<f64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    // The largest unit of a target is the tebibyte.
    let unit =
        swarm_docker_values::unit_bytes(&unit.to_lowercase()).filter(|bytes| *bytes <= 1 << 40)?;
    Some(positive(number.trim_end())? * unit as f64)
}

fn has_ingress_port(spec: &ServiceSpec) -> bool {
    let is_counted = |port: &PortConfig| {
        port.publish_mode() == PublishMode::Ingress && port.protocol() == Protocol::Tcp
    };
    spec.endpoint.as_ref().is_some_and(|endpoint| endpoint.ports.iter().any(is_counted))
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{
        EndpointSpec, GlobalService, ReplicatedService, ResourceRequirements, TaskSpec,
    };

    use super::*;

    fn plain() -> ServiceSpec {
        let mode = Some(Mode::Replicated(ReplicatedService { replicas: 1 }));
        ServiceSpec { mode, ..ServiceSpec::default() }
    }

    /// With a port, two cores and 1000 KiB.
    fn limited() -> ServiceSpec {
        let limits =
            Resources { nano_cpus: 2_000_000_000, memory_bytes: 1_024_000, generic: Vec::new() };
        let resources = ResourceRequirements { limits: Some(limits), ..Default::default() };
        let task = TaskSpec { resources: Some(resources), ..TaskSpec::default() };
        let endpoint = EndpointSpec { ports: vec![PortConfig::default()], ..Default::default() };
        ServiceSpec { task: Some(task.into()), endpoint: Some(endpoint), ..plain() }
    }

    fn scale(spec: &ServiceSpec, labels: &str) -> Result<Option<Scale>, OptionError> {
        let pairs = labels.split(' ').filter_map(|label| label.split_once('='));
        let label = |(name, value): (&str, &str)| (format!("swarm.scale.{name}"), value.to_owned());
        read(spec, &pairs.map(label).collect())
    }

    #[test]
    fn reads_targets() {
        for (spec, labels, expect) in [
            (plain(), "max=3 cpu=70%", 7e8),
            (plain(), "max=3 cpu=0.5", 5e8),
            (limited(), "max=3 cpu=70%", 14e8),
            (plain(), "max=3 memory=1.5GiB", 1_610_612_736.0),
            (limited(), "max=3 memory=50%", 512_000.0),
            (limited(), "min=3 max=3 requests=0.5", 0.5),
        ] {
            let scale = scale(&spec, labels).expect(labels).expect(labels);
            let target = scale.nano_cpus.or(scale.memory_bytes).or(scale.requests);
            assert_eq!(target, Some(expect), "{labels}");
        }
        assert_eq!(scale(&plain(), ""), Ok(None));
    }

    #[test]
    fn refuses_what_cannot_work() {
        let global = ServiceSpec { mode: Some(Mode::Global(GlobalService {})), ..plain() };
        for (spec, labels, expect) in [
            (global, "max=3 cpu=1", "only replicated services"),
            (plain(), "cpu=1", "swarm.scale.max is missing"),
            (plain(), "max=3", "a target is missing"),
            (plain(), "min=4 max=3 cpu=1", "must not be less"),
            (plain(), "max=1000001 cpu=1", "must not be more than 1000000"),
            (plain(), "min=0 max=3 cpu=1", "a number of 1 or more"),
            (plain(), "max=3 cpu=70", "a percentage such as 70%"),
            (plain(), "max=3 cpu=NaN%", "a percentage such as 70%"),
            (plain(), "max=3 memory=256", "a size such as 256M"),
            (plain(), "max=3 memory=2x", "a size such as 256M"),
            (plain(), "max=3 memory=50%", "needs a limit or a reservation"),
            (limited(), "max=3 cpu=100%", "below the service's limit"),
            (limited(), "max=3 memory=1G", "below the service's limit"),
            (limited(), "max=3 requests=-1", "connections per second"),
            (plain(), "max=3 requests=5", "no TCP port in ingress mode"),
        ] {
            let error = scale(&spec, labels).expect_err(labels);
            assert!(error.problem.contains(expect), "{labels}: {error}");
        }
    }
}
