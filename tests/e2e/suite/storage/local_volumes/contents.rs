//! What backups and restored copies hold: too little, or only some of a service's volumes.

use swarm_e2e::{IMAGE, PATIENCE, can_run, swarm};
use swarm_testkit::{Daemon, Engine, Output, swarm_binary, wait_until};

use super::backups::{adoption, await_complete, job};
use super::{await_node, create, in_task, update, volumes};

fn run_swarm(manager: &Daemon, arguments: &str) -> Output {
    let (binary, socket) = (swarm_binary(), manager.socket());
    manager.host().shell(&format!(
        "{} {arguments} -H unix://{}",
        binary.display(),
        socket.display()
    ))
}

/// Waits until `swarm status` says this, and returns its whole output.
#[track_caller]
fn await_status(manager: &Daemon, text: &str) -> Output {
    wait_until(PATIENCE, text, || {
        Some(run_swarm(manager, "status")).filter(|status| status.stdout.contains(text))
    })
}

/// Runs the job `backup` once more, so that `count` of its runs are complete.
fn back_up(manager: &Daemon, count: usize) {
    manager.docker_line("service update --detach --force backup").ok();
    await_complete(manager, "backup", count);
}

#[test]
fn a_backup_that_has_shrunk_is_a_finding_until_its_size_is_accepted() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    create(manager, "--label swarm.volumes=keep");
    await_node(&cluster, |_| true);
    let status = await_status(manager, "the data of db (data) has no backup");
    assert!(status.success() && status.stdout.contains("swarm volume repository set"), "{status}");
    let file = manager.host().directory().join("state");
    let said = run_swarm(manager, &format!("backup {}", file.display())).ok();
    assert!(said.contains("holds no volumes") && said.contains("in the clear"), "{said}");

    // A service that never had files raises no alarm, and a user's job sees nothing but volumes.
    job(manager, "backup", "--label swarm.volumes.backup=db", "[ $(ls -A /backup) = data ]").ok();
    await_complete(manager, "backup", 1);
    let status = await_status(manager, "The swarm is healthy");
    assert!(!status.stdout.contains("no backup"), "{status}");

    in_task(manager, "head -c 4194304 /dev/zero >/data/table");
    back_up(manager, 2);
    in_task(manager, "rm /data/table");
    back_up(manager, 3);
    assert!(!await_status(manager, "the last backup of db.1 is empty").success());
    in_task(manager, "head -c 1024 /dev/zero >/data/table");
    back_up(manager, 4);
    await_status(manager, "the last backup of db.1 is down from 4 MiB to 1 KiB");
    await_status(manager, "--label-add swarm.volumes.min-size=512 db");
    update(manager, "--label-add swarm.volumes.min-size=512");
    await_status(manager, "The swarm is healthy");
}

#[test]
fn status_names_what_a_backup_lacks() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    let share = manager.host().directory().join("share");
    std::fs::create_dir(&share).expect("a directory");
    let options =
        format!("volume-opt=type=none,volume-opt=o=bind,volume-opt=device={}", share.display());
    let mounts = format!(
        "--mount target=/data/inner --mount source=share,target=/share,volume-driver=local,{options}"
    );
    create(manager, &format!("--label swarm.volumes=keep {mounts}"));
    await_node(&cluster, |_| true);
    in_task(manager, "mkdir /state; echo a >/state/table; echo b >/data/inner/table");
    job(manager, "backup", "--label swarm.volumes.backup=db", "true").ok();
    await_status(manager, "the last backup of db.1 is empty");
    await_status(manager, "the service has its files in /data/inner, /state, and");

    in_task(manager, "echo c >/data/settings");
    back_up(manager, 2);
    let lacks = "the backup of db lacks the anonymous volume at /data/inner, the volume share";
    assert!(await_status(manager, lacks).stdout.contains("The swarm has 1 problem."));
}

#[test]
fn a_restore_leaves_a_volume_alone_that_the_backup_lacks() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    create(manager, "--label swarm.volumes=keep --mount source=logs,target=/logs");
    await_node(&cluster, |_| true);
    in_task(manager, "echo new >/data/file; echo kept >/logs/file");
    let load = "echo old >/restore/data/file; chown -R 7 /restore";
    job(manager, "restore", "--label swarm.volumes.restore=db", load).ok();
    let said = await_complete(manager, "restore", 1);
    assert!(said.contains(", without logs;"), "{said}");
    assert!(volumes(manager).iter().all(|name| !name.starts_with("logs.")));

    update(manager, &format!("--label-add {}", adoption(&said)));
    super::backups::await_file(manager, "db.1", "old");
    assert_eq!(
        manager.docker_line(&format!("run --rm -v logs:/logs:ro {IMAGE} cat /logs/file")).ok(),
        "kept"
    );
}
