//! One swarm that becomes two: a manager continues alone, by force or from a backup, while a majority of the others
//! still runs.

use std::collections::BTreeMap;
use std::fs;

use swarm_testkit::{Cluster, Daemon, Engine, busybox_image_tar, wait_until};

use crate::operations::recovery::{create_sleepers, force, swarm};
use swarm_e2e::{
    IMAGE, PATIENCE, allow_slow_restarts, await_output, await_running, can_run, nodes, processes,
    services,
};

/// Waits until `docker info` on each of these daemons reports the conflict.
#[track_caller]
fn await_conflict(daemons: &[Daemon], expected: &str) {
    for daemon in daemons {
        let info = ["info", "--format", "{{range .Warnings}}{{.}}{{end}}"];
        await_output(daemon, &info, |output| {
            output.contains("There are two swarms with this ID") && output.contains(expected)
        });
    }
}

/// Disconnects the first node's cable, or reconnects it. The machine keeps its address.
fn set_cable(cluster: &Cluster, is_connected: bool) {
    let addresses: Vec<_> = cluster.daemons().iter().map(|d| d.host().address()).collect();
    let (first, others) = addresses.split_first().expect("a node");
    for (number, daemon) in cluster.daemons().iter().enumerate() {
        let blocked = if number == 0 { others } else { std::slice::from_ref(first) };
        daemon.host().deafen(if is_connected { &[] } else { blocked });
    }
}

/// Returns the container processes of each daemon.
fn all_processes(daemons: &[Daemon]) -> Vec<BTreeMap<String, String>> {
    daemons.iter().map(processes).collect()
}

#[test]
#[ignore = "long: a rare case of recovery, with two swarms"]
fn an_old_backup_does_not_replace_a_running_majority() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 1);
    cluster.load(&busybox_image_tar(IMAGE));
    let file = cluster.lab().directory().join("old.backup").to_str().expect("plain").to_owned();
    swarm(&cluster[0], &["backup", &file]).expect("a backup");
    // The first manager loses its disk.
    cluster[0].kill_machine();
    fs::remove_dir_all(cluster[0].data_root().join("swarm")).expect("removed");
    wait_until(PATIENCE, "a leader", || {
        cluster[1].docker(&["service", "ls"]).success().then_some(())
    });
    create_sleepers(&cluster[1], "newer", 6);
    await_running(&cluster[1], "newer", 6);
    let before = all_processes(&cluster.daemons()[1..]);
    cluster[0].restart();

    let restore = ["restore", "--advertise-addr", "10.77.0.1", &file];
    let output = swarm(&cluster[0], &restore).expect_err("the others still run");
    for part in [
        "2 of the 3 managers that it names answer (10.77.0.2:2377, 10.77.0.3:2377)",
        "docker swarm join-token manager",
        "--force",
    ] {
        assert!(output.contains(part), "{output}");
    }
    let state = ["info", "--format", "{{.Swarm.LocalNodeState}}"];
    assert_eq!(cluster[0].docker(&state).ok(), "inactive");

    // The user overrides the check.
    swarm(&cluster[0], &[&restore[..], &["--force"]].concat()).expect("restored");
    await_conflict(&cluster.daemons()[..1], "led by node");
    await_conflict(&cluster.daemons()[1..3], "node1 (10.77.0.1:2377) goes on");
    assert!(services(&cluster[0]).is_empty());
    for daemon in &cluster.daemons()[1..3] {
        assert_eq!(services(daemon), ["newer"]);
    }
    await_running(&cluster[1], "newer", 6);
    assert_eq!(all_processes(&cluster.daemons()[1..]), before, "containers must keep running");

    // Resolve the conflict.
    cluster[0].docker(&["swarm", "leave", "--force"]).ok();
    for gone in [&["node", "demote", "node1"][..], &["node", "rm", "--force", "node1"]] {
        wait_until(PATIENCE, "the old node to be removed", || {
            cluster[1].docker(gone).success().then_some(())
        });
    }
    let token = cluster[1].docker(&["swarm", "join-token", "--quiet", "manager"]).ok();
    cluster[0].docker(&["swarm", "join", "--token", &token, "10.77.0.2:2377"]).ok();
    wait_until(PATIENCE, "three managers", || {
        (nodes(&cluster[0]).concat().matches("Reachable").count() == 2).then_some(())
    });
    assert_eq!(services(&cluster[0]), ["newer"]);
}

#[test]
#[ignore = "long: a rare case of recovery, with two swarms"]
fn a_forced_manager_that_was_cut_off_does_not_affect_the_others() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 1);
    cluster.load(&busybox_image_tar(IMAGE));
    create_sleepers(&cluster[0], "web", 4);
    await_running(&cluster[0], "web", 4);
    set_cable(&cluster, false);
    wait_until(PATIENCE, "a leader", || {
        cluster[1].docker(&["service", "ls"]).success().then_some(())
    });
    create_sleepers(&cluster[1], "newer", 6);
    await_running(&cluster[1], "newer", 6);
    await_running(&cluster[1], "web", 4);
    force(&cluster[0], &[]);
    create_sleepers(&cluster[0], "theirs", 2);
    // The first manager considers the others lost, and restarts all their tasks on itself.
    wait_until(PATIENCE, "the first to run everything itself", || {
        (processes(&cluster[0]).len() == 6).then_some(())
    });
    let before = all_processes(cluster.daemons());

    set_cable(&cluster, true);
    await_conflict(&cluster.daemons()[..1], "led by node");
    await_conflict(&cluster.daemons()[1..3], "node1 (10.77.0.1:2377) goes on");
    let check = |cluster: &Cluster| {
        assert_eq!(services(&cluster[0]), ["theirs", "web"]);
        for daemon in &cluster.daemons()[1..3] {
            assert_eq!(services(daemon), ["newer", "web"]);
        }
    };
    check(&cluster);

    // The worker looks for a manager, and stays with its own swarm whichever manager it finds first.
    allow_slow_restarts(&cluster[1]);
    for restarts in 1..=3 {
        cluster[3].kill();
        cluster[3].restart();
        wait_until(PATIENCE, "its session", || {
            let log = cluster[3].log();
            (log.matches("session with a manager began").count() > restarts).then_some(())
        });
    }
    await_running(&cluster[1], "newer", 6);
    assert_eq!(processes(&cluster[3]), before[3], "the worker's containers must keep running");
    // Restart both other managers at the same time.
    cluster[1].kill();
    cluster[2].kill();
    cluster[1].restart();
    cluster[2].restart();
    wait_until(PATIENCE, "a leader", || {
        cluster[1].docker(&["service", "ls"]).success().then_some(())
    });
    check(&cluster);
    let after = all_processes(cluster.daemons());
    assert_eq!(after[..3], before[..3], "the managers' containers must keep running");
}
