//! A daemon that ends in an orderly way, alone or with its machine.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_e2e::{
    IMAGE, allow_slow_restarts, await_nodes, await_output, await_running, await_spread, can_run,
    processes, single, swarm,
};
use swarm_testkit::{Cluster, Daemon, Engine};

use crate::operations::managers::leader;

/// Needs a second to close after SIGUSR1, and then exits successfully.
const SLOW_CLOSER: &str =
    "trap 'sleep 1; echo closed; exit 0' USR1; echo open; while :; do sleep 0.1; done";

/// Runs `docker` with the words of a line, the image, and a script for its shell.
fn start_script(daemon: &Daemon, line: &str, script: &str) {
    daemon.docker_line_with(line, &[IMAGE, "sh", "-c", script]).ok();
}

#[track_caller]
fn await_state(manager: &Daemon, node: usize, wanted: &str) {
    let name = format!("node{}", node + 1);
    let inspect = ["node", "inspect", "--format", "{{.Status.State}}", &name];
    await_output(manager, &inspect, |state| state.trim() == wanted);
}

fn await_open(daemon: &Daemon, container: &str) {
    await_output(daemon, &["logs", container], |log| log.contains("open"));
}

#[test]
fn a_shutdown_stops_containers_and_the_next_boot_applies_restart_policies() {
    if !can_run() {
        return;
    }
    let mut cluster = single();
    let daemon = &mut cluster[0];
    for policy in ["no", "always", "unless-stopped"] {
        let flags = format!("run --detach --name {policy} --restart {policy} --stop-signal USR1");
        start_script(daemon, &flags, SLOW_CLOSER);
        await_open(daemon, policy);
    }
    start_script(daemon, "run --detach --name deaf --stop-timeout 1", "exec sleep 1000");
    start_script(daemon, "run --detach --name paused --stop-signal USR1", SLOW_CLOSER);
    await_open(daemon, "paused");
    daemon.docker(&["pause", "paused"]).ok();
    start_script(daemon, "run --detach --name temporary --rm --stop-timeout 1", "exec sleep 1000");
    let before = processes(daemon);

    assert_eq!(daemon.shut_down(), 0);
    for pid in before.values() {
        assert!(!fs::exists(format!("/proc/{pid}")).expect("procfs"), "process {pid} still runs");
    }
    daemon.kill_machine();
    daemon.restart();

    let list = ["ps", "--all", "--format", "{{.Names}} {{.State}}"];
    let expected = "paused exited\ndeaf exited\nunless-stopped running\nalways running\nno exited";
    await_output(daemon, &list, |states| states.trim() == expected);
    assert_eq!(daemon.docker(&["wait", "no", "paused", "deaf"]).ok(), "0\n0\n137");
    assert!(daemon.docker(&["logs", "always"]).ok().starts_with("open\nclosed"));
}

#[test]
fn a_task_that_a_shutdown_has_stopped_is_not_complete() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1);
    let create = "service create --detach --no-resolve-image --name job --mode replicated-job \
                  --restart-delay 100ms --stop-signal USR1";
    start_script(&cluster[0], create, SLOW_CLOSER);
    await_output(&cluster[0], &["service", "logs", "job"], |log| log.contains("open"));

    assert_eq!(cluster[0].shut_down(), 0);
    cluster[0].kill_machine();
    cluster[0].restart();

    await_output(&cluster[0], &["ps", "--quiet"], |running| running.lines().count() == 1);
    let states = cluster[0].docker(&["service", "ps", "--format", "{{.CurrentState}}", "job"]).ok();
    assert!(!states.contains("Complete"), "{states}");
}

#[test]
fn reboots_and_power_cuts_use_no_restart_attempts() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1);
    let create = "service create --detach --no-resolve-image --name web --restart-max-attempts 1 --restart-delay 100ms --init";
    start_script(&cluster[0], create, "exec sleep 1000");
    await_running(&cluster[0], "web", 1);

    // If either kind used an attempt, its second time would be one too many.
    for is_orderly in [true, false, true, false] {
        if is_orderly {
            assert_eq!(cluster[0].shut_down(), 0);
        }
        cluster[0].kill_machine();
        cluster[0].restart();
        await_output(&cluster[0], &["ps", "--quiet"], |running| running.lines().count() == 1);
    }
}

