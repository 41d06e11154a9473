//! Standalone Swarm when engines are stopped, suspended or cut off: a running container is never stopped in favour of a
//! copy, a container that should run runs exactly once, and names are unique.

use std::time::Duration;

use nix::sys::signal::Signal;
use swarm_testkit::{Engine as _, StockEngine, wait_until};

use crate::standalone::FIRST_NAME;
use crate::standalone::basics::{Manager, pool};
use crate::standalone::lost_engines::{MOVES, throughout};
use swarm_e2e::{IMAGE, PATIENCE, await_output};

const ON_SECOND: [&str; 2] = ["--env", "constraint:node==~node2"];
const NAMES: [&str; 4] = ["ps", "--all", "--no-trunc", FIRST_NAME];
/// How long a manager that loses most of its engines at once must assume that its own network has failed.
const CUT: Duration = Duration::from_secs(15);

/// The IDs of all running containers.
fn running(engines: &[StockEngine]) -> Vec<String> {
    let listed = engines.iter().map(|engine| engine.docker(&["ps", "--quiet", "--no-trunc"]).ok());
    listed.flat_map(|ids| ids.lines().map(str::to_owned).collect::<Vec<_>>()).collect()
}

/// Waits until a container runs on a node.
fn await_on(manager: &Manager, name: &str, node: &str) {
    let asked = ["inspect", "--format", "{{.Node.Name}} {{.State.Running}}", name];
    wait_until(PATIENCE, &format!("{name} to run on {node}"), || {
        let told = manager.docker(&asked);
        (told.success() && told.ok() == format!("{node} true")).then_some(())
    });
}

/// Waits until an engine has created a container and removed it again.
fn await_removal(engine: &StockEngine, name: &str) {
    let filter = format!("container={name}");
    let events = ["events", "--since", "60s", "--until", "0s", "--filter", &filter];
    await_output(engine, &events, |events| {
        events.contains(" create ") && events.contains(" destroy ")
    });
}

#[test]
#[ignore = "long: the simulation covers the same decisions"]
fn what_ends_with_its_engine_runs_again() {
    let Some((_lab, mut engines, manager)) = pool(2) else { return };
    let flags = [&ON_SECOND[..], &MOVES, &["--stop-timeout", "1", "--name"]].concat();
    manager.run_sleeper(&[&flags[..], &["runs"]].concat()).ok();
    manager.run_sleeper(&[&flags[..], &["stopped"]].concat()).ok();
    manager.docker(&["stop", "stopped"]).ok();

    engines[1].stop();
    await_on(&manager, "runs", "node1");
    engines[1].restart();
    manager.await_status(&["Healthy"; 2]);
    await_output(&engines[1], &NAMES, |names| names == "stopped");
    await_output(&engines[0], &NAMES, |names| names == "runs");
    assert_eq!(running(&engines).len(), 1);

    // The engine is back before the container could be rescheduled.
    engines[0].stop();
    engines[0].restart();
    manager.await_status(&["Healthy"; 2]);
    wait_until(PATIENCE, "the container to run", || (running(&engines).len() == 1).then_some(()));
    let names = ["ps", "--no-trunc", FIRST_NAME];
    await_output(&manager, &names, |names| names.ends_with("/runs") && !names.contains('\n'));
}

#[test]
#[ignore = "long: the simulation covers the same decisions"]
fn what_is_stopped_or_removed_stays_so_when_its_original_is_back() {
    let Some((_lab, engines, manager)) = pool(2) else { return };
    for name in ["stopped", "removed", "runs"] {
        manager.run_sleeper(&[&ON_SECOND[..], &MOVES, &["--name", name]].concat()).ok();
    }
    engines[1].host().cut_off();
    for name in ["stopped", "removed", "runs"] {
        await_on(&manager, name, "node1");
    }
    manager.docker(&["stop", "--time", "0", "stopped"]).ok();
    manager.docker(&["rm", "--force", "removed"]).ok();
    engines[1].host().reconnect();
    manager.await_status(&["Healthy"; 2]);
    await_output(&engines[1], &NAMES, |names| names == "runs");
    await_output(&engines[0], &NAMES, |names| names == "stopped");
    throughout(Duration::from_secs(3), || assert_eq!(running(&engines).len(), 1));
    manager.docker(&["start", "stopped"]).ok();
    throughout(Duration::from_secs(3), || assert_eq!(running(&engines).len(), 2));
}

