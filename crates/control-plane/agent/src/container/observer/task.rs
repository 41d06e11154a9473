//! Whether a running task listens on the targets of its published ports, and has the volumes that it asks for.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use swarm_base::calendar::parse_rfc3339;
use swarm_engine::Engine;
use swarm_proto::report::shortened;
use swarm_proto::reports::{DeadPort, MismatchedVolume, NodeReport};
use swarm_proto::v1::port_config::{Protocol, PublishMode};
use swarm_proto::v1::{Mount, PortConfig, Task};

use super::listeners;

/// How long a program may take to open its ports.
const START_MAX: Duration = Duration::from_secs(20);
/// Reading a table of sockets takes the kernel milliseconds, so the pause between looks grows with the container's age.
const PAUSE_MAX: Duration = Duration::from_secs(60);
const PAUSE_DIVISOR: u32 = 4;
/// So many ports in a row are a range, from which a program takes one when it needs one, as for FTP or RTP.
const RANGE_MIN: u32 = 5;
/// How many listeners and options a fault names.
const LISTENERS_MAX: usize = 8;
const OPTIONS_MAX: usize = 4;
/// The engine's DNS server listens here in a container.
const RESOLVER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11));

/// The result of the last look at a task.
#[derive(Default)]
pub(in crate::container) struct TaskObserver {
    next_look: Option<Instant>,
    is_starting: bool,
    dead_ports: Vec<DeadPort>,
    volumes: Vec<MismatchedVolume>,
}

impl TaskObserver {
    pub(in crate::container) fn observe(
        &mut self,
        engine: &Engine,
        task: &Task,
        container: &str,
        report: &mut NodeReport,
    ) {
        if self.next_look.is_none_or(|due| Instant::now() >= due) {
            *self = Self::look(engine, task, container).unwrap_or_default();
        }
        if self.is_starting {
            report.is_provisional |= !self.dead_ports.is_empty();
        } else {
            report.dead_ports.extend_from_slice(&self.dead_ports);
        }
        report.mismatched_volumes.extend_from_slice(&self.volumes);
    }

    /// `None` if there is nothing to look at, or not yet.
    fn look(engine: &Engine, task: &Task, container: &str) -> Option<Self> {
        let mounts = &task.container()?.mounts;
        if ports(task).is_empty() && mounts.is_empty() {
            return None;
        }
        let state = engine.inspect(container).ok()?.state?;
        let age = parse_rfc3339(&state.started_at?)?.elapsed().unwrap_or(START_MAX);
        let pid = state.pid.filter(|pid| *pid > 0)?;
        let mut dead = Vec::new();
        for (protocol, name) in [(Protocol::Tcp, "tcp"), (Protocol::Udp, "udp")] {
            if ports(task).iter().any(|port| port.protocol() == protocol) {
                dead.extend(dead_ports(task, protocol, &listeners::of_process(pid, name).ok()?));
            }
        }
        Some(Self {
            next_look: Some(
                Instant::now()
                    + (age / PAUSE_DIVISOR).min(if dead.is_empty() {
                        PAUSE_MAX
                    } else {
                        START_MAX
                    }),
            ),
            is_starting: age < START_MAX,
            dead_ports: dead,
            volumes: mounts.iter().filter_map(|mount| mismatch(engine, task, mount)).collect(),
        })
    }
}

/// The proxy reaches its ports in the same way as the clients of an ingress port.
fn ports(task: &Task) -> Vec<PortConfig> {
    let routed = task.http_target().into_iter().flat_map(|target| target.ports());
    let routed = routed.map(|target_port| PortConfig { target_port, ..PortConfig::default() });
    task.endpoint.iter().flat_map(|endpoint| &endpoint.ports).cloned().chain(routed).collect()
}