#[test]
fn a_slow_container_delays_neither_the_tasks_nor_clients() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let worker = &cluster[1];
    start_script(worker, "run --detach --name slow --stop-timeout -1", "exec sleep 1000");
    let pid = Pid::from_raw(worker.pid().try_into().expect("a process ID"));
    kill(pid, Signal::SIGPWR).expect("signal the daemon");

    await_state(&cluster[0], 1, "down");
    let refusal = worker.docker(&["run", "--rm", IMAGE, "true"]).refused();
    assert!(refusal.contains("the machine is shutting down"), "{refusal}");
    assert_eq!(
        worker.docker(&["ps", "--all", "--format", "{{.Names}} {{.State}}"]).ok(),
        "slow running"
    );
}

#[test]
fn a_shim_outlives_sigterm() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    start_script(daemon, "run --detach --name app --stop-signal USR1", SLOW_CLOSER);
    await_open(daemon, "app");
    let pid = daemon.inspect("app", "{{.State.Pid}}");
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("its status");
    let shim = status.lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok());
    for signal in [Signal::SIGTERM, Signal::SIGHUP] {
        kill(Pid::from_raw(shim.expect("its parent")), signal).expect("signal the shim");
    }
    daemon.docker(&["stop", "app"]).ok();
    assert_eq!(daemon.docker(&["wait", "app"]).ok(), "0");
    assert_eq!(daemon.docker(&["logs", "app"]).ok(), "open\nclosed");
}

/// The leader restarts, so its successor must learn of the announcement from the store.
#[test]
fn an_announced_restart_keeps_the_tasks_and_takes_no_new_ones() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 1);
    cluster.daemons().iter().for_each(swarm_e2e::load_image);
    let create = "service create --detach --no-resolve-image --replicas 4 --name";
    start_script(&cluster[0], &format!("{create} old"), "exec sleep 1000");
    await_spread(&cluster[0], "old", &[("node1", 1), ("node2", 1), ("node3", 1), ("node4", 1)]);
    // A node is now down after 9 s, or 45 s after an announcement, which is enough on a busy machine.
    cluster[0].docker(&["swarm", "update", "--dispatcher-heartbeat", "15s"]).ok();
    let away = leader(&cluster, 0);
    let staying = (away + 1) % 3;
    let before = processes(&cluster[away]);

    assert_eq!(cluster[away].stop(), 0);
    // The worker announces nothing. Once it is down, the usual time for the former leader is over too.
    cluster[3].kill();
    await_state(&cluster[staying], 3, "down");
    start_script(&cluster[staying], &format!("{create} new"), "exec sleep 1000");
    await_running(&cluster[staying], "new", 4);

    cluster[away].restart();
    await_state(&cluster[staying], away, "ready");
    assert_eq!(processes(&cluster[away]), before);
    let shut_down =
        ["service", "ps", "--filter", "desired-state=shutdown", "--format", "{{.Node}}", "old"];
    assert_eq!(cluster[staying].docker(&shut_down).ok(), "node4");
}

#[test]
fn a_stopped_worker_gets_no_new_tasks_while_it_is_expected_back() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(2);
    allow_slow_restarts(&cluster[0]);
    assert_eq!(cluster[1].stop(), 0);
    let create = "service create --detach --no-resolve-image --replicas 2 --name web";
    start_script(&cluster[0], create, "exec sleep 1000");
    await_spread(&cluster[0], "web", &[("node1", 2)]);
    await_nodes(&cluster[0], &["node1: Ready Leader", "node2: Ready"]);

    cluster[1].restart();
    let message = ["node", "inspect", "--format", "{{.Status.Message}}", "node2"];
    await_output(&cluster[0], &message, |message| message.trim().is_empty());
    cluster[0].docker(&["service", "scale", "--detach", "web=4"]).ok();
    await_spread(&cluster[0], "web", &[("node1", 2), ("node2", 2)]);
}
