//! Jobs that back up and restore the volumes of slots.

use std::fs;

use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_task_error, can_run, create_idle_service,
    create_script_service, swarm,
};
use swarm_testkit::{Daemon, Engine, Output, wait_until, words};

use super::{MOUNT, await_node, create, in_task, set_availability, update, volumes};

/// Creates a job that has a directory of the lab at `/store`.
pub(super) fn job(manager: &Daemon, name: &str, flags: &str, script: &str) -> Output {
    let store = manager.host().directory().join("../store");
    fs::create_dir_all(&store).expect("a directory");
    let line = format!(
        "service create --detach --no-resolve-image --mode replicated-job --name {name} \
         --mount type=bind,source={},target=/store {flags} {IMAGE} sh -ec",
        store.canonicalize().expect("a path").display()
    );
    manager.docker_line_with(&line, &[script])
}

/// Waits until this many tasks of a job are complete, and returns what they say.
#[track_caller]
pub(super) fn await_complete(manager: &Daemon, job: &str, count: usize) -> String {
    let list = format!("service ps --no-trunc --format {{{{.CurrentState}}}}/{{{{.Error}}}} {job}");
    await_output(manager, &words(&list), |all| all.matches("Complete ").count() >= count)
}

/// The label that the newest task of a restore names.
#[track_caller]
pub(super) fn adoption(said: &str) -> &str {
    let (_, rest) = said.split_once("the label ").expect("a label");
    rest.split('"').next().unwrap_or_default()
}

#[track_caller]
pub(super) fn await_file(node: &Daemon, task: &str, text: &str) {
    wait_until(2 * PATIENCE, text, || {
        let id = node.docker_line(&format!("ps --quiet --filter name=^{task}[.]")).ok();
        (node.docker(&["exec", &id, "cat", "/data/file"]).stdout.trim() == text).then_some(())
    });
}

#[test]
fn a_backup_is_restored_beside_the_data_and_after_the_loss_of_its_node() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(2);
    let manager = &cluster[0];
    let home = &cluster[1];
    let flags = "--label swarm.volumes=keep --constraint node.role==worker";
    create(manager, flags);
    create_idle_service(manager, "web", &words(&format!("{MOUNT} {flags}")));
    await_node(&cluster, |_| true);
    in_task(home, "echo first >/data/file; chown 7:8 /data/file");
    await_file(home, "web.1", "first");

    let save = "! touch /backup/data/x; tar -c -C /backup . >/store/$SWARM_SLOT.tar";
    job(manager, "backup", "--label swarm.volumes.backup=db", save).ok();
    job(
        manager,
        "state",
        "--user 9 --label swarm.api=backup",
        "test -s /backup/swarm.backup; cat /backup/* >/dev/null",
    )
    .ok();
    await_complete(manager, "backup", 1);
    await_complete(manager, "state", 1);
    wait_until(PATIENCE, "the copy to go", || (volumes(home) == ["data"]).then_some(()));

    in_task(home, "echo second >/data/file");
    let restore = "--restart-condition none --label swarm.volumes.restore=db.1";
    job(manager, "astray", restore, "mkdir /restore/other").ok();
    await_task_error(manager, "astray", "must leave exactly the directories data");
    job(manager, "nothing", restore, "true").ok();
    await_task_error(manager, "nothing", "has written nothing into /restore/data");
    let unknown =
        manager.docker_line("service update -d --label-add swarm.volumes.adopt=abcdefabcdef db");
    assert!(unknown.refused().contains("no job has finished restoring"));

    let load = "tar -x -C /restore </store/db.1.tar";
    job(manager, "removed", restore, load).ok();
    let label = adoption(&await_complete(manager, "removed", 1)).to_owned();
    let (_, id) = label.split_once('=').expect("an ID");
    home.docker_line(&format!("volume rm data.restored-{id}")).ok();
    // These names sort before the copies, and would fill the node's report.
    let crowd: String = (0..200).map(|number| format!(" -v a{number}:/a{number}")).collect();
    home.docker_line(&format!("create --name crowd{crowd} {IMAGE}")).ok();
    let removed = manager.docker_line(&format!("service update -d --label-add {label} db"));
    assert!(removed.refused().contains("was removed from its node"));
    home.docker_line(&format!("volume create data.restored-{id}")).ok();
    let recreated = manager.docker_line(&format!("service update -d --label-add {label} db"));
    assert!(recreated.refused().contains("was removed from its node"));

    // The backup also has a volume that the service no longer mounts.
    job(manager, "restore", restore, &format!("{load}; cp -a /restore/data /restore/former")).ok();
    let label = adoption(&await_complete(manager, "restore", 1)).to_owned();
    manager.docker_line("service rm restore removed astray nothing").ok();
    home.docker_line("volume prune --force").ok();
    assert_eq!(in_task(home, "cat /data/file"), "second");
    update(manager, &format!("--label-add {label}"));
    await_file(home, "db.1", "first");
    await_file(home, "web.1", "first");
    assert_eq!(in_task(home, "stat -c %u:%g /data/file; echo third >/data/file"), "7:8");
    let old = volumes(home)
        .into_iter()
        .find(|it| it.starts_with("data.given-up-"))
        .expect("the old data");
    assert_eq!(
        home.docker_line(&format!("run --rm -v {old}:/old {IMAGE} cat /old/file")).ok(),
        "second"
    );

    // The label works once.
    update(manager, "--label-rm swarm.volumes.adopt");
    manager
        .docker_line(&format!(
            "service update --quiet --no-resolve-image --force --label-add {label} db"
        ))
        .ok();
    await_file(home, "db.1", "third");
    await_file(home, "web.1", "third");

    cluster[1].kill_machine();
    let manager = &cluster[0];
    update(manager, "--constraint-rm node.role==worker --label-rm swarm.volumes.adopt");
    await_task_error(manager, "db", "the node is down");
    let waits = manager.docker_line("service ps --no-trunc --format {{.Error}} db").ok();
    let mistaken = adoption(&waits).replace("give-up", "adopt");
    let idle = manager.docker_line(&format!("service update --detach --label-add {mistaken} db"));
    assert!(idle.stderr.contains("is the present data of db.1, so nothing is adopted"), "{idle:?}");
    let task = manager.docker_line("service ps --quiet --filter desired-state=running db").ok();
    let idle = manager.docker_line(&format!(
        "service update --detach --label-add swarm.volumes.give-up={task},other db"
    ));
    assert!(
        idle.stderr.contains(&format!("nothing is given up for {task}, other, since")),
        "{idle:?}"
    );
    manager.docker_line("service update --detach --force backup").ok();
    await_task_error(manager, "backup", "which has the data of db.1: the node is down");
    job(manager, "restore", restore, load).ok();
    update(manager, &format!("--label-add {}", adoption(&await_complete(manager, "restore", 1))));
    await_file(manager, "db.1", "first");
    await_complete(manager, "backup", 2);
}

