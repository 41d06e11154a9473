//! Slots that stay with their local volumes or take them along (`swarm.volumes`), and the notice for all others.

mod backups;
mod contents;
mod disaster;
mod faults;
mod head_start;
mod others;
mod small_disks;

use swarm_e2e::{
    PATIENCE, await_output, await_task_error, can_run, create_idle_service, run_in_container, swarm,
};
use swarm_testkit::{Cluster, Daemon, Engine, stretched, wait_until, words};

const MOUNT: &str = "--no-resolve-image --restart-delay 0s --mount source=data,target=/data";

/// Creates the service `db` with the volume `data`.
fn create(manager: &Daemon, flags: &str) {
    create_idle_service(manager, "db", &words(&format!("{MOUNT} {flags}")));
}

fn update(manager: &Daemon, flags: &str) {
    manager.docker_line(&format!("service update --detach --no-resolve-image {flags} db")).ok();
}

fn set_availability(manager: &Daemon, node: &Daemon, availability: &str) {
    let name = node.host().name();
    manager.docker_line(&format!("node update --availability {availability} {name}")).ok();
}

/// The index of the node on which the first slot of `db` runs and should run.
fn running_on(cluster: &Cluster) -> Option<usize> {
    let list = "service ps db --filter desired-state=running --format {{.Name}}/{{.Node}}/{{.CurrentState}}";
    let tasks = cluster[0].docker_line(list).stdout;
    let runs = |daemon: &Daemon| tasks.contains(&format!("db.1/{}/Running", daemon.host().name()));
    cluster.daemons().iter().position(runs)
}

/// Waits until `db` runs on a node that suits the condition, and returns the node's index.
#[track_caller]
fn await_node(cluster: &Cluster, suits: impl Fn(usize) -> bool) -> usize {
    let deadline = std::time::Instant::now() + stretched(3 * PATIENCE);
    wait_until(4 * PATIENCE, "db to run", || {
        let is_late = std::time::Instant::now() > deadline;
        assert!(!is_late, "{}", cluster[0].docker_line("service ps --no-trunc db"));
        running_on(cluster).filter(|index| suits(*index))
    })
}

/// Runs a script in the container of `db` on this node.
#[track_caller]
fn in_task(node: &Daemon, script: &str) -> String {
    let id = node.docker_line("ps --quiet --filter name=^db[.]1[.]").ok();
    node.docker(&["exec", &id, "sh", "-ec", script]).ok()
}

fn volumes(node: &Daemon) -> Vec<String> {
    node.docker_line("volume ls --quiet").ok().lines().map(str::to_owned).collect()
}

/// Adds the label that the status of the waiting task names.
fn give_up(manager: &Daemon) {
    let list = words("service ps db --no-trunc --filter desired-state=running --format {{.Error}}");
    let error = await_output(manager, &list, |error| error.contains("add the label "));
    let (_, label) = error.split_once("add the label ").expect("a label");
    let label = label.trim_end_matches('"');
    let added = manager.docker_line(&format!("service update --detach --label-add {label} db"));
    assert!(added.success() && added.stderr.is_empty(), "{added}");
}

#[test]
fn a_slot_waits_for_the_node_with_its_data() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let home = &cluster[1];
    manager.docker_line("swarm update --task-history-limit 0").ok();
    create(manager, "--label swarm.volumes=keep --constraint node.role==worker");
    await_node(&cluster, |_| true);
    in_task(home, "echo kept > /data/file");

    // The next service with this name has no constraint, and finds the data although no task is left.
    manager.docker_line("service rm db").ok();
    await_output(home, &["ps", "--all", "--quiet"], str::is_empty);
    set_availability(manager, home, "drain");
    create(manager, "--label swarm.volumes=keep");
    await_task_error(manager, "db", "waiting for node node2, which has its data");
    set_availability(manager, home, "active");
    assert_eq!(await_node(&cluster, |_| true), 1);
    assert_eq!(in_task(home, "cat /data/file"), "kept");
    assert_eq!(volumes(manager), [""; 0]);

    home.docker_line("swarm leave").ok();
    manager.docker_line("node rm --force node2").ok();
    await_task_error(manager, "db", "the node was removed");
    give_up(manager);
    await_node(&cluster, |index| index == 0);
    assert_eq!(in_task(manager, "ls /data"), "");
}

