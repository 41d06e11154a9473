//! Tasks that move because their service asks for it: to a node that is back, and away from a drained node.
#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::time::{Duration, Instant};

use swarm_testkit::{Cluster, Daemon, Engine, wait_until};

use swarm_e2e::{
    IMAGE, PATIENCE, await_nodes_as, await_output, await_running, await_spread, can_run,
    create_replicas, spread, swarm,
};

/// Returns the number of the service's running tasks, as `docker service ls` shows it.
fn running(daemon: &Daemon, name: &str) -> usize {
    let filter = format!("name={name}");
    let list = ["service", "ls", "--filter", &filter, "--format", "{{.Replicas}}"];
    let replicas = daemon.docker(&list).ok();
    let count = replicas.split('/').next().and_then(|count| count.trim().parse().ok());
    count.unwrap_or_else(|| panic!("{replicas:?} is not a number of replicas"))
}

/// Waits until the nodes run these numbers of tasks, in any order. Fails if fewer than `least` tasks run in total at
/// any time. Returns how long it took.
fn watch(daemon: &Daemon, name: &str, least: usize, wanted: &[usize]) -> Duration {
    let start = Instant::now();
    wait_until(PATIENCE, &format!("{name} to be spread as {wanted:?}"), || {
        let running = running(daemon, name);
        assert!(running >= least, "{running} of {least} run");
        let mut counts: Vec<usize> = spread(daemon, name).into_values().collect();
        counts.sort_unstable();
        (counts == wanted).then_some(())
    });
    start.elapsed()
}

/// Returns the status messages of a service's running tasks on a node.
fn messages(daemon: &Daemon, name: &str, node: &str) -> Vec<String> {
    let filter = format!("node={node}");
    let list = ["service", "ps", name, "--quiet", "--no-trunc", "--filter", &filter];
    let running = ["--filter", "desired-state=running"];
    let tasks = daemon.docker(&[&list[..], &running].concat()).ok();
    let inspect = |id: &str| {
        let inspect = ["inspect", "--type", "task", "--format", "{{.Status.Message}}", id];
        daemon.docker(&inspect).ok().trim().to_owned()
    };
    tasks.lines().map(inspect).collect()
}

fn three_nodes() -> Cluster {
    let cluster = swarm(3);
    let ready = ["node1: Ready", "node2: Ready", "node3: Ready"];
    await_nodes_as(&cluster[0], &ready, |line| {
        line.split(' ').take(2).collect::<Vec<_>>().join(" ")
    });
    cluster
}

#[test]
fn a_service_is_rebalanced_when_a_node_is_back() {
    if !can_run() {
        return;
    }
    let cluster = three_nodes();
    let labels = ["--label", "swarm.rebalance=true", "--label", "swarm.rebalance.cooldown=2s"];
    create_replicas(&cluster[0], "web", 6, &labels);
    create_replicas(&cluster[0], "still", 6, &[]);
    for name in ["web", "still"] {
        await_spread(&cluster[0], name, &[("node1", 2), ("node2", 2), ("node3", 2)]);
    }
    cluster[2].host().cut_off();
    for name in ["web", "still"] {
        await_spread(&cluster[0], name, &[("node1", 3), ("node2", 3)]);
    }
    cluster[2].host().reconnect();
    let node3 = ["node", "inspect", "node3", "--format", "{{.Status.State}}"];
    await_output(&cluster[0], &node3, |state| state.trim() == "ready");
    let took = watch(&cluster[0], "web", 6, &[2, 2, 2]);
    println!("even {took:?} after the node was back, of which 2 s cool-down");
    assert_eq!(
        spread(&cluster[0], "still").get("node3"),
        None,
        "a service without the label must not be moved"
    );
    let mut found = messages(&cluster[0], "web", "node3");
    found.sort();
    let moved =
        |node: usize| format!("started; moved from node node{node} to rebalance the service");
    assert_eq!(found, [moved(1), moved(2)]);
    await_running(&cluster[0], "web", 6);
}

