//! The leases of `swarm.volumes.failover`, through events that must lose nothing. `lost_machines` has those that may.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use swarm_e2e::{
    IMAGE, PATIENCE, await_nodes, await_spread, can_run, create_script_service, nodes, swarm,
};
use swarm_proto::copies::copy::Kind;
use swarm_proto::timestamp::unix_ms;
use swarm_testkit::{Cluster, Daemon, Engine, busybox_image_tar, wait_until, words};

use crate::support::terminal::Terminal;

/// The machines. The manager runs no task.
const MANAGER: usize = 0;
const HOLDER: usize = 1;
const WITNESS: usize = 2;
/// Longer than a lease, and than the wait for a failover.
const ABSENCE: Duration = Duration::from_secs(42);
const FAILOVER_MAX: Duration = Duration::from_secs(60);
/// A pass pauses the task for less than this many seconds, even on a busy machine.
const GAP_MAX: f64 = 5.0;
/// Writes the time of the kernel, which all machines share.
const WRITER: &str = "trap exit TERM; while :; do read now _ </proc/uptime; echo $now >>/data/times; sleep 0.2; done";

fn protect(cluster: Cluster, interval: &str) -> Cluster {
    let manager = &cluster[MANAGER];
    for node in ["node1", "node3"] {
        manager.docker_line(&format!("node update --availability pause {node}")).ok();
    }
    let flags = format!(
        "--no-resolve-image --restart-delay 1s --mount source=data,target=/data --label swarm.volumes=move \
         --label swarm.volumes.standby={interval} --label swarm.volumes.failover=5m"
    );
    create_script_service(manager, "db", &words(&flags), WRITER).ok();
    await_spread(manager, "db", &[("node2", 1)]);
    await_pass(manager, || {
        drop(manager.docker_line("node update --availability active node3").ok())
    });
    cluster
}

/// Waits for a standby whose pass has begun after `cause`.
#[track_caller]
fn await_pass(manager: &Daemon, cause: impl FnOnce()) {
    let now_ms = unix_ms(SystemTime::now());
    cause();
    let terminal = Terminal::on(manager);
    wait_until(PATIENCE, "a new standby", || {
        terminal.copies("db", Kind::Standby).into_iter().find(|it| it.time_ms > now_ms)
    });
}

/// The writes in a node's volume `data`.
fn times(node: &Daemon) -> Vec<f64> {
    let text = fs::read_to_string(node.data_root().join("volumes/data/_data/times"));
    text.unwrap_or_default().lines().filter_map(|line| line.parse().ok()).collect()
}

fn uptime() -> f64 {
    let text = fs::read_to_string("/proc/uptime").expect("the uptime");
    text.split(' ').next().and_then(|it| it.parse().ok()).expect("a number")
}

#[track_caller]
fn await_write(node: &Daemon, limit: Duration) {
    let now = uptime();
    wait_until(limit, "a write", || times(node).pop().filter(|last| *last > now));
}

#[track_caller]
fn assert_unbroken(node: &Daemon) {
    let times = [times(node), vec![uptime()]].concat();
    let gap = times.array_windows().map(|[previous, next]| *next - *previous).reduce(f64::max);
    assert!(gap.is_some_and(|gap| gap < GAP_MAX), "the task has stood still for {gap:?} s");
}

#[test]
#[ignore = "long: outlasts two leases"]
fn a_lost_quorum_freezes_nothing_while_the_witness_answers() {
    if !can_run() {
        return;
    }
    let mut cluster = protect(swarm(3), "5s");
    let container = cluster[HOLDER].docker_line("ps --quiet").ok();
    cluster[MANAGER].kill_machine();
    cluster[WITNESS].kill_machine();
    cluster[WITNESS].restart();
    sleep(ABSENCE);
    assert_unbroken(&cluster[HOLDER]);

    cluster[WITNESS].kill();
    let cut = uptime();
    sleep(ABSENCE);
    let last = times(&cluster[HOLDER]).pop().expect("a write");
    assert!((cut + 15.0..cut + 31.0).contains(&last), "{} s", last - cut);
    cluster[WITNESS].restart();
    await_write(&cluster[HOLDER], PATIENCE);

    cluster[MANAGER].restart();
    await_nodes(&cluster[MANAGER], &["node1: Ready Leader", "node2: Ready", "node3: Ready"]);
    // The witness listens on the port that its manager needs.
    cluster[MANAGER].docker_line("node promote node3").ok();
    let promoted = ["node1: Ready Leader", "node2: Ready", "node3: Ready Reachable"];
    await_nodes(&cluster[MANAGER], &promoted);
    await_pass(&cluster[MANAGER], || {});
    cluster[MANAGER].kill_machine();
    sleep(ABSENCE);
    await_write(&cluster[HOLDER], Duration::from_secs(3));
    assert_eq!(cluster[HOLDER].docker_line("ps --quiet").ok(), container);
}

