//! `swarm volume try`.

use swarm_e2e::{PATIENCE, can_run, swarm};
use swarm_testkit::{Daemon, Engine, wait_until};

use super::{create, read};
use crate::support::terminal::Terminal;

/// Starts a trial in the background, and waits until its command runs.
const BEGIN: &str =
    "set -m; swarm volume try db current sh -c 'echo begun; sleep 1000' >output 2>&1 &
    until grep -qs begun output; do kill -0 $!; sleep 0.1; done";

/// The services, containers and volumes.
fn inventory(node: &Daemon) -> [String; 3] {
    ["service ls --quiet", "ps --all --quiet", "volume ls --quiet"]
        .map(|it| node.docker_line(it).ok())
}

#[test]
fn a_trial_passes_streams_on_and_cannot_reach_production() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let node = &cluster[0];
    let terminal = Terminal::on(node);
    terminal.run("mkdir bound driven").ok();
    let here = terminal.directory.display();
    let flags = format!(
        "--publish 8080:80 --health-cmd true --mount type=bind,source={here}/bound,target=/bound \
         --mount source=driven,target=/driven,volume-opt=type=none,volume-opt=o=bind,volume-opt=device={here}/driven"
    );
    create(&terminal, node, &flags);
    let before = inventory(node);

    let script = "cat /data/file; ls /sys/class/net | grep eth; echo trial | tee /data/file /driven/file /bound/file; exit 7";
    let tried = terminal.run(&format!("swarm volume try db current sh -c '{script}'"));
    assert_eq!((tried.status, &*tried.stdout), (7, "one\ntrial"), "{tried}");
    assert!(
        tried.stderr.contains("/driven is empty") && tried.stderr.contains("Read-only"),
        "{tried}"
    );
    assert_eq!(terminal.run("find bound driven -type f").ok(), "");
    assert_eq!(read(&terminal), "/data/file:one /files/file:one");

    terminal.run("head -c 3000000 /dev/urandom >noise").ok();
    for flag in ["", "--no-start"] {
        terminal.run(&format!("swarm volume try {flag} db current cat <noise | cmp - noise")).ok();
    }
    let started = terminal.run("swarm volume try db current").ok();
    assert_eq!(started, "db has started on this copy, and is healthy.");

    terminal.run("docker exec db.1 touch /data/broken").ok();
    let error = terminal.run("swarm volume try db current true").refused();
    assert!(error.contains("the data is damaged") && error.contains("--no-start"), "{error}");
    assert_eq!(inventory(node), before);
}

#[test]
fn an_interrupted_trial_leaves_nothing_behind() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    create(&terminal, &cluster[0], "");
    let before = inventory(&cluster[0]);
    assert_eq!(terminal.run(&format!("{BEGIN}; kill -INT $!; wait $!")).status, 130);
    assert_eq!(inventory(&cluster[0]), before);
}

#[test]
#[ignore = "long: the swarm waits for the client to come back"]
fn the_swarm_removes_the_trial_of_a_killed_client() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let terminal = Terminal::on(&cluster[0]);
    create(&terminal, &cluster[0], "");
    let before = inventory(&cluster[0]);
    terminal.run(&format!("{BEGIN}; kill -KILL $!")).ok();
    assert_ne!(inventory(&cluster[0]), before);
    wait_until(6 * PATIENCE, "the end of the trial", || {
        (inventory(&cluster[0]) == before).then_some(())
    });
}
