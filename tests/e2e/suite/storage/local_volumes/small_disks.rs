//! Backups and restores of volumes for which the disk has no room a second time.

use swarm_e2e::{PATIENCE, allow_slow_restarts, await_task_error, can_run, swarm};
use swarm_testkit::{Cluster, Daemon, Engine, wait_until};

use super::backups::{await_complete, job};
use super::{await_node, create, in_task, volumes};

/// A node whose disk for volumes has 200 MB, of which the service `db` takes 110.
fn crowded(flags: &str) -> Cluster {
    let mut cluster = swarm(1);
    allow_slow_restarts(&cluster[0]);
    cluster[0].stop();
    let directory = cluster[0].data_root().join("volumes");
    let mount = format!("mount -t tmpfs -o size=200m tmpfs {}", directory.display());
    cluster[0].host().strict_shell(&mount).ok();
    cluster[0].restart();
    wait_until(PATIENCE, "a leader", || cluster[0].docker_line("node ls").success().then_some(()));
    create(&cluster[0], &format!("--label swarm.volumes=keep {flags}"));
    await_node(&cluster, |_| true);
    in_task(&cluster[0], "head -c 110000000 /dev/zero >/data/table; echo first >/data/file");
    cluster
}

#[track_caller]
fn await_paused(node: &Daemon, is_paused: bool) {
    wait_until(PATIENCE, &format!("db to be paused: {is_paused}"), || {
        let state = node.docker_line("ps --format {{.State}} --filter name=^db[.]1[.]").stdout;
        (state.trim() == if is_paused { "paused" } else { "running" }).then_some(())
    });
}

#[test]
fn a_restore_ends_before_it_takes_the_reserve() {
    if !can_run() {
        return;
    }
    let cluster = crowded("");
    let manager = &cluster[0];
    let flags = "--restart-condition none --label swarm.volumes.restore=db";
    let load = "for n in $(seq 200); do head -c 1000000 /dev/zero >/restore/data/$n || touch /store/full; usleep 20000; done";
    job(manager, "restore", flags, load).ok();
    await_task_error(manager, "restore", "whose last 20 MB stay free for the running services");
    assert!(!manager.host().directory().join("../store/full").exists());
    wait_until(PATIENCE, "the copy to go", || (volumes(manager) == ["data"]).then_some(()));
}

#[test]
fn a_volume_that_is_too_large_to_copy_is_backed_up_in_place() {
    if !can_run() {
        return;
    }
    let mut cluster = crowded("--health-cmd true --health-interval 200ms --health-timeout 1s");
    let manager = &cluster[0];
    let container = manager.docker_line("ps --quiet").ok();
    let store = manager.host().directory().join("../store");
    let save = "! touch /backup/data/x; until rm /store/go; do sleep 0.1; done 2>/dev/null; cp /backup/data/file /store";
    job(manager, "backup", "--restart-condition none --label swarm.volumes.backup=db", save).ok();
    await_task_error(manager, "backup", "give the job a limit such as swarm.volumes.max-stop=1h");

    let run = |manager: &Daemon, limit: &str| {
        let flags = format!("--force --label-add swarm.volumes.max-stop={limit}");
        manager.docker_line(&format!("service update --detach {flags} backup")).ok();
        await_paused(manager, true);
    };
    run(manager, "1h");
    std::fs::write(store.join("go"), "").expect("a file");
    await_complete(manager, "backup", 1);
    await_paused(manager, false);
    assert_eq!(std::fs::read_to_string(store.join("file")).expect("the backup"), "first\n");

    run(manager, "5s");
    await_task_error(manager, "backup", "did not end within 5s, so the service was resumed");
    await_paused(manager, false);

    run(manager, "1h");
    wait_until(PATIENCE, "the job to start", || {
        Some(())
            .filter(|()| !manager.docker_line("ps --quiet --filter name=^backup").ok().is_empty())
    });
    cluster[0].kill();
    cluster[0].restart();
    let manager = &cluster[0];
    await_task_error(manager, "backup", "the daemon has restarted, which resumed the service");
    await_paused(manager, false);

    run(manager, "1h");
    manager.docker_line("service rm backup").ok();
    await_paused(manager, false);
    wait_until(PATIENCE, "the job's volume to go", || (volumes(manager) == ["data"]).then_some(()));
    assert_eq!(manager.docker_line("ps --quiet --filter name=^db").ok(), container);
    assert_eq!(in_task(manager, "cat /data/file"), "first");
}
