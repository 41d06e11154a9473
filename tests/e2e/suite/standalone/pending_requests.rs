//! Pending requests in standalone Swarm when the primary manager stops, hangs or is lost.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use nix::sys::signal::Signal;
use swarm_testkit::{
    Engine as _, Etcd, KeyStore as _, Lab, StockEngine, require_command, wait_until,
};

use crate::standalone::FIRST_NAME;
use crate::standalone::basics::engines;
use crate::standalone::high_availability::{PREFIX, Process, TTL, await_primary, managers};
use swarm_e2e::{IMAGE, PATIENCE, can_run};

/// Two managers with one engine, and everything they need.
struct Pair {
    managers: Vec<Process>,
    engine: StockEngine,
    _agent: Process,
    _store: Etcd,
    lab: Lab,
}

/// `None` if this machine lacks a requirement.
fn pair() -> Option<Pair> {
    if !(can_run() && require_command("etcd") && require_command("dockerd")) {
        return None;
    }
    let lab = Lab::new();
    let store = Etcd::start(vec![lab.host("store")]);
    let (mut engines, address) = engines(&lab, 1);
    let url = format!("{}/{PREFIX}", store.url());
    let agent = Process::start(lab.host("agent"), &["join", "--advertise", &address, &url]);
    let managers = managers(&lab, &store, 2, TTL);
    await_primary(&managers, PATIENCE);
    for manager in &managers {
        wait_until(PATIENCE, "a healthy engine", || {
            manager.docker(&["info"]).ok().contains("Status: Healthy").then_some(())
        });
    }
    let engine = engines.pop().expect("an engine");
    Some(Pair { managers, engine, _agent: agent, _store: store, lab })
}

/// `docker exec` must not mistake a lost connection for the end of the command.
#[test]
fn a_command_that_loses_its_primary_fails() {
    let Some(mut pair) = pair() else { return };
    let managers = &mut pair.managers;
    managers[0].docker(&["run", "--detach", "--name", "one", IMAGE, "sleep", "1000"]).ok();
    for (signal, is_direct) in [
        (Signal::SIGTERM, false),
        (Signal::SIGKILL, false),
        (Signal::SIGTERM, true),
        (Signal::SIGKILL, true),
    ] {
        let primary = await_primary(managers, PATIENCE);
        let asked = &managers[if is_direct { primary } else { 1 - primary }];
        // A command that exits by itself reports its status, even if it left input unread.
        assert_eq!(asked.docker(&["exec", "one", "sh", "-c", "exit 7"]).status, 7);
        let head = ["exec", "--interactive", "one", "head", "-c", "1"];
        assert_eq!(asked.docker_given(&head, &"x".repeat(1 << 20)).ok(), "x");
        let script = ["sh", "-c", "echo begun; sleep 1000"];
        let begun = [&["exec", "one"][..], &["run", "--rm", IMAGE]].map(|command| {
            let mut command = asked.docker_command(&[command, &script].concat());
            let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut command = command.spawn().expect("start docker");
            let mut said = BufReader::new(command.stdout.as_mut().expect("a pipe")).lines();
            assert_eq!(said.next().expect("an answer").expect("a line"), "begun");
            command
        });
        managers[primary].end(signal);
        for command in begun {
            let ended = command.wait_with_output().expect("wait for docker");
            assert!(!ended.status.success(), "{signal}, is direct: {is_direct}: {ended:?}");
        }
        managers[primary].restart();
    }
}

/// A suspended primary still accepts connections, but does not respond.
#[test]
#[ignore = "long: a variant of the test for a lost primary"]
fn what_a_hanging_primary_served_ends_with_an_error() {
    let Some(pair) = pair() else { return };
    let primary = await_primary(&pair.managers, PATIENCE);
    let asked = &pair.managers[1 - primary];
    let script = ["sh", "-c", "echo begun; sleep 1000"];
    asked.docker(&[&["run", "--detach", "--name", "one", IMAGE][..], &script].concat()).ok();
    let followers = [
        &["events"][..],
        &["logs", "--follow", "one"],
        &[&["exec", "one"][..], &script].concat(),
        &["wait", "one"],
    ];
    let mut followers = followers.map(|words| {
        let output = pair.lab.directory().join(words[0]);
        let mut command = asked.docker_command(words);
        let file = File::create(&output).expect("a file");
        let child = command.stdin(Stdio::null()).stdout(file).stderr(Stdio::null()).spawn();
        if words[0] != "wait" {
            wait_until(PATIENCE, &format!("{words:?} to say something"), || {
                // Causes an event.
                asked.docker(&["exec", "one", "true"]).ok();
                (!fs::read(&output).expect("read").is_empty()).then_some(())
            });
        }
        (words[0].to_owned(), child.expect("start docker"))
    });
    pair.managers[primary].signal(Signal::SIGSTOP);
    for (name, follower) in &mut followers {
        let ended = wait_until(PATIENCE, &format!("{name} to end"), || {
            follower.try_wait().expect("a child")
        });
        assert!(!ended.success(), "{name}");
    }
    assert_eq!(asked.docker(&["ps", "--no-trunc", FIRST_NAME]).ok(), "node1/one");
}

#[test]
fn what_a_primary_was_asked_is_done_before_it_ends() {
    let Some(mut pair) = pair() else { return };
    let primary = await_primary(&pair.managers, PATIENCE);
    // The first process of a container ignores SIGTERM, so stopping it takes until the timeout.
    let stopping = ["one", "two"].map(|name| {
        let asked = &pair.managers[if name == "one" { primary } else { 1 - primary }];
        asked.docker(&["run", "--detach", "--name", name, IMAGE, "sleep", "1000"]).ok();
        let mut command = asked.docker_command(&["stop", "--time", "6", name]);
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("start docker")
    });
    let kills = ["events", "--since", "60s", "--until", "0s", "--filter", "event=kill"];
    wait_until(PATIENCE, "the engine to hear of both", || {
        (pair.engine.docker(&kills).ok().lines().count() == 2).then_some(())
    });
    pair.managers[primary].signal(Signal::SIGTERM);
    // A request to the other manager waits until that one is the primary.
    let next = &pair.managers[1 - primary];
    next.docker(&["run", "--detach", "--name", "three", IMAGE, "sleep", "1000"]).ok();
    for (name, command) in ["one", "two"].iter().zip(stopping) {
        let ended = command.wait_with_output().expect("wait for docker");
        assert!(ended.status.success(), "{name}: {ended:?}");
    }
    assert_eq!(pair.engine.docker(&["ps", "--no-trunc", FIRST_NAME]).ok(), "three");
    pair.managers[primary].end(Signal::SIGTERM);
}