#[test]
fn tasks_leave_a_drained_node_without_downtime() {
    if !can_run() {
        return;
    }
    let cluster = three_nodes();
    let start_first = ["--label", "swarm.drain=start-first"];
    create_replicas(
        &cluster[0],
        "web",
        9,
        &[&start_first[..], &["--update-parallelism", "2"]].concat(),
    );
    let there = ["--constraint", "node.hostname==node3"];
    create_replicas(&cluster[0], "bound", 1, &[&start_first[..], &there].concat());
    await_spread(&cluster[0], "web", &[("node1", 3), ("node2", 3), ("node3", 3)]);
    await_spread(&cluster[0], "bound", &[("node3", 1)]);

    cluster[0].docker(&["node", "update", "--availability", "drain", "node3"]).ok();
    let took = watch(&cluster[0], "web", 9, &[4, 5]);
    println!("drained {took:?}");
    assert_eq!(spread(&cluster[0], "web").get("node3"), None);
    assert!(
        messages(&cluster[0], "web", "node1")
            .iter()
            .any(|message| { message == "started; moved from node node3, which is drained" })
    );
    // A task that fits on no other node stays, and reports why.
    let columns = "{{.Node}} {{.DesiredState}} {{.CurrentState}} {{.Error}}";
    let tasks = ["service", "ps", "bound", "--no-trunc", "--format", columns];
    let lines = await_output(&cluster[0], &tasks, |text| text.contains("no suitable node"));
    assert!(lines.contains("scheduling constraints not satisfied on 2 nodes"), "{lines}");
    assert_eq!(spread(&cluster[0], "bound").get("node3"), Some(&1), "{lines}");
    cluster[0].docker(&["node", "update", "--availability", "active", "node3"]).ok();
    await_output(&cluster[0], &tasks, |text| text.lines().count() == 1);
    assert_eq!(spread(&cluster[0], "bound").get("node3"), Some(&1));
}

#[test]
#[ignore = "long: the orchestrator's tests cover the same decisions"]
fn a_drain_avoids_a_node_where_tasks_fail() {
    if !can_run() {
        return;
    }
    let cluster = three_nodes();
    // The third node is busier, so the first one is tried before it.
    create_replicas(&cluster[0], "busy", 2, &["--constraint", "node.hostname==node3"]);
    await_spread(&cluster[0], "busy", &[("node3", 2)]);
    let there = "node.hostname==node2";
    let create = ["service", "create", "--detach", "--name", "p", "--constraint", there];
    let flags = ["--label", "swarm.drain=start-first", "--update-monitor", "1s"];
    let script = "[ $N != node1 ] || exit 7; sleep 100000";
    let run = ["--env", "N={{.Node.Hostname}}", IMAGE, "sh", "-c", script];
    // A process that ignores SIGTERM would take ten seconds to stop.
    let grace = ["--stop-grace-period", "1s"];
    cluster[0].docker(&[&create[..], &flags, &grace, &run].concat()).ok();
    await_spread(&cluster[0], "p", &[("node2", 1)]);
    cluster[0].docker(&["service", "update", "--detach", "--constraint-rm", there, "p"]).ok();
    cluster[0].docker(&["node", "update", "--availability", "drain", "node2"]).ok();
    await_spread(&cluster[0], "p", &[("node3", 1)]);
    let tasks = ["service", "ps", "p", "--format", "{{.Node}} {{.CurrentState}}"];
    let tried = cluster[0].docker(&tasks).ok();
    assert_eq!(tried.lines().filter(|line| line.starts_with("node1 Failed")).count(), 1, "{tried}");
}