#[test]
fn a_short_silence_moves_only_the_tasks_without_data() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let (manager, home) = (&cluster[0], &cluster[1]);
    set_availability(manager, manager, "pause");
    create(manager, "");
    create_idle_service(manager, "web", &["--no-resolve-image"]);
    let base = home.docker_line(&format!("create {} true", swarm_e2e::IMAGE)).ok();
    home.docker(&["commit", "--change", "VOLUME /state", &base, "localhost:1/queue"]).ok();
    let queue = "--no-resolve-image --stop-signal KILL --name queue localhost:1/queue sleep 1d";
    manager.docker_line(&format!("service create --detach {queue}")).ok();
    await_node(&cluster, |index| index == 1);
    swarm_e2e::await_running(manager, "queue", 1);
    swarm_e2e::await_running(manager, "web", 1);
    set_availability(manager, manager, "active");
    let tasks = manager.docker_line("service ps --quiet db queue").ok();

    home.host().cut_off();
    await_output(manager, &["ps", "--format", "{{.Names}}"], |names| names.contains("web.1"));
    home.host().reconnect();
    await_output(manager, &words("node ls --format {{.Status}}"), |all| all == "Ready\nReady");
    assert_eq!(manager.docker_line("service ps --quiet db queue").ok(), tasks);
    assert_eq!(await_node(&cluster, |_| true), 1);
}

#[test]
fn a_drain_moves_the_data_and_keeps_the_old_copy() {
    const DESCRIBE: &str =
        "cd /data; cat file; stat -c '%n %a %u %h %Y %b' . file twin link sparse";
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    create(manager, "--label swarm.volumes=move");
    let first = await_node(&cluster, |_| true);
    let source = &cluster[first];
    let target = &cluster[1 - first];
    in_task(source, "cd /data; echo one > file; chown 7 file .; ln file twin; ln -s file link");
    in_task(source, "truncate -s 1G /data/sparse");
    let before = in_task(source, DESCRIBE);

    set_availability(manager, source, "drain");
    await_node(&cluster, |index| index != first);
    assert_eq!(in_task(target, DESCRIBE), before);
    assert_eq!(volumes(target), ["data"]);
    let [old] = &volumes(source)[..] else { panic!("{:?}", volumes(source)) };
    assert!(old.starts_with("data.old-"), "{old}");

    // The old copy is not what the slot finds when it returns.
    in_task(target, "echo two > /data/file");
    set_availability(manager, source, "active");
    set_availability(manager, target, "drain");
    await_node(&cluster, |index| index == first);
    assert_eq!(in_task(source, "cat /data/twin"), "two");
    assert_eq!(run_in_container(source, &format!("-v {old}:/old"), "cat /old/file").ok(), "one");
    source.docker(&["volume", "rm", old]).ok();
}

#[test]
fn services_move_a_shared_volume_together_and_find_it_after_a_restore() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let worker = &cluster[1];
    set_availability(manager, manager, "pause");
    create(manager, "--label swarm.volumes=move");
    create_idle_service(manager, "web", &words(&format!("{MOUNT} --label swarm.volumes=move")));
    let await_both =
        |node: &Daemon| await_output(node, &["ps", "--quiet"], |ids| ids.lines().count() == 2);
    await_both(worker);
    in_task(worker, "echo first >> /data/file");
    set_availability(manager, manager, "active");
    let backup = manager.host().directory().join("backup").display().to_string();
    crate::operations::recovery::swarm(manager, &["backup", &backup]).expect("a backup");

    set_availability(manager, worker, "drain");
    await_both(manager);
    in_task(manager, "echo second >> /data/file");

    // In the backup, the worker is active and has the data.
    manager.docker_line("swarm leave --force").ok();
    let address = manager.host().address().to_string();
    crate::operations::recovery::swarm(
        manager,
        &["restore", "--advertise-addr", &address, &backup],
    )
    .expect("a restore");
    await_both(manager);
    assert_eq!(in_task(manager, "cat /data/file"), "first\nsecond");
    assert_eq!(volumes(manager), ["data"]);
}

#[test]
fn a_slot_without_the_label_says_that_its_data_is_elsewhere() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    create(manager, "");
    let first = await_node(&cluster, |_| true);
    in_task(&cluster[first], "echo left > /data/file");
    let name = cluster[first].host().name();
    let errors = "service ps db --no-trunc --filter desired-state=running --format {{.Error}}";
    assert_eq!(manager.docker_line(errors).ok(), "");

    set_availability(manager, &cluster[first], "drain");
    await_node(&cluster, |index| index != first);
    await_task_error(
        manager,
        "db",
        &format!("starts on an empty volume data: its data is on {name}"),
    );
    let events =
        words("events --since 1h --until 0s --filter service=db --filter event=empty-volume");
    let event = await_output(manager, &events, |events| !events.is_empty());
    assert!(event.contains(&format!("data.node={name}")) && event.lines().count() == 1, "{event}");

    // The next service of that name finds the same empty volume.
    manager.docker_line("service rm db").ok();
    create(manager, "");
    await_task_error(manager, "db", &format!("its data is on {name}"));

    // The first node's volume is not empty.
    set_availability(manager, &cluster[first], "active");
    set_availability(manager, &cluster[1 - first], "drain");
    await_node(&cluster, |index| index == first);
    assert_eq!(manager.docker_line(errors).ok(), "");
}
