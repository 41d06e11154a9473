//! Validates a service's spec, independently of the cluster's state.

mod fixed_addresses;

use prost::Message as _;
use swarm_allocator::{publishes_on_ingress, requested_networks};
use swarm_orchestrator::TASKS_MAX;
use swarm_proto::v1::generic_resource::Resource;
use swarm_proto::v1::placement_preference::Preference;
use swarm_proto::v1::port_config::PublishMode;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{
    Annotations, GenericRuntimeSpec, Network, NetworkAttachmentConfig, Placement,
    ResourceRequirements, Resources, RestartPolicy, ServiceSpec, TaskSpec, UpdateConfig,
};
use swarm_scheduler::{PREFERENCES_MAX, affinity};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::placement::constraint;
use tonic::Status;

use super::container_spec::check_container_spec;
use super::endpoint_spec::{check_endpoint_spec, check_loopback_ports};
use super::names::check_dns_name;
use super::references::{check_config_references, check_secret_references};

/// A thousandth of a CPU.
const NANO_CPUS_MIN: i64 = 1_000_000;
const MEMORY_BYTES_MIN: i64 = 4 * 1024 * 1024;
const GENERIC_KIND_LENGTH_MIN: usize = 3;
/// SwarmKit's `store.MaxTransactionBytes`.
const SPEC_BYTES_MAX: usize = 1536 * 1024;

/// The maximum length of all constraints and preferences together. For every task, the scheduler compares every node
/// with each of them. A constraint for each of a thousand nodes takes less.
const PLACEMENT_BYTES_MAX: usize = 64 << 10;
/// The maximum number of resource kinds and of platforms, which are also compared with every node.
const KINDS_MAX: usize = 1000;

/// Refuses invalid specs, and labels that have no effect unless `before` already has them.
pub(super) fn check_service_spec(
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), Status> {
    check_size(spec)?;
    check_dns_name(spec.annotations.as_ref())?;
    let none = (TaskSpec::default(), Annotations::default());
    let annotations = spec.annotations.as_ref().unwrap_or(&none.1);
    check_task_spec(spec.task.as_deref().unwrap_or(&none.0), annotations)?;
    check_mode(spec)?;
    swarm_orchestrator::options::check(spec, before)
        .map_err(|refused| Status::invalid_argument(refused.to_string()))?;
    if is_job(spec) {
        if spec.update.is_some() {
            return Err(Status::invalid_argument("Jobs may not have an update config"));
        }
    } else {
        check_update(spec.update.as_ref())?;
    }
    check_endpoint_spec(spec.endpoint.as_ref())?;
    check_loopback_ports(spec, before)
}

/// Every task contains the spec, and every log entry contains the tasks that it changes.
fn check_size(spec: &ServiceSpec) -> Result<(), Status> {
    let bytes = spec.encoded_len();
    if bytes <= SPEC_BYTES_MAX {
        return Ok(());
    }
    Err(Status::invalid_argument(format!(
        "raft: raft message is too large and can't be sent: the specification has {bytes} bytes, of at most {SPEC_BYTES_MAX}"
    )))
}

/// Whether the service is a job.
pub(super) fn is_job(spec: &ServiceSpec) -> bool {
    matches!(spec.mode, Some(Mode::ReplicatedJob(_) | Mode::GlobalJob(_)))
}

/// Refuses networks that do not exist or do not go together. Services use the ingress network only through their
/// published ports and cannot be attached to it.
pub(super) fn check_networks(tables: &Tables, spec: &ServiceSpec) -> Result<(), Status> {
    let find = |attachment: &NetworkAttachmentConfig| {
        let target = &attachment.target;
        let network = tables.get::<Network>(target).or_else(|| tables.by_name(target));
        network.ok_or_else(|| Status::not_found(format!("network {target} not found")))
    };
    let networks = requested_networks(spec).iter().map(find).collect::<Result<Vec<_>, _>>()?;
    let has_overlay =
        publishes_on_ingress(spec) || networks.iter().any(|network| network.is_overlay());
    for network in networks {
        if network.name() == "host" && maps_ports(spec) {
            return Err(Status::invalid_argument(
                "EndpointSpec: ports can't be published for the host network: \
                 there a task's ports are its node's own, so only mode=host with equal published and target ports is allowed",
            ));
        }
        if spec.endpoint.as_ref().is_some_and(|it| it.http.is_some())
            && ["host", "none"].contains(&network.name())
        {
            return Err(Status::invalid_argument(format!(
                "the proxy can't reach a service on the network {}",
                network.name()
            )));
        }
        if has_overlay && ["host", "none"].contains(&network.name()) {
            return Err(Status::invalid_argument(format!(
                "a service on the network {} cannot have overlay networks or ingress ports",
                network.name()
            )));
        }
        if network.is_ingress() {
            return Err(Status::invalid_argument(format!(
                "Service cannot be explicitly attached to the ingress network {:?}",
                network.name()
            )));
        }
    }
    fixed_addresses::check(tables, spec)
}

