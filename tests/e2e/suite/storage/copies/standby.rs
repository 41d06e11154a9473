//! `swarm.volumes.standby`, and the commands that use its copy.

use std::fs;

use swarm_e2e::{PATIENCE, await_nodes, can_run, swarm};
use swarm_proto::copies::{Copy, copy::Kind};
use swarm_testkit::{Cluster, Daemon, Engine, wait_until};

use super::{await_copy, create, read, undo, write};
use crate::operations::status::await_findings;
use crate::support::terminal::Terminal;

/// A swarm in which `db` runs on the worker, and so has its standby on the manager.
fn with_standby() -> Cluster {
    let cluster = swarm(2);
    cluster[0].docker_line("node update --availability pause node1").ok();
    create(&Terminal::on(&cluster[0]), &cluster[0], "--label swarm.volumes.standby=5s");
    cluster[0].docker_line("node update --availability active node1").ok();
    cluster
}

/// Waits for a standby that has all writes so far.
#[track_caller]
fn await_pass(terminal: &Terminal<'_>) -> Copy {
    let now_ms = swarm_proto::timestamp::unix_ms(std::time::SystemTime::now());
    wait_until(PATIENCE, "a new standby", || {
        terminal.copies("db", Kind::Standby).into_iter().find(|it| it.time_ms > now_ms)
    })
}

#[track_caller]
fn tried(terminal: &Terminal<'_>, copy: &str) -> String {
    terminal.run(&format!("swarm volume try --no-start db {copy} cat /data/file")).ok()
}

/// The change times of all files in a node's standby volumes, including their marks.
fn files(node: &Daemon) -> String {
    let root = node.data_root().join("volumes");
    let test = "-path '*.standby-*' -type f -printf '%p %C@\\n'";
    node.host().shell(&format!("find {} {test} | sort", root.display())).ok()
}

#[track_caller]
fn await_no_volumes(cluster: &Cluster) {
    for node in cluster.daemons() {
        wait_until(PATIENCE, "the end of the standby's volumes", || {
            (!node.docker_line("volume ls --quiet").ok().contains(".standby-")).then_some(())
        });
    }
}

#[test]
fn a_standby_takes_the_place_of_a_lost_node() {
    if !can_run() {
        return;
    }
    let mut cluster = with_standby();
    let terminal = Terminal::on(&cluster[0]);
    let first = await_pass(&terminal);
    assert_eq!(first.hostname, "node1");
    assert_eq!(tried(&terminal, &first.id), "one");
    await_findings(&cluster[0], &[]);

    // A pass over an idle volume makes the standby younger, and copies nothing. New files are looked at twice.
    wait_until(PATIENCE, "a pass that is skipped", || {
        let before = files(&cluster[0]);
        assert_eq!(await_pass(&terminal).id, first.id);
        (!before.is_empty() && files(&cluster[0]) == before).then_some(())
    });
    write(&terminal, "two");
    await_pass(&terminal);

    cluster[1].kill_machine();
    fs::write(cluster[1].data_root().join("volumes/data/_data/file"), "late").expect("a write");
    await_nodes(&cluster[0], &["node1: Ready Leader", "node2: Down"]);
    let terminal = Terminal::on(&cluster[0]);
    let used = terminal.run(&format!("swarm volume use db {} --yes", first.id)).ok();
    assert!(used.contains("will be missing") && used.ends_with("db.1 runs on node1."), "{used}");
    assert_eq!(read(&terminal), "/data/file:two /files/file:two");

    cluster[1].restart();
    let terminal = Terminal::on(&cluster[0]);
    assert_eq!(tried(&terminal, &await_copy(&terminal, Kind::Returned)), "late");
    terminal
        .run(
            "docker service update --detach --no-resolve-image --label-rm swarm.volumes.standby db",
        )
        .ok();
    await_no_volumes(&cluster);
    await_findings(&cluster[0], &["returned-data db"]);
    assert_eq!(read(&terminal), "/data/file:two /files/file:two");
}

#[test]
#[ignore = "long: several passes, and a node must count as down"]
fn a_standby_is_renewed_after_each_command_and_ends_with_its_service() {
    if !can_run() {
        return;
    }
    let mut cluster = with_standby();
    let terminal = Terminal::on(&cluster[0]);
    let removed = terminal.run(&format!("swarm volume rm --yes {}", await_pass(&terminal).id)).ok();
    assert!(removed.contains("has made a new one"), "{removed}");
    await_pass(&terminal);
    assert_eq!(tried(&terminal, "standby"), "one");

    // With both nodes up, the slot and its standby change places.
    let used = terminal.run("swarm volume use db standby --yes").ok();
    assert!(used.ends_with("db.1 runs on node1."), "{used}");
    write(&terminal, "two");
    assert_eq!(await_pass(&terminal).hostname, "node2");
    terminal.run(&undo(&used)).ok();
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");
    assert_eq!(await_pass(&terminal).hostname, "node1");

    cluster[1].kill_machine();
    let recovered = Terminal::on(&cluster[0]).run("swarm volume recover --yes").ok();
    assert!(recovered.contains("these slots on standbys"), "{recovered}");
    cluster[1].restart();
    let terminal = Terminal::on(&cluster[0]);
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");
    assert_eq!(await_pass(&terminal).hostname, "node2");
    terminal.run("docker service rm db").ok();
    await_no_volumes(&cluster);
}
