//! A swarm with the overlay network `net`, a client container on each node, and a client outside.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use swarm_e2e::{PATIENCE, check_networks};
use swarm_testkit::{Cluster, Daemon, Engine, Host, stretched};

use crate::support::probe::{self, IMAGE, Place};

/// The port of every task, for TCP and UDP.
pub(super) const PORT: u16 = 80;
/// Flags that keep connections from a task until it listens.
pub(super) const HEALTH: &str =
    "--health-cmd=probe\t--check\t80 --health-interval 1s --health-retries 30";

pub(super) struct Site {
    pub(super) cluster: Cluster,
    /// The container `caller` of each node.
    pub(super) callers: Vec<Place>,
    /// A host that is not part of the swarm.
    pub(super) outside: Host,
}

impl Site {
    pub(super) fn start(managers: usize, workers: usize, network_flags: &str) -> Self {
        Self::on(probe::swarm(managers, workers), network_flags)
    }

    /// The nodes must have the image of the probe.
    pub(super) fn on(cluster: Cluster, network_flags: &str) -> Self {
        cluster[0]
            .docker_line(&format!("network create -d overlay --attachable {network_flags} net"))
            .ok();
        let callers = cluster.daemons().iter().map(start_caller).collect();
        Self { outside: cluster.lab().host("outside"), cluster, callers }
    }

    /// Runs `docker` with the words of a line on the first manager, where it must succeed.
    #[track_caller]
    pub(super) fn on_manager(&self, line: &str) -> String {
        self.cluster[0].docker_line(line).ok()
    }

    /// A published port's address on each node.
    pub(super) fn entry_points(&self, port: u16) -> Vec<SocketAddr> {
        self.cluster.daemons().iter().map(|node| (node.host().address(), port).into()).collect()
    }

    /// Drops all packets between a node and some others, and ends any earlier partition.
    pub(super) fn separate(&self, node: usize, others: &[usize]) {
        let address = |index: &usize| self.cluster[*index].host().address();
        for index in (0..self.callers.len()).filter(|index| *index != node) {
            let unheard = others.contains(&index).then(|| address(&node));
            self.cluster[index].host().deafen(unheard.as_slice());
        }
        self.cluster[node].host().deafen(&others.iter().map(address).collect::<Vec<Ipv4Addr>>());
    }

    /// Waits until `swarm network check` finds no difference on any node.
    #[track_caller]
    pub(super) fn await_agreement(&self) {
        eventually(|| {
            let output = check_networks(&self.cluster[0], &[]);
            if output.success() { Ok(()) } else { Err(output.to_string()) }
        });
    }
}

/// Runs a command in a node's router of a network.
#[track_caller]
pub(super) fn in_router(node: &Daemon, network: &str, command: &str) -> String {
    let id = node.docker_line(&format!("network inspect --format {{{{.Id}}}} {network}")).ok();
    let directory = node.host().directory().display();
    node.host()
        .strict_shell(&format!("nsenter --net={directory}/exec/routers/{id}/netns {command}"))
        .ok()
}

pub(super) fn start_caller(node: &Daemon) -> Place {
    node.docker_line(&format!("run --detach --name caller --network net {IMAGE} probe")).ok();
    Place::container(node, "caller")
}

/// Creates a service of probes on `net`. The host name of each task is `SERVICE-TASKID`.
#[track_caller]
pub(super) fn create_probes(manager: &Daemon, name: &str, flags: &str) {
    let usual = "--detach --no-resolve-image --network net --update-monitor 1ms --restart-delay 100ms \
                 --hostname {{.Service.Name}}-{{.Task.ID}}";
    let command = format!("{IMAGE} probe --tcp {PORT} --udp {PORT}");
    manager.docker_line(&format!("service create --name {name} {usual} {flags} {command}")).ok();
}

/// Repeats an attempt until it succeeds. Panics with its last error if that takes too long.
#[track_caller]
pub(super) fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + stretched(PATIENCE * 2);
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "still wrong: {error}"),
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Fails with the text unless the condition holds.
pub(super) fn ensure(condition: bool, text: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(text()) }
}