/// Whether a port asks for more than the host network gives. Stack files often list the ports that a task listens on
/// there, which keeps other tasks with those ports off its node.
fn maps_ports(spec: &ServiceSpec) -> bool {
    let mut ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports.any(|port| {
        port.publish_mode() != PublishMode::Host || port.published_port != port.target_port
    })
}

fn check_mode(spec: &ServiceSpec) -> Result<(), Status> {
    match &spec.mode {
        Some(Mode::Replicated(mode)) => {
            check_count("Number of replicas", mode.replicas, "must be non-negative")
        }
        Some(Mode::ReplicatedJob(mode)) => {
            let negative = "must not be negative";
            check_count("Maximum concurrent jobs", mode.max_concurrent, negative)?;
            check_count("Total completed jobs", mode.total_completions, negative)
        }
        Some(Mode::Global(_) | Mode::GlobalJob(_)) => Ok(()),
        None => Err(Status::invalid_argument("Unrecognized service mode")),
    }
}

/// Refuses a number of tasks that no cluster could run. A value above `i64::MAX` was a negative number in the client.
fn check_count(what: &str, count: u64, negative: &str) -> Result<(), Status> {
    match count {
        0..=TASKS_MAX => Ok(()),
        count if count > i64::MAX as u64 => {
            Err(Status::invalid_argument(format!("{what} {negative}")))
        }
        count => Err(Status::invalid_argument(format!(
            "{what} must not be more than {TASKS_MAX}, and is {count}"
        ))),
    }
}

fn check_task_spec(spec: &TaskSpec, service: &Annotations) -> Result<(), Status> {
    check_resource_requirements(spec.resources.as_ref())?;
    check_restart_policy(spec.restart.as_ref())?;
    check_placement(spec.placement.as_ref())?;
    if let Some(Runtime::Container(container)) = &spec.runtime {
        check_secret_references(container)?;
        check_config_references(container)?;
    }
    match &spec.runtime {
        None => Err(Status::invalid_argument("TaskSpec: missing runtime")),
        Some(Runtime::Container(container)) => check_container_spec(container, service),
        Some(Runtime::Generic(generic)) => check_generic(generic),
        Some(Runtime::Attachment(_)) => {
            Err(Status::unimplemented("RuntimeSpec: unimplemented runtime in service spec"))
        }
    }
}

fn check_resource_requirements(requirements: Option<&ResourceRequirements>) -> Result<(), Status> {
    let Some(requirements) = requirements else { return Ok(()) };
    check_resources(requirements.limits.as_ref())?;
    check_resources(requirements.reservations.as_ref())
}

fn check_resources(resources: Option<&Resources>) -> Result<(), Status> {
    let Some(resources) = resources else { return Ok(()) };
    check_at_most("generic resources", resources.generic.len(), KINDS_MAX)?;
    if resources.nano_cpus != 0 && resources.nano_cpus < NANO_CPUS_MIN {
        return Err(Status::invalid_argument(format!(
            "invalid cpu value {}: Must be at least {}",
            go_float(resources.nano_cpus as f64 / 1e9),
            NANO_CPUS_MIN as f64 / 1e9
        )));
    }
    if resources.memory_bytes != 0 && resources.memory_bytes < MEMORY_BYTES_MIN {
        return Err(Status::invalid_argument(format!(
            "invalid memory value {}: Must be at least 4MiB",
            resources.memory_bytes
        )));
    }
    // A task requests an amount. SwarmKit also accepts a name, but then ignores the whole reservation.
    let by_name = resources.generic.iter().find_map(|generic| match &generic.resource {
        Some(Resource::NamedResourceSpec(named)) => Some(named.kind.as_str()),
        Some(Resource::DiscreteResourceSpec(_)) => None,
        None => Some(""),
    });
    match by_name {
        Some(kind) => {
            Err(Status::invalid_argument(format!("invalid argument for resource {kind}")))
        }
        None => Ok(()),
    }
}

/// Formats a number like Go's `%g`: below 0.0001 with an exponent of at least two digits.
fn go_float(value: f64) -> String {
    if value == 0.0 || value.abs() >= 1e-4 {
        return value.to_string();
    }
    let text = format!("{value:e}");
    match text.split_once("e-") {
        Some((mantissa, exponent)) => format!("{mantissa}e-{exponent:0>2}"),
        None => text,
    }
}

fn check_restart_policy(policy: Option<&RestartPolicy>) -> Result<(), Status> {
    let Some(policy) = policy else { return Ok(()) };
    check_not_negative(policy.delay.as_ref(), "TaskSpec: restart-delay")?;
    check_not_negative(policy.window.as_ref(), "TaskSpec: restart-window")
}

fn check_update(config: Option<&UpdateConfig>) -> Result<(), Status> {
    let Some(config) = config else { return Ok(()) };
    check_not_negative(config.delay.as_ref(), "TaskSpec: update-delay")?;
    check_not_negative(config.monitor.as_ref(), "TaskSpec: update-monitor")?;
    if !(0.0..=1.0).contains(&config.max_failure_ratio) {
        return Err(Status::invalid_argument(
            "TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1",
        ));
    }
    Ok(())
}

