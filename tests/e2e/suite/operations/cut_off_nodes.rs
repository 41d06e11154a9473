//! Nodes that are cut off: services that do not replace their tasks, and services that take them back.

use std::time::{Duration, Instant};

use swarm_testkit::{Cluster, Engine, wait_until};

use swarm_e2e::{
    IMAGE, PATIENCE, await_nodes, await_running, can_run, create_service, nodes, swarm,
};

/// Starts a service with four sleeping tasks on three nodes, and waits for them.
fn start_four_sleepers(cluster: &Cluster, name: &str, labels: &[&str]) {
    let mut flags = vec!["--replicas", "4"];
    flags.extend(labels.iter().flat_map(|label| ["--label", *label]));
    create_service(&cluster[0], name, &flags, &["sleep", "3600"]).ok();
    await_running(&cluster[0], name, 4);
}

/// Returns the tasks that should run.
fn tasks(engine: &impl Engine, name: &str) -> Vec<String> {
    let filter = ["service", "ps", "--quiet", "--no-trunc", "--filter", "desired-state=running"];
    let listed = engine.docker(&[&filter[..], &[name]].concat()).ok();
    let mut tasks: Vec<String> = listed.lines().map(str::to_owned).collect();
    tasks.sort();
    tasks
}

/// Returns a node's containers with their start times.
fn containers(engine: &impl Engine) -> Vec<String> {
    let ids = engine.docker(&["ps", "--quiet", "--no-trunc"]).ok();
    let ids: Vec<&str> = ids.lines().collect();
    let format = ["inspect", "--format", "{{.Id}} {{.State.StartedAt}}"];
    let listed = engine.docker(&[&format[..], &ids].concat()).ok();
    let mut containers: Vec<String> = listed.lines().map(str::to_owned).collect();
    containers.sort();
    containers
}

const ALL: [&str; 3] = ["node1: Ready Leader", "node2: Ready", "node3: Ready"];
const CUT: [&str; 3] = ["node1: Ready Leader", "node2: Ready", "node3: Down"];

#[test]
fn no_task_is_restarted_through_a_partition() {
    if !can_run() {
        return;
    }
    let cluster = swarm(3);
    start_four_sleepers(&cluster, "held", &["swarm.hold=1h"]);
    start_four_sleepers(&cluster, "short", &["swarm.hold=3s"]);
    start_four_sleepers(&cluster, "plain", &[]);
    let held = tasks(&cluster[0], "held");
    let short = tasks(&cluster[0], "short");
    let on_third = containers(&cluster[2]);
    cluster[2].host().cut_off();
    let mut last_up = Instant::now();
    wait_until(2 * PATIENCE, "the loss of the node", || {
        let asked = Instant::now();
        let is_down = nodes(&cluster[0]) == CUT;
        if !is_down {
            last_up = asked;
        }
        is_down.then_some(())
    });
    // Without a hold, tasks are replaced at once; with a short one, soon; with a long one, not at all.
    await_running(&cluster[0], "plain", 4);
    wait_until(PATIENCE, "the short hold to end", || {
        (tasks(&cluster[0], "short") != short).then_some(())
    });
    assert!(last_up.elapsed() > Duration::from_secs(2), "{:?}", last_up.elapsed());
    assert_eq!(tasks(&cluster[0], "held"), held);
    // Scaling still works in the meantime.
    cluster[0].docker(&["service", "scale", "--detach", "held=5"]).ok();
    wait_until(PATIENCE, "another task", || (tasks(&cluster[0], "held").len() == 5).then_some(()));
    cluster[2].host().reconnect();
    await_nodes(&cluster[0], &ALL);
    await_running(&cluster[0], "held", 5);
    let after = tasks(&cluster[0], "held");
    assert!(held.iter().all(|id| after.contains(id)), "{held:?} {after:?}");
    // The other services' old tasks stop. No container of the held service was restarted.
    let kept = wait_until(PATIENCE, "the replaced tasks to stop", || {
        let now = containers(&cluster[2]);
        (now.len() < on_third.len()).then_some(now)
    });
    assert!(kept.iter().filter(|it| on_third.contains(it)).count() >= 1, "{kept:?}");
    // The tasks of a drained node are replaced despite the hold.
    cluster[2].host().cut_off();
    await_nodes(&cluster[0], &CUT);
    cluster[0].docker(&["node", "update", "--availability", "drain", "node3"]).ok();
    await_running(&cluster[0], "held", 5);
}

#[test]
#[ignore = "long: the orchestrator's tests cover the same decisions"]
fn original_tasks_come_back_if_preferred() {
    if !can_run() {
        return;
    }
    let cluster = swarm(3);
    start_four_sleepers(&cluster, "home", &["swarm.return=original"]);
    start_four_sleepers(&cluster, "docker", &[]);
    let home = tasks(&cluster[0], "home");
    let docker = tasks(&cluster[0], "docker");
    cluster[2].host().cut_off();
    await_nodes(&cluster[0], &CUT);
    await_running(&cluster[0], "home", 4);
    await_running(&cluster[0], "docker", 4);
    assert_ne!(tasks(&cluster[0], "home"), home);
    cluster[2].host().reconnect();
    await_nodes(&cluster[0], &ALL);
    wait_until(PATIENCE, "only the original tasks to remain", || {
        (tasks(&cluster[0], "home") == home).then_some(())
    });
    await_running(&cluster[0], "home", 4);
    assert_ne!(tasks(&cluster[0], "docker"), docker);
}

#[test]
fn invalid_hold_labels_are_refused() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    for (label, expect) in [
        ("swarm.hold=forever", "expected a duration from 0s to 24h"),
        ("swarm.return=sometimes", "expected newest or original"),
    ] {
        let create = ["service", "create", "--detach", "--label", label, IMAGE, "true"];
        let refused = cluster[0].docker(&create).refused();
        assert!(refused.contains(expect), "{refused}");
    }
}
