//! A node that leaves its swarm while its tasks start or stop.

use std::thread::sleep;
use std::time::Duration;

use serde_json::json;
use swarm_e2e::{IMAGE, await_running, can_run, request, send_json, single, swarm};
use swarm_testkit::{Daemon, Engine};

/// Creates a service whose tasks ignore SIGTERM for an hour. Each has an overlay network of its own, so that they
/// queue for the lock of the node's routers.
fn create(daemon: &Daemon, name: &str) {
    let network = json!({ "Name": name, "Driver": "overlay" });
    assert_eq!(send_json(daemon, "POST", "/networks/create", &network).0, 201);
    let grace = Duration::from_secs(3600).as_nanos();
    let container =
        json!({ "Image": IMAGE, "Command": ["sleep", "600"], "StopGracePeriod": grace });
    let spec = json!({ "Name": name, "TaskTemplate": { "ContainerSpec": container, "Networks": [{ "Target": name }] } });
    assert_eq!(send_json(daemon, "POST", "/services/create", &spec).0, 201);
}

#[test]
fn no_container_stays_behind() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    for round in 0..4 {
        daemon
            .docker_line(&format!("swarm init --advertise-addr {}", daemon.host().address()))
            .ok();
        create(daemon, "stopping");
        await_running(daemon, "stopping", 1);
        assert_eq!(request(daemon, "DELETE", "/services/stopping", b"").0, 200);
        for number in 0..5 {
            create(daemon, &format!("starting-{number}"));
            // The pauses spread the tasks over the steps of a start.
            sleep(Duration::from_millis(10 * round));
        }
        assert_eq!(request(daemon, "POST", "/swarm/leave?force=1", b"").0, 200);
        assert_eq!(daemon.docker_line("ps --all --format {{.Status}}").ok(), "", "round {round}");
    }
}

#[test]
fn a_container_on_an_overlay_network_does_not_hold_the_node_back() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let daemon = &cluster[0];
    daemon.docker_line("network create --driver overlay --attachable shared").ok();
    daemon.docker_line(&format!("run -d --name tool --network shared {IMAGE} sleep 600")).ok();
    daemon.docker_line("swarm leave --force").ok();
    assert!(!daemon.log().contains("some tasks are stuck"));
    assert_eq!(daemon.inspect("tool", "{{.State.Status}}"), "running");
}
