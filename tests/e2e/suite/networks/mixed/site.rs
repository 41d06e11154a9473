//! Hosts of both kinds, servers on them, and steady traffic between those.

use std::io;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use swarm_e2e::{PATIENCE, await_output, can_run, check_networks};
use swarm_testkit::{Daemon, Engine, Lab, StockEngine, require_command, stretched, wait_until};

use crate::support::probe::{self, IMAGE, Place};
pub(super) use crate::support::traffic::Traffic;

/// Where the servers listen, for TCP and UDP.
pub(super) const PORT: u16 = 80;

pub(super) fn can_mix() -> bool {
    can_run() && require_command("dockerd")
}

pub(super) fn ours(lab: &Lab, name: &str) -> Daemon {
    with_image(Daemon::start(lab.host(name), &[]))
}

pub(crate) fn stock(lab: &Lab, name: &str) -> StockEngine {
    with_image(StockEngine::start(lab.host(name), &[]))
}

fn with_image<E: Engine>(engine: E) -> E {
    let path = engine.host().directory().join("probe.tar");
    std::fs::write(&path, probe::image_tar()).expect("write the image");
    engine.docker(&["load", "--input", &path.to_string_lossy()]).ok();
    engine
}

pub(super) fn init(manager: &impl Engine) {
    manager.docker_line(&format!("swarm init --advertise-addr {}", manager.host().address())).ok();
}

pub(super) fn join(node: &impl Engine, manager: &impl Engine, role: &str) {
    let token = manager.docker_line(&format!("swarm join-token --quiet {role}")).ok();
    node.docker_line(&format!("swarm join --token {token} {}:2377", manager.host().address())).ok();
}

/// Also waits until the engine is on the ingress network. If it joins two networks at the same moment, it can forget one
/// of the two bulk syncs, and wait 30 s for it.
pub(crate) fn join_stock(engine: &StockEngine, manager: &impl Engine, role: &str) {
    join(engine, manager, role);
    await_output(engine, &["network", "inspect", "ingress"], |said| said.contains("ingress-sbox"));
}

pub(super) fn create_network(manager: &impl Engine, name: &str, flags: &str) {
    manager
        .docker_line(&format!("network create --driver overlay --attachable {flags} {name}"))
        .ok();
}

/// Creates a service with one task that answers with the service's name. Without virtual IPs, stock engines need no IPVS.
pub(super) fn create_server(manager: &impl Engine, host: &str, name: &str, flags: &str) {
    let create =
        format!("service create --detach --no-resolve-image --name {name} --hostname {name}");
    let flags = format!("--constraint node.hostname=={host} --endpoint-mode dnsrr {flags}");
    manager
        .docker_line(&format!("{create} {flags} {IMAGE} probe --ipv4 --tcp {PORT} --udp {PORT}"))
        .ok();
}

/// Like [`create_server`], but returns the place of the task when it runs.
pub(super) fn server(manager: &impl Engine, node: &impl Engine, name: &str, flags: &str) -> Place {
    create_server(manager, node.host().name(), name, flags);
    task_of(node, name)
}

pub(super) fn task_of(node: &impl Engine, service: &str) -> Place {
    let filter = format!("label=com.docker.swarm.service.name={service}");
    let list = ["ps", "--quiet", "--filter", &filter];
    await_output(node, &list, |ids| ids.lines().count() == 1);
    Place::container(node, &node.docker(&list).ok())
}

pub(super) fn has_gossip_port(node: &impl Engine) -> bool {
    node.host().run("ss", &["--listening", "--numeric", "--tcp", "--udp"]).ok().contains(":7946")
}

/// Resolves a name, and asks each of its addresses. Returns the first.
pub(super) fn reach(from: &Place, name: &str) -> io::Result<Ipv4Addr> {
    let addresses = from.resolve(name)?;
    for address in &addresses {
        let answer = from.ask((*address, PORT))?;
        if answer.host != name {
            return Err(io::Error::other(format!("{} answers for {name}", answer.host)));
        }
    }
    addresses.first().copied().ok_or_else(|| io::Error::other(format!("{name} has no address")))
}

#[track_caller]
pub(super) fn await_reach(from: &Place, name: &str) -> Ipv4Addr {
    let hasty = from.with_timeout(Duration::from_secs(1));
    wait_until(PATIENCE, &format!("an answer from {name}"), || reach(&hasty, name).ok())
}

/// Waits until a name has no address. A stock engine's resolver fails, since it has nobody else to ask.
#[track_caller]
pub(super) fn await_gone(from: &Place, name: &str) {
    let hasty = from.with_timeout(Duration::from_secs(1));
    wait_until(PATIENCE, &format!("the name {name} to go"), || {
        hasty.resolve(name).ok().is_none_or(|addresses| addresses.is_empty()).then_some(())
    });
}

/// Waits until `swarm network check` says this.
#[track_caller]
pub(super) fn await_check(manager: &impl Engine, text: &str) {
    let deadline = Instant::now() + stretched(PATIENCE);
    wait_until(PATIENCE * 2, "the check of the networks", || {
        let said = check_networks(manager, &[]).to_string();
        assert!(Instant::now() < deadline, "{said}");
        said.contains(text).then_some(())
    });
}

impl Traffic {
    pub(super) fn to_probe(from: &Place, name: &'static str) -> Self {
        let from = from.clone();
        Self::start(move || reach(&from, name).map(drop))
    }
}