#[test]
fn each_slot_is_backed_up_where_its_data_is() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let early = job(
        manager,
        "backup",
        "--label swarm.volumes.backup=db",
        "echo $SWARM_SLOT $(cat /backup/*/file)",
    );
    assert!(early.stderr.contains("waiting for the service db"), "{early}");
    let flags = "--no-resolve-image --replicas 2 --label swarm.volumes=move --mount source=data{{.Task.Slot}},target=/data \
                 --env SLOT={{.Task.Slot}} --stop-signal KILL";
    create_script_service(
        manager,
        "db",
        &words(flags),
        "[ -e /data/file ] || echo slot$SLOT >/data/file; sleep 1d",
    );
    await_complete(manager, "backup", 1);
    swarm_e2e::await_running(manager, "db", 2);

    set_availability(manager, &cluster[1], "drain");
    manager.docker_line("service update --quiet --force backup").ok();
    await_complete(manager, "backup", 3);
    let said = manager.docker_line("service logs --raw backup").ok();
    assert!(said.contains("db.1 slot1") && said.contains("db.2 slot2"), "{said}");
}

#[test]
fn a_pause_ends_at_its_limit_and_with_the_daemon() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1);
    let manager = &cluster[0];
    // Files that keep changing make the last pass long.
    let script =
        "cd /data; seq 3000 | xargs touch; while :; do touch *; cat /proc/uptime >beat; done";
    let flags = format!("{MOUNT} --label swarm.volumes=keep --stop-signal KILL");
    create_script_service(manager, "db", &words(&flags), script);
    await_node(&cluster, |_| true);
    let beat = manager.data_root().join("volumes/data/_data/beat");
    let await_beat = || {
        let last = fs::read(&beat).unwrap_or_default();
        wait_until(PATIENCE, "the task to write", || fs::read(&beat).ok().filter(|it| *it != last));
    };
    await_beat();
    job(
        manager,
        "backup",
        "--label swarm.volumes.backup=db --label swarm.volumes.max-pause=1ms",
        "true",
    )
    .ok();
    await_task_error(
        manager,
        "backup",
        "could not be copied within 1ms, so the service was resumed",
    );
    await_beat();

    let changes = [
        "--label-add",
        "swarm.volumes.max-pause=10m",
        "--label-add",
        "swarm.cron=* * * * * *",
        "backup",
    ];
    manager.docker_line_with("service update --detach", &changes).ok();
    let id = manager.docker_line("ps --quiet --filter name=^db[.]1[.]").ok();
    let is_paused = || {
        swarm_e2e::request(manager, "GET", &format!("/containers/{id}/json"), b"").1["State"]["Paused"]
            == true
    };
    wait_until(2 * PATIENCE, "a pause", || is_paused().then_some(()));
    cluster[0].kill();
    await_beat();
    cluster[0].restart();
    await_complete(&cluster[0], "backup", 1);
    cluster[0].docker_line("service rm backup").ok();
    wait_until(PATIENCE, "the copies to go", || (volumes(&cluster[0]) == ["data"]).then_some(()));
    await_beat();
}
