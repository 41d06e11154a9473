//! `--metrics-addr`: the metrics of a manager and its engine.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use swarm_testkit::{Cluster, Daemon, Engine, Lab, busybox_image_tar, wait_until};

use swarm_e2e::{IMAGE, PATIENCE, can_run};

const ADDRESS: &str = "127.0.0.1:9323";

/// Returns the answer to `GET /metrics` on a daemon's host.
fn scrape(daemon: &Daemon) -> String {
    daemon.host().in_network(|| {
        // The API's socket, for which the start of a daemon waits, opens before this address does.
        let connect = || TcpStream::connect(ADDRESS).ok();
        let mut stream = wait_until(PATIENCE, "the endpoint to listen", connect);
        stream
            .write_all(b"GET /metrics HTTP/1.1\r\nHost: engine\r\nConnection: close\r\n\r\n")
            .expect("asked");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("answered");
        answer
    })
}

/// Returns the value of a metric by its name and labels.
fn metric(answer: &str, name: &str) -> Option<f64> {
    let line = answer.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    line.parse().ok()
}

#[test]
fn metrics_have_dockers_names() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let daemon = Daemon::start(lab.host("node1"), &["--metrics-addr", ADDRESS]);
    let before = scrape(&daemon);
    assert!(before.starts_with("HTTP/1.1 200"), "{before}");
    for (name, expect) in [
        ("swarm_manager_leader", 0.0),
        ("swarm_node_manager", 0.0),
        ("swarm_manager_services_total", 0.0),
        ("engine_daemon_container_states_containers{state=\"running\"}", 0.0),
        ("swarm_raft_transaction_latency_seconds_count", 0.0),
    ] {
        assert_eq!(metric(&before, name), Some(expect), "{name} in {before}");
    }
    assert!(!before.contains("swarm_node_info{"), "{before}");
    let version = concat!("version=\"", env!("CARGO_PKG_VERSION"), "\"");
    assert!(before.contains(version), "{before}");

    let archive = lab.directory().join("image.tar");
    std::fs::write(&archive, busybox_image_tar(IMAGE)).expect("written");
    daemon.docker(&["load", "--input", archive.to_str().expect("a plain path")]).ok();
    let address = daemon.host().address().to_string();
    daemon.docker(&["swarm", "init", "--advertise-addr", &address]).ok();
    let service = ["service", "create", "--detach", "--name", "web", "--replicas", "2"];
    daemon.docker(&[&service[..], &[IMAGE, "sleep", "1000"]].concat()).ok();
    // The delay is counted shortly after the task's state has changed.
    let counters = [
        "swarm_manager_tasks_total{state=\"running\"}",
        "swarm_dispatcher_scheduling_delay_seconds_count",
    ];
    let answer = wait_until(PATIENCE, "two running tasks", || {
        let is_updated =
            |answer: &String| counters.iter().all(|name| metric(answer, name) == Some(2.0));
        Some(scrape(&daemon)).filter(is_updated)
    });
    for (name, expect) in [
        ("swarm_manager_leader", 1.0),
        ("swarm_node_manager", 1.0),
        ("swarm_manager_services_total", 1.0),
        ("swarm_manager_nodes{state=\"ready\"}", 1.0),
        ("swarm_manager_nodes_total{state=\"ready\"}", 1.0),
        ("swarm_manager_nodes{state=\"down\"}", 0.0),
        ("swarm_manager_tasks_total{state=\"failed\"}", 0.0),
        ("engine_daemon_container_states_containers{state=\"running\"}", 2.0),
    ] {
        assert_eq!(metric(&answer, name), Some(expect), "{name} in {answer}");
    }
    let node = daemon.docker(&["info", "--format", "{{.Swarm.NodeID}}"]).ok();
    assert!(answer.contains(&format!("node_id=\"{node}\"")), "{answer}");
    let commits = metric(&answer, "swarm_raft_transaction_latency_seconds_count");
    assert!(commits > Some(3.0), "{commits:?}");
    assert!(metric(&answer, "process_resident_memory_bytes") > Some(1e6), "{answer}");
}

#[test]
fn an_address_in_use_is_reported() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let host = cluster[0].host();
    let mut second = host.command(swarm_testkit::swarm_binary());
    let directory = host.directory().join("second");
    second.arg("daemon").arg("--data-root").arg(directory.join("data"));
    second
        .arg("--exec-root")
        .arg(directory.join("exec"))
        .arg("--pidfile")
        .arg(directory.join("pid"));
    second.arg("--host").arg(format!("unix://{}", directory.join("sock").display()));
    // The first daemon is a manager, and listens at this port.
    second.args(["--bridge", "none", "--metrics-addr", "0.0.0.0:2377"]);
    let error = swarm_testkit::Output::of(&mut second).refused();
    assert!(error.contains("0.0.0.0:2377 (--metrics-addr)"), "{error}");
}
