//! Which manager a worker connects to, and which machine the managers accept as that worker.

use std::process::Command;

use swarm_testkit::{Cluster, Daemon, Engine, busybox_image_tar, wait_until};

use swarm_e2e::{
    IMAGE, PATIENCE, allow_slow_restarts, await_nodes_as, await_running, can_run, create_service,
    nodes, processes, swarm,
};

/// Returns the index of the manager that this node's newest session is with.
fn managed_by(cluster: &Cluster, worker: usize) -> usize {
    let log = cluster[worker].log();
    let began = log.lines().rfind(|line| line.contains("session with a manager began"));
    let began = began.expect("a session");
    let is_named =
        |daemon: &Daemon| began.contains(&format!("\"{}:2377\"", daemon.host().address()));
    cluster.daemons().iter().position(is_named).expect("a manager's address")
}

/// Runs a task on this node only.
fn run_on(manager: &Daemon, node: &str, name: &str) {
    let constraint = format!("node.hostname=={node}");
    create_service(manager, name, &["--constraint", &constraint], &["sleep", "1000"]).ok();
    await_running(manager, name, 1);
}

#[test]
#[ignore = "long: two outages in a row"]
fn after_an_outage_a_worker_still_leaves_a_failed_manager_quickly() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 1);
    cluster.load(&busybox_image_tar(IMAGE));
    run_on(&cluster[0], "node4", "before");
    let running = processes(&cluster[3]);
    let state = |line: &str| line.split(' ').take(2).collect::<Vec<_>>().join(" ");
    let managers = ["node1: Ready", "node2: Ready", "node3: Ready"];

    // Long enough for the connection to each manager to fail several times.
    cluster[3].host().cut_off();
    let tries = || cluster[3].log().matches("no manager takes this node yet").count();
    await_nodes_as(&cluster[0], &[&managers[..], &["node4: Down"]].concat(), state);
    wait_until(PATIENCE, "a failed attempt of the worker", || (tries() > 0).then_some(()));
    cluster[3].host().reconnect();
    await_nodes_as(&cluster[0], &[&managers[..], &["node4: Ready"]].concat(), state);
    run_on(&cluster[0], "node4", "between");

    let lost = managed_by(&cluster, 3);
    cluster[lost].host().cut_off();
    cluster[lost].kill_machine();
    let other = &cluster[(lost + 1) % 3];
    wait_until(PATIENCE, "a leader", || (nodes(other).len() == 4).then_some(()));
    run_on(other, "node4", "after");
    let id = cluster[3].docker(&["info", "--format", "{{.Swarm.NodeID}}"]).ok();
    let is_down = |line: &&str| line.contains(&id) && line.contains("to=Down");
    let downs = |daemon: &Daemon| daemon.log().lines().filter(is_down).count();
    assert_eq!(
        cluster.daemons().iter().map(downs).sum::<usize>(),
        1,
        "the node may be down only during the outage"
    );
    let still = processes(&cluster[3]);
    assert!(running.iter().all(|(id, pid)| still.get(id) == Some(pid)), "{running:?}, {still:?}");
}

#[test]
fn a_copy_of_a_worker_is_refused_and_stops_nothing() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(2);
    run_on(&cluster[0], "node2", "web");
    let running = processes(&cluster[1]);
    let host = cluster.lab().host("copy");
    let directory = host.directory().join("data");
    std::fs::create_dir_all(&directory).expect("a directory");
    let copied = Command::new("cp")
        .arg("-a")
        .arg(cluster[1].data_root().join("swarm"))
        .arg(&directory)
        .status()
        .expect("run cp");
    assert!(copied.success());
    let copy = Daemon::start(host, &[]);
    let error = |daemon: &Daemon| daemon.docker(&["info", "--format", "{{.Swarm.Error}}"]).ok();
    let refused = || {
        let expect = "is already connected from 10.77.0.2, and this machine is a copy of that one";
        wait_until(PATIENCE, "the copy to be refused", || {
            error(&copy).contains(expect).then_some(())
        });
    };
    refused();
    let log = cluster[0].log();
    assert!(log.contains("two machines have the certificate of one node"), "{log}");

    // The worker itself may restart. It gets its session back although the copy keeps trying to connect.
    allow_slow_restarts(&cluster[0]);
    cluster[1].kill();
    cluster[1].restart();
    let began = || cluster[1].log().matches("session with a manager began").count();
    wait_until(PATIENCE, "the worker's next session", || (began() == 2).then_some(()));
    refused();
    assert_eq!(error(&cluster[1]), "");
    assert_eq!(began(), 2);
    assert_eq!(processes(&cluster[1]), running, "containers must keep running");
}