#[test]
fn tasks_stay_if_their_replacement_is_unhealthy() {
    if !can_run() {
        return;
    }
    let cluster = three_nodes();
    let labels = ["--label", "swarm.rebalance=true", "--label", "swarm.rebalance.cooldown=0s"];
    let health = [
        ["--env", "NODE={{.Node.Hostname}}"],
        ["--health-cmd", "test $NODE != node3"],
        ["--health-interval", "500ms"],
        ["--health-retries", "1"],
    ];
    let pause = ["node", "update", "--availability", "pause", "node3"];
    cluster[0].docker(&pause).ok();
    create_replicas(&cluster[0], "web", 4, &[&labels[..], health.as_flattened()].concat());
    await_spread(&cluster[0], "web", &[("node1", 2), ("node2", 2)]);
    cluster[0].docker(&["node", "update", "--availability", "active", "node3"]).ok();
    let columns = "{{.Node}} {{.CurrentState}} {{.Error}}";
    let tasks = ["service", "ps", "web", "--no-trunc", "--format", columns];
    await_output(&cluster[0], &tasks, |text| {
        assert!(running(&cluster[0], "web") >= 4, "{text}");
        text.lines().any(|line| line.starts_with("node3 Failed") && line.contains("unhealthy"))
    });
    assert_eq!(spread(&cluster[0], "web").into_values().collect::<Vec<_>>(), [2, 2]);
    // A failed move is not retried at once.
    let tried = cluster[0].docker(&tasks).ok();
    assert_eq!(tried.lines().filter(|line| line.starts_with("node3")).count(), 1, "{tried}");
}

#[test]
#[ignore = "long: the orchestrator's tests cover the same decisions"]
fn tasks_stay_if_their_replacement_exits_early() {
    if !can_run() {
        return;
    }
    let cluster = three_nodes();
    let pause = ["node", "update", "--availability", "pause", "node3"];
    cluster[0].docker(&pause).ok();
    let create = ["service", "create", "--detach", "--name", "web", "--replicas", "4"];
    let labels = ["--label", "swarm.rebalance=true", "--label", "swarm.rebalance.cooldown=0s"];
    let script =
        "trap 'exit 0' TERM; [ $NODE != node3 ] || { sleep 2; exit 1; }; sleep 1000 & wait";
    let run = ["--env", "NODE={{.Node.Hostname}}", IMAGE, "sh", "-c", script];
    cluster[0].docker(&[&create[..], &labels, &run].concat()).ok();
    await_spread(&cluster[0], "web", &[("node1", 2), ("node2", 2)]);
    cluster[0].docker(&["node", "update", "--availability", "active", "node3"]).ok();
    let columns = "{{.Node}} {{.CurrentState}}";
    let tasks = ["service", "ps", "web", "--no-trunc", "--format", columns];
    await_output(&cluster[0], &tasks, |text| {
        let elsewhere = text.lines().filter(|line| !line.starts_with("node3"));
        let up = elsewhere.filter(|line| line.contains(" Running ")).count();
        assert_eq!(up, 4, "{text}");
        text.lines().filter(|line| line.starts_with("node3 Failed")).count() == 2
    });
    assert_eq!(spread(&cluster[0], "web").into_values().collect::<Vec<_>>(), [2, 2]);
}

#[test]
fn invalid_labels_are_refused() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    for (flags, expect) in [
        (
            &["--label", "swarm.rebalance=yes"][..],
            "label swarm.rebalance=\"yes\": expected \"true\" or \"false\"",
        ),
        (
            &["--label", "swarm.drain=start-first", "--mode", "global"],
            "label swarm.drain=\"start-first\": only tasks of replicated services can be moved between nodes",
        ),
        (
            &["--label", "swarm.hold.time=5s"],
            "label swarm.hold.time=\"5s\": there is no such label; valid labels are: swarm.hold, swarm.return",
        ),
    ] {
        let create = ["service", "create", "--detach", "--name", "web"];
        let output = cluster[0].docker(&[&create[..], flags, &[IMAGE, "true"]].concat());
        assert!(!output.success() && output.stderr.contains(expect), "{}", output.stderr);
    }
    assert_eq!(cluster[0].docker(&["service", "ls", "--quiet"]).ok().trim(), "");
}
