//! A node that leaves its swarm while its tasks start or stop.

use std::thread::sleep;
use std::time::Duration;

use serde_json::json;
use swarm_e2e::{IMAGE, await_running, can_run, request, send_json, single};
use swarm_testkit::{Daemon, Engine};

/// Creates a service whose tasks ignore SIGTERM for an hour.
fn create(daemon: &Daemon, name: &str) {
    let grace = Duration::from_secs(3600).as_nanos();
    let container =
        json!({ "Image": IMAGE, "Command": ["sleep", "600"], "StopGracePeriod": grace });
    let spec = json!({ "Name": name, "TaskTemplate": { "ContainerSpec": container } });
    assert_eq!(send_json(daemon, "POST", "/services/create", &spec).0, 201);
}

#[test]
fn no_container_stays_behind() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    for round in 0..8 {
        daemon
            .docker_line(&format!("swarm init --advertise-addr {}", daemon.host().address()))
            .ok();
        create(daemon, "stopping");
        await_running(daemon, "stopping", 1);
        assert_eq!(request(daemon, "DELETE", "/services/stopping", b"").0, 200);
        for number in 0..8 {
            create(daemon, &format!("starting-{number}"));
            // The pauses spread the tasks over the steps of a start.
            sleep(Duration::from_millis(4 * round));
        }
        assert_eq!(request(daemon, "POST", "/swarm/leave?force=1", b"").0, 200);
        assert_eq!(daemon.docker_line("ps --all --format {{.Status}}").ok(), "", "round {round}");
    }
}