fn check_not_negative(duration: Option<&prost_types::Duration>, what: &str) -> Result<(), Status> {
    match duration {
        Some(duration) if duration.seconds < 0 || duration.nanos < 0 => {
            Err(Status::invalid_argument(format!("{what} cannot be negative")))
        }
        _ => Ok(()),
    }
}

fn check_at_most(what: &str, found: usize, most: usize) -> Result<(), Status> {
    if found > most {
        Err(Status::invalid_argument(format!(
            "TaskSpec: there may be at most {most} {what}, and there are {found}"
        )))
    } else {
        Ok(())
    }
}

/// SwarmKit returns the parser's error without a specific status code.
fn check_placement(placement: Option<&Placement>) -> Result<(), Status> {
    let Some(placement) = placement else { return Ok(()) };
    check_at_most("placement preferences", placement.preferences.len(), PREFERENCES_MAX)?;
    check_at_most("platforms", placement.platforms.len(), KINDS_MAX)?;
    let bytes = placement.constraints.iter().map(String::len).sum::<usize>()
        + placement.preferences.iter().map(prost::Message::encoded_len).sum::<usize>();
    check_at_most("letters in constraints and preferences", bytes, PLACEMENT_BYTES_MAX)?;
    constraint::parse(&placement.constraints)
        .map_err(|error| Status::unknown(error.to_string()))?;
    let check = |kind: &str, condition: &String| {
        affinity::check(condition)
            .map_err(|error| Status::invalid_argument(format!("{kind}{condition}: {error}")))
    };
    placement.constraints.iter().try_for_each(|constraint| check("constraint ", constraint))?;
    let spreads = placement.preferences.iter().filter_map(|one| one.preference.as_ref());
    spreads.into_iter().try_for_each(|Preference::Spread(spread)| {
        check("placement preference spread=", &spread.spread_descriptor)
    })
}

fn check_generic(generic: &GenericRuntimeSpec) -> Result<(), Status> {
    let kind = &generic.kind;
    let refused = if kind.len() < GENERIC_KIND_LENGTH_MIN {
        format!("Generic runtime: Invalid name {kind:?}")
    } else if ["container", "attachment"].contains(&kind.to_lowercase().as_str()) {
        format!("Generic runtime: {kind:?} is a reserved name")
    } else {
        match &generic.payload {
            None => "Generic runtime is missing payload".to_owned(),
            Some(payload) if payload.type_url.is_empty() => {
                "Generic runtime is missing payload type".to_owned()
            }
            Some(payload) if payload.value.is_empty() => {
                "Generic runtime has an empty payload".to_owned()
            }
            Some(_) => return Ok(()),
        }
    };
    Err(Status::invalid_argument(refused))
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{PlacementPreference, SpreadOver};

    use super::*;

    #[test]
    fn limits_what_is_compared_with_every_node() {
        let spread = |count: usize| {
            let preference = PlacementPreference {
                preference: Some(Preference::Spread(SpreadOver {
                    spread_descriptor: "node.labels.zone".into(),
                })),
            };
            Placement { preferences: vec![preference; count], ..Placement::default() }
        };
        let apart = |count: usize| {
            let constraints = (0..count).map(|node| format!("node.hostname!=node{node}"));
            Placement { constraints: constraints.collect(), ..Placement::default() }
        };
        let platforms = |count| Placement {
            platforms: vec![swarm_proto::v1::Platform::default(); count],
            ..Placement::default()
        };
        for (what, placement, expect) in [
            ("some preferences", spread(PREFERENCES_MAX), ""),
            ("too many preferences", spread(50_000), "at most 32 placement preferences"),
            ("constraints on a thousand nodes", apart(1000), ""),
            ("too many constraints", apart(50_000), "letters in constraints and preferences"),
            ("platforms", platforms(100), ""),
            ("too many platforms", platforms(100_000), "at most 1000 platforms"),
        ] {
            let said = check_placement(Some(&placement)).err();
            let said = said.map_or_default(|status| status.message().to_owned());
            assert_eq!(said.is_empty(), expect.is_empty(), "{what}: {said}");
            assert!(said.contains(expect), "{what}: {said}");
        }
    }

    #[test]
    fn limits_the_size_of_a_spec() {
        for (bytes, fits) in
            [(0, true), (1_500_000, true), (SPEC_BYTES_MAX, false), (20_000_000, false)]
        {
            let labels = [("l".to_owned(), "x".repeat(bytes))].into();
            let annotations = Annotations { labels, ..Annotations::default() };
            let spec = ServiceSpec { annotations: Some(annotations), ..ServiceSpec::default() };
            let checked = check_size(&spec);
            assert_eq!(checked.is_ok(), fits, "{bytes}");
            let said = checked.err().map_or_default(|status| status.message().to_owned());
            assert!(fits || said.starts_with("raft: raft message is too large"), "{said}");
        }
    }
}