#[test]
#[ignore = "long: outlasts two leases"]
fn a_daemon_that_ends_in_order_keeps_its_task_and_one_that_crashes_does_not() {
    if !can_run() {
        return;
    }
    let mut cluster = protect(swarm(3), "5s");
    let container = cluster[HOLDER].docker_line("ps --quiet").ok();
    assert_eq!(cluster[HOLDER].stop(), 0);
    sleep(ABSENCE);
    cluster[HOLDER].restart();
    await_pass(&cluster[MANAGER], || {});
    // A daemon that is back soon after a crash takes up the lease.
    cluster[HOLDER].kill();
    cluster[HOLDER].restart();
    await_pass(&cluster[MANAGER], || {});
    assert_unbroken(&cluster[HOLDER]);
    assert_eq!(cluster[HOLDER].docker_line("ps --quiet").ok(), container);

    cluster[HOLDER].kill();
    await_write(&cluster[WITNESS], FAILOVER_MAX);
    sleep(Duration::from_secs(2));
    let old = times(&cluster[HOLDER]);
    let first_new = times(&cluster[WITNESS]).into_iter().find(|time| !old.contains(time));
    assert!(old.last() < first_new.as_ref(), "{:?}, {first_new:?}", old.last());

    cluster[HOLDER].restart();
    let terminal = Terminal::on(&cluster[MANAGER]);
    let returned =
        wait_until(PATIENCE, "the returned copy", || terminal.copies("db", Kind::Returned).pop());
    let last = terminal
        .run(&format!("swarm volume try --no-start db {} tail -n 1 /data/times", returned.id));
    assert_eq!(last.ok().parse().ok(), old.last().copied(), "the old task has not run again");

    await_pass(&cluster[MANAGER], || {});
    for node in [HOLDER, WITNESS] {
        let file = cluster[node].data_root().join("standby-leases");
        assert!(file.exists());
        cluster[node].docker_line("swarm leave").ok();
        assert!(!file.exists());
    }
}

#[test]
#[ignore = "long: outlasts a lease"]
fn a_machine_that_shuts_down_in_order_loses_no_write() {
    if !can_run() {
        return;
    }
    // Only the shutdown can bring the standby up to date.
    let mut cluster = protect(swarm(3), "2m");
    assert_eq!(cluster[HOLDER].shut_down(), 0);
    cluster[HOLDER].kill_machine();
    fs::remove_file(cluster[HOLDER].host().directory().join("exec/leases.json")).expect("a lease");
    cluster[HOLDER].restart();
    await_write(&cluster[HOLDER], PATIENCE);
    await_spread(&cluster[MANAGER], "db", &[("node2", 1)]);

    assert_eq!(cluster[HOLDER].shut_down(), 0);
    cluster[HOLDER].kill_machine();
    await_write(&cluster[WITNESS], FAILOVER_MAX);
    let old = times(&cluster[HOLDER]);
    assert!(!old.is_empty() && times(&cluster[WITNESS]).starts_with(&old));
}

#[test]
#[ignore = "long: a variant with three managers"]
fn a_leader_that_shuts_down_in_order_loses_no_write() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    cluster.load(&busybox_image_tar(IMAGE));
    cluster = protect(cluster, "2m");
    // Each manager that stops hands its leadership to another one.
    wait_until(FAILOVER_MAX * 2, "the holder to lead", || {
        let nodes = nodes(&cluster[HOLDER]);
        let leader = nodes.iter().position(|node| node.ends_with("Leader"))?;
        if leader != HOLDER
            && nodes.iter().all(|node| node.contains("Ready") && !node.ends_with("Unreachable"))
        {
            assert_eq!(cluster[leader].stop(), 0);
            cluster[leader].restart();
        }
        (leader == HOLDER).then_some(())
    });
    await_nodes(
        &cluster[HOLDER],
        &["node1: Ready Reachable", "node2: Ready Leader", "node3: Ready Reachable"],
    );
    assert_eq!(cluster[HOLDER].shut_down(), 0);
    cluster[HOLDER].kill_machine();
    await_write(&cluster[WITNESS], FAILOVER_MAX);
    let old = times(&cluster[HOLDER]);
    assert!(!old.is_empty() && times(&cluster[WITNESS]).starts_with(&old));
}