#[test]
#[ignore = "long: it starts several Docker Engines for a rare case"]
fn a_manager_that_loses_most_engines_at_once_moves_nothing() {
    let Some((_lab, engines, manager)) = pool(3) else { return };
    for name in ["one", "two", "three"] {
        manager.run_sleeper(&[&MOVES[..], &["--name", name]].concat()).ok();
    }
    let placed = running(&engines);
    assert_eq!(placed.len(), 3);
    let is_calm = || assert_eq!(running(&engines), placed);

    let others: Vec<_> = engines[1..].iter().map(|engine| engine.host().address()).collect();
    manager.host().deafen(&others);
    manager.await_status(&["Healthy", "Unhealthy", "Unhealthy"]);
    throughout(CUT, is_calm);
    // The engines become reachable again one after the other.
    manager.host().deafen(&others[1..]);
    manager.await_status(&["Healthy", "Healthy", "Unhealthy"]);
    throughout(Duration::from_secs(2), is_calm);
    manager.host().deafen(&[]);
    manager.await_status(&["Healthy"; 3]);
    throughout(Duration::from_secs(3), is_calm);
}

#[test]
fn a_creation_that_failed_leaves_nothing_behind() {
    let Some((_lab, engines, manager)) = pool(2) else { return };
    let create = ["create", "--name", "late", "--env", "constraint:node==node2", IMAGE];
    engines[1].signal(Signal::SIGSTOP);
    manager.docker(&create).refused();
    engines[1].signal(Signal::SIGCONT);
    manager.await_status(&["Healthy"; 2]);
    await_removal(&engines[1], "late");
    await_output(&manager, &NAMES, str::is_empty);
    let id = manager.docker(&create).ok();
    throughout(Duration::from_secs(3), || {
        assert_eq!(engines[1].docker(&["ps", "--all", "--quiet", "--no-trunc"]).ok(), id);
    });
}

#[test]
fn a_name_exists_once_though_another_manager_tried_two_engines() {
    let Some((_lab, engines, mut manager)) = pool(2) else { return };
    engines[1].signal(Signal::SIGSTOP);
    let id =
        manager.docker(&[&["create", "--name", "late"], &ON_SECOND[..], &[IMAGE]].concat()).ok();
    assert_eq!(manager.node_of("late"), "node1");
    // The restarted manager does not know that another engine was asked first.
    manager.restart();
    engines[1].signal(Signal::SIGCONT);
    manager.await_status(&["Healthy"; 2]);
    await_removal(&engines[1], "late");
    assert_eq!(manager.docker(&["ps", "--all", "--quiet", "--no-trunc"]).ok(), id);
}

#[test]
#[ignore = "long: it starts several Docker Engines for a rare case"]
fn containers_that_share_something_move_together() {
    let Some((_lab, engines, manager)) = pool(2) else { return };
    let run = |name: &str, flags: &[&str]| {
        manager.run_sleeper(&[&["--name", name], &MOVES[..], flags].concat()).ok();
    };
    run("base", &[&ON_SECOND[..], &["--ipc", "shareable", "--volume", "/data"]].concat());
    run("net", &["--network", "container:base"]);
    run("spaces", &["--ipc", "container:base", "--pid", "container:base"]);
    run("volumes", &["--volumes-from", "base:ro"]);
    run("link", &["--link", "base:store"]);
    let all = ["base", "net", "spaces", "volumes", "link"];
    for name in all {
        assert_eq!(manager.node_of(name), "node2", "{name}");
    }
    engines[1].host().cut_off();
    for name in all {
        await_on(&manager, name, "node1");
    }
}
