//! Converts a task's specification into the engine's container configuration, without I/O.

use std::collections::HashMap;

use bollard_stubs::models::{
    ContainerCreateBody, HealthConfig, HostConfig, HostConfigIsolationEnum, HostConfigLogConfig,
    PortBinding, PortMap, ResourcesUlimits,
};
use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::container_spec::Isolation;
use swarm_proto::v1::port_config::{Protocol, PublishMode};
use swarm_proto::v1::{self, ContainerSpec, PortConfig, Task};

use super::optional::{list, number, text};
use super::{generic, mounts, networks, privileges};

/// The prefix of the labels that mark the containers of tasks.
pub(crate) const LABEL_PREFIX: &str = "com.docker.swarm";

/// Why a task can't run as a container here.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SpecError {
    #[error("the task is not a container")]
    NotAContainer,
    #[error("dockerexec: image required")]
    NoImage,
    #[error(transparent)]
    Network(#[from] networks::NetworkModeError),
    #[error(transparent)]
    Mount(#[from] mounts::MountError),
    #[error(transparent)]
    CredentialSpec(#[from] privileges::UnsupportedCredentialSpec),
}

/// The name of a task's container: the service's name, the slot (the node's ID if there is no slot) and the task's ID.
pub(crate) fn container_name(task: &Task) -> String {
    if let Some(annotations) = &task.annotations
        && !annotations.name.is_empty()
    {
        return annotations.name.clone();
    }
    let service = task.service_annotations.as_ref().map_or("", |service| &service.name);
    match task.slot {
        0 => format!("{service}.{}.{}", task.node_id, task.id),
        slot => format!("{service}.{slot}.{}", task.id),
    }
}

/// The container configuration for a task.
///
/// # Errors
/// The error for the task's status, if the task cannot run as a container here.
pub(crate) fn create_body(task: &Task) -> Result<ContainerCreateBody, SpecError> {
    let spec = task.container().ok_or(SpecError::NotAContainer)?;
    if spec.image.is_empty() {
        return Err(SpecError::NoImage);
    }
    let (entrypoint, cmd) = command(spec);
    Ok(ContainerCreateBody {
        hostname: text(&spec.hostname),
        user: text(&spec.user),
        env: list(&environment(task, spec)),
        cmd,
        entrypoint,
        image: Some(spec.image.clone()),
        working_dir: text(&spec.dir),
        tty: Some(spec.tty),
        open_stdin: Some(spec.open_stdin),
        stdin_once: swarm_task_rules::one_off::is_attached(task).then_some(true),
        labels: Some(labels(task, spec)),
        stop_signal: text(&spec.stop_signal),
        stop_timeout: spec.stop_grace_period.as_ref().map(whole_seconds),
        exposed_ports: exposed_ports(task),
        healthcheck: spec.healthcheck.as_ref().map(health),
        networking_config: networks::endpoints(task),
        host_config: Some(host_config(task, spec)?),
        ..ContainerCreateBody::default()
    })
}

/// The engine takes whole seconds. Rounds up, so that the grace period is never shorter than requested.
fn whole_seconds(grace: &prost_types::Duration) -> i64 {
    let grace = to_duration(grace);
    let seconds = grace.as_secs() + u64::from(grace.subsec_nanos() > 0);
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

/// The service's environment, with variables for the task's assigned generic resources.
fn environment(task: &Task, spec: &ContainerSpec) -> Vec<String> {
    [spec.env.clone(), generic::environment(&task.assigned_generic_resources)].concat()
}

/// A command replaces the image's entrypoint. Arguments alone replace only the image's command.
fn command(spec: &ContainerSpec) -> (Option<Vec<String>>, Option<Vec<String>>) {
    match (spec.command.is_empty(), spec.args.is_empty()) {
        (false, _) => (Some(spec.command.clone()), Some(spec.args.clone())),
        (true, false) => (None, Some(spec.args.clone())),
        (true, true) => (None, None),
    }
}

fn labels(task: &Task, spec: &ContainerSpec) -> HashMap<String, String> {
    let mut labels: HashMap<String, String> = spec.labels.clone().into_iter().collect();
    if let Some(annotations) = &task.annotations {
        labels.extend(annotations.labels.clone());
    }
    let service = task.service_annotations.as_ref().map_or("", |service| &service.name);
    for (key, value) in [
        ("task", ""),
        ("task.id", &task.id),
        ("task.name", &container_name(task)),
        ("node.id", &task.node_id),
        ("service.id", &task.service_id),
        ("service.name", service),
    ] {
        labels.insert(format!("{LABEL_PREFIX}.{key}"), value.to_owned());
    }
    labels
}

fn host_config(task: &Task, spec: &ContainerSpec) -> Result<HostConfig, SpecError> {
    let requirements = task.resources();
    let limits = requirements.and_then(|resources| resources.limits.as_ref());
    let reserved = requirements.and_then(|resources| resources.reservations.as_ref());
    let dns = spec.dns_config.as_ref();
    Ok(HostConfig {
        network_mode: Some(networks::mode(task)?),
        port_bindings: port_bindings(task),
        mounts: Some(mounts::local(&spec.mounts)?),
        tmpfs: mounts::tmpfs_flags(&spec.mounts),
        group_add: list(&spec.groups),
        init: spec.init,
        isolation: isolation(spec),
        readonly_rootfs: Some(spec.read_only),
        cap_add: list(&spec.capability_add),
        cap_drop: list(&spec.capability_drop),
        sysctls: (!spec.sysctls.is_empty()).then(|| spec.sysctls.clone().into_iter().collect()),
        ulimits: Some(spec.ulimits.iter().map(ulimit).collect()),
        pids_limit: number(spec.pids_limit),
        oom_score_adj: number(spec.oom_score_adj),
        extra_hosts: list(&extra_hosts(&spec.hosts)),
        dns: dns.and_then(|dns| list(&dns.nameservers)),
        dns_search: dns.and_then(|dns| list(&dns.search)),
        dns_options: dns.and_then(|dns| list(&dns.options)),
        security_opt: list(&privileges::security_options(spec)?),
        nano_cpus: limits.and_then(|limits| number(limits.nano_cpus)),
        memory: limits.and_then(|limits| number(limits.memory_bytes)),
        memory_reservation: reserved.and_then(|reserved| number(reserved.memory_bytes)),
        memory_swap: memory_swap(requirements),
        memory_swappiness: requirements.and_then(|resources| resources.memory_swappiness),
        log_config: log_config(task),
        ..HostConfig::default()
    })
}

/// Docker's value is memory plus swap; the service API's is swap alone.
fn memory_swap(requirements: Option<&v1::ResourceRequirements>) -> Option<i64> {
    let requirements = requirements?;
    let memory = requirements.limits.as_ref().map_or(0, |limits| limits.memory_bytes);
    match requirements.swap_bytes? {
        -1 => Some(-1),
        swap => Some(memory + swap),
    }
}

fn host_ports(task: &Task) -> impl Iterator<Item = &PortConfig> {
    let ports = task.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.publish_mode() == PublishMode::Host)
}

fn port_key(port: &PortConfig) -> String {
    format!("{}/{}", port.target_port, port.protocol().as_str_name().to_lowercase())
}

fn exposed_ports(task: &Task) -> Option<Vec<String>> {
    let ports: Vec<String> = host_ports(task).map(port_key).collect();
    list(&ports)
}

fn port_bindings(task: &Task) -> Option<PortMap> {
    let mut map = PortMap::new();
    for port in host_ports(task) {
        let host_port = (port.published_port != 0).then(|| port.published_port.to_string());
        let bindings = map.entry(port_key(port)).or_default().get_or_insert_default();
        bindings.push(PortBinding { host_ip: None, host_port });
    }
    (!map.is_empty()).then_some(map)
}

/// The container's published ports, in the form of the task's status.
pub(crate) fn published_ports(ports: &PortMap) -> Vec<PortConfig> {
    let mut published = Vec::new();
    for (key, bindings) in ports {
        let Some((target, protocol)) = key.split_once('/') else { continue };
        let protocol = Protocol::from_str_name(&protocol.to_uppercase()).unwrap_or_default();
        for binding in bindings.iter().flatten() {
            let host_port = binding.host_port.as_deref().and_then(|port| port.parse().ok());
            let (Ok(target_port), Some(published_port)) = (target.parse(), host_port) else {
                continue;
            };
            published.push(PortConfig {
                protocol: protocol.into(),
                target_port,
                published_port,
                publish_mode: PublishMode::Host.into(),
                ..PortConfig::default()
            });
        }
    }
    published.sort_by_key(|port| (port.target_port, port.protocol, port.published_port));
    // The same port on IPv4 and IPv6 counts as one in the cluster.
    published.dedup();
    published
}

/// Converts the format of `/etc/hosts` ("IP name alias…") into the engine's ("name:IP").
fn extra_hosts(hosts: &[String]) -> Vec<String> {
    let mut extra = Vec::new();
    for line in hosts {
        let mut words = line.split_whitespace();
        if let Some(address) = words.next() {
            extra.extend(words.map(|name| format!("{name}:{address}")));
        }
    }
    extra
}

/// The engine rejects Windows-only isolation modes, in Docker's words.
fn isolation(spec: &ContainerSpec) -> Option<HostConfigIsolationEnum> {
    match spec.isolation() {
        Isolation::Default => None,
        Isolation::Process => Some(HostConfigIsolationEnum::PROCESS),
        Isolation::Hyperv => Some(HostConfigIsolationEnum::HYPERV),
    }
}

fn ulimit(ulimit: &v1::container_spec::Ulimit) -> ResourcesUlimits {
    ResourcesUlimits {
        name: Some(ulimit.name.clone()),
        soft: Some(ulimit.soft),
        hard: Some(ulimit.hard),
    }
}

/// The service's log driver, or the cluster's default.
fn log_config(task: &Task) -> Option<HostConfigLogConfig> {
    let driver = task.spec.as_ref().and_then(|spec| spec.log_driver.as_ref());
    let driver = driver.or(task.log_driver.as_deref())?;
    Some(HostConfigLogConfig {
        typ: text(&driver.name),
        config: Some(driver.options.clone().into_iter().collect()),
    })
}

fn health(health: &v1::HealthConfig) -> HealthConfig {
    let nanos = |duration: &Option<prost_types::Duration>| {
        let duration = to_duration(duration.as_ref()?);
        Some(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
    };
    HealthConfig {
        test: list(&health.test),
        interval: nanos(&health.interval),
        timeout: nanos(&health.timeout),
        retries: number(health.retries.into()),
        start_period: nanos(&health.start_period),
        start_interval: nanos(&health.start_interval),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_proto::v1::task_spec::Runtime;
    use swarm_proto::v1::{Annotations, TaskSpec};

    fn task(spec: ContainerSpec) -> Task {
        let spec = TaskSpec { runtime: Some(Runtime::Container(spec)), ..TaskSpec::default() };
        Task {
            id: "t1".into(),
            service_id: "s1".into(),
            node_id: "n1".into(),
            slot: 2,
            service_annotations: Some(Annotations { name: "web".into(), ..Annotations::default() }),
            spec: Some(spec.into()),
            ..Task::default()
        }
    }

    #[test]
    fn uses_dockers_names_and_labels() {
        let mut task = task(ContainerSpec { image: "busybox".into(), ..ContainerSpec::default() });
        let body = create_body(&task).expect("a container");
        let labels = body.labels.expect("labels");
        assert_eq!(labels["com.docker.swarm.task.name"], "web.2.t1");
        assert_eq!(labels["com.docker.swarm.service.name"], "web");
        assert_eq!(labels["com.docker.swarm.task"], "");
        task.slot = 0;
        assert_eq!(container_name(&task), "web.n1.t1");
    }

    #[test]
    fn command_replaces_entrypoint_and_arguments_do_not() {
        let strings =
            |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect::<Vec<_>>();
        for (command_words, args, entrypoint, cmd) in [
            (&[][..], &[][..], None, None),
            (&[], &["ping", "x"], None, Some(strings(&["ping", "x"]))),
            (&["sh"], &["-c"], Some(strings(&["sh"])), Some(strings(&["-c"]))),
        ] {
            let spec = ContainerSpec {
                command: strings(command_words),
                args: strings(args),
                ..ContainerSpec::default()
            };
            assert_eq!(command(&spec), (entrypoint, cmd));
        }
    }

    #[test]
    fn converts_extra_hosts() {
        let hosts = ["10.0.0.1 db db.local".to_owned(), "::1 six".to_owned()];
        assert_eq!(extra_hosts(&hosts), ["db:10.0.0.1", "db.local:10.0.0.1", "six:::1"]);
    }

    #[test]
    fn refuses_tasks_that_it_cannot_run() {
        let no_image = task(ContainerSpec::default());
        assert_eq!(create_body(&no_image).unwrap_err().to_string(), "dockerexec: image required");
        let mut overlay = task(ContainerSpec { image: "x".into(), ..ContainerSpec::default() });
        overlay.spec.get_or_insert_default().networks.push(v1::NetworkAttachmentConfig {
            target: "backend".into(),
            ..v1::NetworkAttachmentConfig::default()
        });
        assert!(create_body(&overlay).unwrap_err().to_string().contains("backend"));
    }
}
