//! Nodes behind a NAT, which init and join without `--advertise-addr`.

use std::fmt::Display;

use swarm_e2e::{
    PATIENCE, await_nodes, await_nodes_as, await_output, can_run, create_script_service,
    load_image, local_node_state, nodes,
};
use swarm_testkit::{Daemon, Engine, Host, Lab, Nat, Output, wait_until};

use crate::operations::managers::await_write;

/// Providers give many machines the same private addresses.
const PRIVATE: [u8; 3] = [10, 128, 0];

fn start(host: Host) -> Daemon {
    Daemon::start(host, &[])
}

fn join(node: &Daemon, manager: &Daemon, role: &str, address: impl Display) -> Output {
    let token = manager.docker(&["swarm", "join-token", "--quiet", role]).ok();
    node.docker_line(&format!("swarm join --token {token} {address}"))
}

#[track_caller]
fn await_managers(manager: &Daemon, names: &[&str]) {
    let lines: Vec<String> = names.iter().map(|name| format!("{name}: Ready Reachable")).collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    await_nodes_as(manager, &lines, |line| line.replace("Leader", "Reachable"));
}

#[track_caller]
fn await_address(manager: &Daemon, node: &str, field: &str, expect: impl Display) {
    let inspect = ["node", "inspect", node, "--format", &format!("{{{{.{field}.Addr}}}}")];
    await_output(manager, &inspect, |address| address == expect.to_string());
}

/// Starts a web server on one node, with a published port.
fn serve(manager: &Daemon, node: &str) {
    let flags = ["--publish", "8080:80", "--constraint", &format!("node.hostname=={node}")];
    let script = "mkdir /w; echo hello >/w/index.html; exec httpd -f -h /w";
    create_script_service(manager, "web", &flags, script).ok();
}

#[track_caller]
fn await_page(through: &Daemon) {
    let url = format!("http://{}:8080/", through.host().address());
    wait_until(PATIENCE * 2, "the page of the other node's task", || {
        let page = through.host().run("curl", &["-sm2", "--noproxy", "*", &url]);
        page.stdout.contains("hello").then_some(())
    });
}

#[test]
fn a_worker_and_its_manager_may_both_be_behind_a_nat() {
    if !can_run() {
        return;
    }
    let lab = Lab::public();
    let (one, other) = (Nat::new(&lab, "one", PRIVATE), Nat::new(&lab, "other", [172, 31, 0]));
    let (host, public) = one.mapped_host("manager");
    let manager = start(host);
    let (host, old) = other.mapped_host("worker");
    let mut worker = start(host);
    load_image(&worker);
    manager.docker_line("swarm init").ok();
    let refusal = join(&worker, &manager, "worker", manager.host().address()).refused();
    assert!(refusal.contains("10.128.0.2 is a private address"), "{refusal}");
    join(&worker, &manager, "worker", public).ok();
    serve(&manager, "worker");
    await_page(&manager);

    // The manager has learnt its public address, and lists it.
    let managers = ["info", "--format", "{{range .Swarm.RemoteManagers}}{{.Addr}} {{end}}"];
    await_output(&worker, &managers, |listed| listed.contains(&format!("{public}:2377")));
    worker.stop();
    worker.restart();
    await_nodes(&manager, &["manager: Ready Leader", "worker: Ready"]);

    let new = other.remap(worker.host(), old);
    await_address(&manager, "worker", "Status", new);
    await_page(&manager);
}

#[test]
fn two_managers_share_a_private_network_and_a_third_is_outside() {
    if !can_run() {
        return;
    }
    let lab = Lab::public();
    let (one, other) = (Nat::new(&lab, "one", PRIVATE), Nat::new(&lab, "other", PRIVATE));
    let (host, public) = one.mapped_host("first");
    let mut first = start(host);
    let second = start(one.mapped_host("second").0);
    let (host, third_public) = other.mapped_host("third");
    let mut third = start(host);
    assert_eq!(first.host().address(), third.host().address());
    first.docker_line("swarm init").ok();
    join(&second, &first, "manager", first.host().address()).ok();
    join(&third, &first, "manager", public).ok();
    let all = ["first", "second", "third"];
    await_managers(&third, &all);

    third.stop();
    third.restart();
    await_managers(&third, &all);
    await_address(&first, "third", "ManagerStatus", format!("{third_public}:2377"));
    first.kill();
    await_write(&third, "without-the-first");
}

#[test]
fn a_manager_joins_at_an_address_that_the_leader_reaches_or_leaves_no_trace() {
    if !can_run() {
        return;
    }
    let lab = Lab::public();
    let leader = start(lab.host("leader"));
    let public = leader.host().address();
    leader.docker_line("swarm init").ok();
    let nat = Nat::new(&lab, "gateway", PRIVATE);

    let home = start(nat.host("home"));
    let refusal = join(&home, &leader, "manager", public).refused();
    let tried = format!("at {}:2377 or 10.128.0.2:2377", nat.gateway().address());
    assert!(refusal.contains(&tried) && refusal.contains("join as a worker"), "{refusal}");
    assert_eq!(nodes(&leader), ["leader: Ready Leader"]);
    assert_eq!(local_node_state(&home), "inactive");

    let [(second, second_public), (third, third_public)] =
        ["second", "third"].map(|name| nat.mapped_host(name)).map(|(host, at)| (start(host), at));
    join(&second, &leader, "manager", public).ok();
    let command = second.docker_line("swarm join-token worker").ok();
    assert!(command.contains(&format!(" {second_public}:2377")), "{command}");
    // Only the leader can see the third one's public address.
    join(&third, &leader, "manager", second.host().address()).ok();
    await_managers(&leader, &["leader", "second", "third"]);
    await_address(&leader, "third", "ManagerStatus", format!("{third_public}:2377"));
}
