//! The nodes of a release are upgraded one by one while clients use their services. `./dev upgrade` builds the release.

#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

mod command;
mod lived_in;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use swarm_e2e::{PATIENCE, assert_networks_agree, await_output, await_running, can_run, processes};
use swarm_testkit::{
    Cluster, Conditions, Daemon, Engine, Lab, optional_tool, swarm_binary, wait_until,
};

pub(crate) use self::command::successor;
use super::managers::leader;
use crate::support::probe::{IMAGE, Place, image_tar};
use crate::support::traffic::Traffic;

const MANAGERS: usize = 3;
const NODES: usize = 4;
/// A service's name, the options of its network of the same name, and its port. It has a task on each of our nodes.
type Service = (&'static str, &'static str, u16);
const PLAIN: Service = ("plain", "", 8080);
const SERVICES: &[Service] = &[PLAIN, ("sealed", "--opt encrypted", 8081)];
/// Three seconds of each client's requests.
const REQUESTS_BETWEEN_STEPS: usize = 30;

fn create_services(cluster: &Cluster, services: &[Service]) {
    let manager = &cluster[0];
    for (name, options, port) in services.iter().copied() {
        manager
            .docker_line(&format!("network create -d overlay --attachable {options} {name}"))
            .ok();
        let create = format!(
            "service create --detach --name {name} --mode global --network {name} --publish {port}:80 \
             --constraint node.hostname!=stock --hostname {{{{.Node.Hostname}}}} --health-interval 1s --health-cmd"
        );
        let rest = vec!["probe --check 80", IMAGE, "probe", "--tcp", "80"];
        manager.docker(&[create.split_whitespace().collect(), rest].concat()).ok();
        await_running(manager, name, NODES);
    }
}

/// Starts clients of each service that use this node: from outside through ingress, and from a container through the
/// virtual IP.
fn start_clients(node: &Daemon, outside: &Place, services: &[Service]) -> Vec<Traffic> {
    let mut clients = Vec::new();
    for (name, _, port) in services.iter().copied() {
        let client = format!("{name}-client");
        node.docker_line(&format!("run -d --name {client} --network {name} {IMAGE} sleep 1000"))
            .ok();
        let inside = Place::container(node, &client);
        // The resolver is part of the daemon, so clients keep the address while the daemon restarts.
        let virtual_ip = wait_until(PATIENCE, "the name", || inside.resolve(name).ok()?.pop());
        let ingress = (node.host().address(), port);
        for (from, to) in [(inside, (virtual_ip, 80)), (outside.clone(), ingress)] {
            let mut hosts = BTreeSet::new();
            wait_until(PATIENCE, "an answer of every task", || {
                hosts.insert(from.await_answer(to).host);
                (hosts.len() == NODES).then_some(())
            });
            clients.push(Traffic::start(move || from.ask(to).map(drop)));
        }
    }
    clients
}

pub(crate) fn await_healthy_nodes(manager: &Daemon) {
    let states = ["node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}"];
    await_output(manager, &states, |states| {
        states.lines().all(|it| it.starts_with("Ready")) && !states.contains("Unreachable")
    });
}

/// The executable of the release, unless the test must be skipped.
pub(crate) fn release() -> Option<PathBuf> {
    let released = std::env::var_os("RELEASED_BIN").map(PathBuf::from);
    let reason = "needs RELEASED_BIN; use ./dev upgrade";
    (can_run() && optional_tool(released.is_some(), reason)).then_some(released)?
}

/// The upgrade is what is tested, so the conditions of `./dev rough` begin only when a test sets them.
fn calm_lab() -> Lab {
    let is_rough = Conditions::from_environment().is_some();
    if is_rough { Lab::rough(Conditions::default()) } else { Lab::new() }
}

fn released_swarm(executable: &Path) -> Cluster {
    let cluster = Cluster::swarm_in(calm_lab(), executable, MANAGERS, NODES - MANAGERS, &[]);
    cluster.load(&image_tar());
    cluster
}

/// Upgrades by hand, as `docs/guide/operations/upgrade.md` says, and asserts that no request is lost and no container
/// replaced. `after_step` gets each node that was upgraded.
fn upgrade_under_requests(
    cluster: &mut Cluster,
    services: &[Service],
    mut after_step: impl FnMut(&Cluster, usize),
) {
    create_services(cluster, services);
    let outside = cluster.lab().host("outside");
    let from = Place::host(&outside);
    let clients: Vec<Traffic> =
        cluster.daemons().iter().flat_map(|node| start_clients(node, &from, services)).collect();
    let containers =
        |cluster: &Cluster| cluster.daemons().iter().flat_map(processes).collect::<BTreeSet<_>>();
    let before = containers(cluster);

    let leader = leader(cluster, 0);
    let mut order: Vec<usize> = (0..NODES).collect();
    order.sort_by_key(|node| (*node >= MANAGERS, *node == leader));
    if let Some(conditions) = Conditions::from_environment() {
        cluster.lab().set_conditions(conditions);
    }
    for node in order {
        assert_eq!(cluster[node].stop(), 0);
        cluster[node].restart_from(swarm_binary());
        await_healthy_nodes(&cluster[node.min(MANAGERS - 1)]);
        after_step(cluster, node);
        clients[0].await_more(REQUESTS_BETWEEN_STEPS);
    }
    clients[0].await_more(REQUESTS_BETWEEN_STEPS);
    assert_eq!(&before - &containers(cluster), BTreeSet::new(), "these containers have ended");
    assert_networks_agree(&cluster[0]);

    // The new daemons must also be able to replace what the old ones have started.
    for (name, ..) in services {
        let update = "service update --force --update-order start-first --update-monitor 1s";
        cluster[0].docker_line(&format!("{update} --update-parallelism 2 --quiet {name}")).ok();
    }
    let requests: usize = clients.into_iter().map(Traffic::end).sum();
    println!("none of {requests} requests failed");
}

#[test]
#[ignore = "long: needs the executable of a release"]
fn an_upgrade_node_by_node_loses_no_request_and_replaces_no_container() {
    let Some(release) = release() else { return };
    upgrade_under_requests(&mut released_swarm(&release), SERVICES, |_, _| ());
}

#[test]
#[ignore = "long: needs the executable of a release"]
fn the_links_between_public_nodes_stay_encrypted_through_the_upgrade() {
    let Some(release) = release() else { return };
    let mut cluster = Cluster::swarm_in(Lab::public(), &release, MANAGERS, NODES - MANAGERS, &[]);
    cluster.load(&image_tar());
    // A link that fell back to plain VXLAN would lose requests.
    cluster.daemons().iter().for_each(|node| node.host().drop_packets("udp dport 4789 drop"));
    upgrade_under_requests(&mut cluster, &[PLAIN], |_, _| ());
}
