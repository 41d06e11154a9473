//! Services that fail repeatedly: the delay before each restart grows, tasks report it, and few old tasks remain.

use std::time::{Duration, Instant};

use swarm_testkit::{Cluster, Engine, busybox_image_tar, wait_until};

use crate::operations::managers::leader;
use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_running, can_run, create_script_service, spread, swarm,
};

/// Lists the state and error of the tasks that wait for a restart.
fn reasons(service: &str) -> [&str; 8] {
    let format = "{{.CurrentState}}|{{.Error}}";
    ["service", "ps", "--no-trunc", "--filter", "desired-state=ready", "--format", format, service]
}

#[test]
#[ignore = "long: the orchestrator's tests cover the same decisions"]
fn restart_delays_grow_and_survive_a_change_of_leader() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    cluster.load(&busybox_image_tar(IMAGE));
    let backoff = ["--label", "swarm.restart.backoff=1m", "--restart-delay", "1s"];
    let refused = cluster[0].docker(&[
        "service",
        "create",
        "--detach",
        "--label",
        "swarm.restart.backoff=4s",
        IMAGE,
    ]);
    let problem = "label swarm.restart.backoff=\"4s\": the longest delay must not be shorter";
    assert!(refused.stderr.contains(problem), "{}", refused.stderr);
    create_script_service(&cluster[0], "loops", &backoff, "exit 3").ok();
    create_script_service(&cluster[0], "plain", &["--restart-delay", "20s"], "exit 4").ok();
    await_output(&cluster[0], &reasons("plain"), |output| {
        output.starts_with("Ready")
            && output.contains("|\"restarts at ")
            && output.ends_with(" UTC: task: non-zero exit (4)\"")
    });
    await_output(&cluster[0], &reasons("loops"), |output| {
        output.contains(" after 3 failures in a row: task: non-zero exit (3)")
    });
    let lost = leader(&cluster, 0);
    cluster[lost].kill();
    let survivor = (lost + 1) % 3;
    // The next delays are at least 4 s and 8 s; they don't start from the beginning.
    await_output(&cluster[survivor], &reasons("loops"), |output| {
        output.contains(" after 4 failures in a row: ")
    });
    let fourth = Instant::now();
    await_output(&cluster[survivor], &reasons("loops"), |output| {
        output.contains(" after 5 failures in a row: ")
    });
    let waited = fourth.elapsed();
    assert!(
        waited > Duration::from_secs(5),
        "only {waited:?} between the fourth failure and the fifth"
    );
    cluster[lost].restart();
}

#[test]
fn an_update_does_not_wait_for_earlier_restart_delays() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let backoff = ["--label", "swarm.restart.backoff=5m", "--restart-delay", "2m"];
    let gate = cluster.lab().directory().join("gate");
    std::fs::create_dir(&gate).expect("create a directory");
    let mount = format!("type=bind,source={},target=/gate", gate.display());
    let flags = [&backoff[..], &["--replicas", "4", "--mount", &mount]].concat();
    let script = "until [ -e /gate/open ]; do sleep 0.1; done; exit 3";
    create_script_service(&cluster[0], "web", &flags, script).ok();
    await_running(&cluster[0], "web", 4);
    let update = ["service", "update", "--detach", "--update-monitor", "1s"];
    cluster[0].docker(&[&update[..], &["--args", "sleep 1000", "web"]].concat()).ok();
    let state = ["service", "inspect", "--format", "{{.UpdateStatus.State}}", "web"];
    await_output(&cluster[0], &state, |state| state.trim() == "updating");
    // The old tasks fail while the update waits for the first of them to stop.
    std::fs::write(gate.join("open"), "").expect("open the gate");
    await_output(&cluster[0], &state, |state| state.trim() == "completed");
    assert_eq!(spread(&cluster[0], "web").get("node1"), Some(&4));
}

#[test]
#[ignore = "long: the orchestrator's tests cover the same decisions"]
fn a_restart_loop_without_delay_leaves_few_containers() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    let refused =
        manager.docker(&["node", "update", "--label-add", "swarm.task-history-limit=few", "node1"]);
    let problem = "label swarm.task-history-limit=\"few\": expected a number of 1 or more";
    assert!(refused.stderr.contains(problem), "{}", refused.stderr);
    let flags = ["--restart-delay", "0s", "--replicas", "2"];
    let loops = ["loop1", "loop2", "loop3"];
    for name in &loops {
        create_script_service(manager, name, &flags, "exit 1").ok();
    }
    let containers = || manager.docker(&["ps", "--all", "--quiet"]).ok().lines().count();
    let newest = || manager.docker(&["service", "ps", "--quiet", "loop3"]).ok();
    // Each slot keeps its five finished tasks, plus those that are being created or removed.
    wait_until(PATIENCE, "the services to have a task history", || {
        (containers() >= 25).then_some(())
    });
    let first = newest();
    wait_until(PATIENCE, "all tasks to be replaced", || {
        let count = containers();
        assert!(count <= 6 * 8, "{count} containers");
        first.lines().all(|task| !newest().contains(task)).then_some(())
    });
    manager.docker(&["node", "update", "--label-add", "swarm.task-history-limit=8", "node1"]).ok();
    wait_until(PATIENCE, "the node to have few finished tasks", || {
        let count = containers();
        (count <= 8 + 12).then_some(())
    });
    let tasks: usize = loops
        .iter()
        .map(|name| manager.docker(&["service", "ps", "--quiet", name]).ok().lines().count())
        .sum();
    assert!(tasks <= 8 + 12, "{tasks} tasks");
}
