//! What users see of overlay networks and ingress ports while nothing fails.

mod attachable;
mod ingress;
mod ipv6;
mod names;
mod narrow_uplink;
mod own_routing;
mod sctp;
mod tracking;
mod underlay;

use std::net::{IpAddr, Ipv4Addr};

use swarm_e2e::{PATIENCE, await_running};
use swarm_testkit::{Daemon, Engine, wait_until};

use crate::support::probe::{IMAGE, Place};

/// Creates a service whose tasks answer on port 80, and waits for them.
fn serve(manager: &Daemon, name: &str, replicas: usize, flags: &str) {
    let flags = format!("--detach --no-resolve-image --name {name} --replicas {replicas} {flags}");
    manager.docker_line(&format!("service create {flags} {IMAGE} probe --tcp 80 --udp 80")).ok();
    await_running(manager, name, replicas);
}

/// Starts a container that answers on port 80, and from which the test calls.
fn client(node: &Daemon, name: &str, flags: &str) -> Place {
    node.docker_line(&format!("run -d --name {name} -h {name} {flags} {IMAGE} probe --tcp 80"))
        .ok();
    Place::container(node, name)
}

/// The name of a service's container on a node.
fn task_on(node: &Daemon, service: &str) -> String {
    node.docker_line(&format!("ps --filter name=^{service}\\. --format {{{{.Names}}}}")).ok()
}

/// A container's address on a network.
fn address_of(node: &Daemon, container: &str, network: &str) -> Ipv4Addr {
    let format = format!("{{{{(index .NetworkSettings.Networks {network:?}).IPAddress}}}}");
    node.inspect(container, &format).parse().expect("an address")
}

/// Waits until a name has this many addresses.
#[track_caller]
fn await_addresses(from: &Place, name: &str, count: usize) -> Vec<Ipv4Addr> {
    wait_until(PATIENCE, &format!("{count} addresses of {name}"), || {
        Some(from.resolve(name).unwrap_or_default()).filter(|found| found.len() == count)
    })
}

/// The client's address, as the server at `to` sees it over TCP and over UDP.
#[track_caller]
fn seen_by(from: &Place, to: impl Into<IpAddr>, port: u16) -> [IpAddr; 2] {
    let to = (to.into(), port);
    let over_udp = || from.udp(to).and_then(|socket| socket.ask(1)).expect("an answer over UDP");
    [from.await_answer(to), over_udp()].map(|answer| answer.client.ip().to_canonical())
}
