//! `swarm.volumes.standby`, and the commands that use its copy.

use std::fs;

use swarm_e2e::{PATIENCE, await_nodes, await_running, can_run, create_idle_service, swarm};
use swarm_proto::copies::{Copy, copy::Kind};
use swarm_testkit::{Cluster, Daemon, Engine, wait_until, words};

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

#[test]
#[ignore = "long: a node must count as down"]
fn a_standby_comes_with_an_image_that_only_the_lost_node_had() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(2);
    let image = swarm_e2e::IMAGE;
    cluster[1].docker_line(&format!("run --name base --network none {image} touch /own")).ok();
    cluster[1].docker_line("commit base localhost/db").ok();
    cluster[0].docker_line("node update --availability pause node1").ok();
    let create = "service create --detach --name db --no-resolve-image --restart-delay 1s --stop-signal KILL \
                  --label swarm.volumes=move --label swarm.volumes.standby=5s --mount source=data,target=/data \
                  localhost/db sleep 1000";
    cluster[0].docker_line(create).ok();
    swarm_e2e::await_spread(&cluster[0], "db", &[("node2", 1)]);
    cluster[0].docker_line("node update --availability active node1").ok();
    await_pass(&Terminal::on(&cluster[0]));

    cluster[1].kill_machine();
    await_nodes(&cluster[0], &["node1: Ready Leader", "node2: Down"]);
    cluster[0].docker_line("image prune --force").ok();
    let terminal = Terminal::on(&cluster[0]);
    terminal.run("swarm volume use db standby --yes").ok();
    terminal.run("docker exec db.1 ls /own").ok();
}

#[test]
#[ignore = "long: a lease must end"]
fn services_that_share_a_volume_fail_over_together_with_their_own_volumes() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(2);
    cluster[0].docker_line("node update --availability pause node1").ok();
    let protection = "--label swarm.volumes.standby=5s --label swarm.volumes.failover=5m";
    for (name, labels) in [("db", protection), ("web", "")] {
        let create = format!(
            "service create --detach --name {name} --no-resolve-image --restart-delay 1s --stop-signal KILL \
             --label swarm.volumes=move {labels} --mount source=shared,target=/shared \
             --mount source=of-{name},target=/own {} sleep 1000",
            swarm_e2e::IMAGE
        );
        cluster[0].docker_line(&create).ok();
        swarm_e2e::await_spread(&cluster[0], name, &[("node2", 1)]);
        let touch = format!("docker exec {name}.1 touch /shared/{name} /own/{name}");
        Terminal::on(&cluster[0]).run(&touch).ok();
    }
    cluster[0].docker_line("node update --availability active node1").ok();
    let standby = await_pass(&Terminal::on(&cluster[0]));
    assert_eq!(Terminal::on(&cluster[0]).copies("web", Kind::Standby)[0].id, standby.id);

    let check = |manager: &Daemon, node: &str| {
        for name in ["db", "web"] {
            wait_until(PATIENCE * 3, "the switch", || {
                let current = Terminal::on(manager).copies(name, Kind::Current);
                current.into_iter().find(|copy| copy.hostname == node)
            });
            swarm_e2e::await_spread(manager, name, &[(node, 1)]);
            let list = format!("docker exec {name}.1 ls /shared/db /shared/web /own/{name}");
            Terminal::on(manager).run(&list).ok();
        }
    };
    cluster[1].kill_machine();
    check(&cluster[0], "node1");

    // The standby also takes both back, through the service that has no label.
    cluster[1].restart();
    await_pass(&Terminal::on(&cluster[0]));
    Terminal::on(&cluster[0]).run("swarm volume use web standby --yes").ok();
    check(&cluster[0], "node2");
}

#[test]
#[ignore = "long: several passes"]
fn a_standby_is_renewed_after_a_restore_although_a_removed_service_has_shared_its_volume() {
    if !can_run() {
        return;
    }
    let cluster = with_standby();
    let terminal = Terminal::on(&cluster[0]);
    let flags = "--no-resolve-image --label swarm.volumes=move \
                 --mount source=data,target=/data --mount source=own,target=/own";
    terminal.run("docker node update --availability pause node1").ok();
    create_idle_service(&cluster[0], "old", &words(flags));
    await_running(&cluster[0], "old", 1);
    terminal.run("docker node update --availability active node1").ok();
    await_pass(&terminal);
    terminal.run("docker service rm old; swarm volume use db empty --yes").ok();

    write(&terminal, "two");
    await_pass(&terminal);
    assert_eq!(tried(&terminal, "standby"), "two");
}