fn dead_ports(task: &Task, protocol: Protocol, listeners: &BTreeSet<SocketAddr>) -> Vec<DeadPort> {
    let published = ports(task).into_iter().filter(|port| port.protocol() == protocol);
    let targets: BTreeMap<u32, PublishMode> =
        published.map(|port| (port.target_port, port.publish_mode())).collect();
    let begins_range =
        |first: u32| (0..RANGE_MIN).all(|step| targets.contains_key(&first.saturating_add(step)));
    let is_in_range = |port: u32| (port.saturating_sub(RANGE_MIN - 1)..=port).any(begins_range);
    let mut dead = Vec::new();
    for (port, mode) in targets.iter().filter(|(port, _)| !is_in_range(**port)) {
        let own = listeners.iter().filter(|listener| listener.ip() != RESOLVER);
        let (on_port, others): (Vec<&SocketAddr>, Vec<_>) =
            own.partition(|it| u32::from(it.port()) == *port);
        if !on_port.iter().any(|listener| is_reached(task, *mode, listener.ip())) {
            dead.push(DeadPort {
                service_id: task.service_id.clone(),
                task_id: task.id.clone(),
                protocol: protocol.as_str_name().to_lowercase(),
                target_port: *port,
                listeners: on_port
                    .iter()
                    .chain(&others)
                    .take(LISTENERS_MAX)
                    .map(ToString::to_string)
                    .collect(),
            });
        }
    }
    dead
}

/// Whether the traffic of a published port arrives at this address of the task.
fn is_reached(task: &Task, mode: PublishMode, address: IpAddr) -> bool {
    let ingress = task
        .networks
        .iter()
        .filter(|it| it.network.as_ref().is_some_and(|network| network.is_ingress()));
    let mut own = ingress
        .flat_map(|it| &it.addresses)
        .filter_map(|cidr| cidr.split('/').next()?.parse().ok());
    address.is_unspecified()
        || match mode {
            PublishMode::Ingress => own.any(|own: IpAddr| own == address),
            PublishMode::Host => !address.is_loopback(),
        }
}

fn mismatch(engine: &Engine, task: &Task, mount: &Mount) -> Option<MismatchedVolume> {
    let asked = mount.volume_options.as_ref()?;
    let volume = engine.volumes().local().inspect(&mount.source).ok()?;
    let none = HashMap::new();
    let options = asked.driver_config.as_ref().map_or(&none, |driver| &driver.options);
    // A mount without options takes the volume as it is, unless the labels show that its stack has created that volume.
    if options.is_empty() && (asked.labels.is_empty() || asked.labels != volume.labels) {
        return None;
    }
    let names: BTreeSet<&String> = options.keys().chain(volume.options.keys()).collect();
    let differing =
        names.into_iter().filter(|name| options.get(*name) != volume.options.get(*name));
    let option_names: Vec<String> =
        differing.take(OPTIONS_MAX).map(|name| shortened(name)).collect();
    (!option_names.is_empty()).then(|| MismatchedVolume {
        service_id: task.service_id.clone(),
        task_id: task.id.clone(),
        name: mount.source.clone(),
        target: shortened(&mount.target),
        option_names,
    })
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::Endpoint;

    use super::*;

    #[test]
    fn a_target_is_dead_unless_a_listener_gets_its_traffic_or_it_is_in_a_range() {
        for (targets, listener, expected) in [
            (&[80][..], "0.0.0.0:80", &[][..]),
            (&[80], "[::]:80", &[]),
            (&[80], "127.0.0.1:80", &[80]),
            (&[80], "10.0.1.5:80", &[80]),
            (&[80, 443], "0.0.0.0:80", &[443]),
            (&[20, 21, 900, 901, 902, 903, 904], "0.0.0.0:21", &[20]),
        ] {
            let ports = targets
                .iter()
                .map(|it| PortConfig { target_port: *it, ..PortConfig::default() })
                .collect();
            let task = Task {
                endpoint: Some(Endpoint { ports, ..Endpoint::default() }),
                ..Task::default()
            };
            let dead =
                dead_ports(&task, Protocol::Tcp, &[listener.parse().expect("an address")].into());
            assert_eq!(
                Vec::from_iter(dead.iter().map(|it| it.target_port)),
                expected,
                "{listener}"
            );
        }
    }
}
