//! Data written by a released version can be opened completely.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use swarm_testkit::{Daemon, Engine, Lab, Output, require, swarm_binary, wait_until};

use swarm_e2e::{PATIENCE, await_output, await_running, can_run, services};

/// Starts a daemon with the archived data, on a host like the one that wrote it.
fn open(archive: &str) -> (Lab, Daemon) {
    let lab = Lab::new();
    let host = lab.host("old");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("data").join(archive);
    let mut tar = Command::new("tar");
    // Overlayfs marks a directory that was replaced with an attribute.
    tar.args(["--numeric-owner", "--xattrs", "--xattrs-include=trusted.overlay.*"]);
    Output::of(tar.arg("-C").arg(host.directory()).arg("-xzf").arg(archive)).ok();
    (lab, Daemon::start(host, &[]))
}

fn can_open() -> bool {
    require(cfg!(target_arch = "x86_64"), "the image's program needs x86_64") && can_run()
}

#[test]
fn format_1_opens_completely() {
    if !can_open() {
        return;
    }
    let (_lab, mut daemon) = open("format-1.tar.gz");
    // Twice: the second start must open what the first one changed.
    for _ in 0..2 {
        check(&daemon);
        assert_eq!(daemon.stop(), 0);
        daemon.restart();
    }
}

#[track_caller]
fn check(daemon: &Daemon) {
    let line = |arguments: &[&str]| daemon.docker(arguments).ok();
    await_output(
        daemon,
        &["node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"],
        |output| output.trim() == "old Leader",
    );
    assert_eq!(line(&["info", "--format", "{{.Swarm.Cluster.ID}}"]), "03aqdg58xp3gio0e51ehvpnna");
    assert_eq!(services(daemon), ["everywhere", "nightly", "web"]);
    // The cluster was founded without an ingress network.
    let overlays = ["network", "ls", "--filter", "driver=overlay", "--format", "{{.Name}}"];
    await_output(daemon, &overlays, |output| output.trim() == "ingress");
    await_running(daemon, "web", 2);
    await_running(daemon, "everywhere", 1);
    let inspected = |what: &[&str], format: &str| line(&[what, &["--format", format]].concat());
    let environment = inspected(
        &["service", "inspect", "web"],
        "{{.Spec.TaskTemplate.ContainerSpec.Env}} {{.Spec.Labels}} {{.PreviousSpec.Labels}}",
    );
    let expected = "[SECRET=known-secret-of-the-service VERSION=2] map[tier:front] map[tier:front]";
    assert_eq!(environment, expected);
    assert_eq!(line(&["secret", "ls", "--format", "{{.Name}}"]), "password");
    assert_eq!(
        inspected(&["config", "inspect", "settings"], "{{json .Spec.Data}}"),
        "\"cGxhaW4K\""
    );
    assert_eq!(inspected(&["node", "inspect", "self"], "{{.Spec.Labels}}"), "map[rack:7]");
    assert_eq!(
        inspected(&["image", "inspect", "old:1"], "{{.Config.Labels}}"),
        "map[made:by-import]"
    );
    // The machine was off, so the container was restarted.
    await_output(daemon, &["inspect", "--format", "{{.State.Status}}", "kept"], |output| {
        output.trim() == "running"
    });
    let logs = await_output(daemon, &["logs", "kept"], |output| output.lines().count() >= 2);
    assert!(logs.lines().all(|line| line == "old data"), "{logs} within {PATIENCE:?}");
    let volume = inspected(&["volume", "inspect", "kept"], "{{.Labels}} {{.Mountpoint}}");
    let (labels, directory) = volume.split_once("] ").expect("two fields");
    assert_eq!(labels, "map[kept:yes");
    // The path must be in the data root that was opened.
    assert!(Path::new(directory).starts_with(daemon.data_root()), "{directory}");
    let content = std::fs::read_to_string(Path::new(directory).join("file"));
    assert_eq!(content.expect("the volume's file"), "from the image\n");
}

#[test]
fn every_container_of_098b326_starts() {
    check_recording("released/098b326.tar.gz", Counts { containers: 23, tasks: 3 });
}

#[test]
fn every_container_of_a07f7e5b_starts() {
    check_recording("released/a07f7e5b.tar.gz", Counts { containers: 53, tasks: 5 });
}

#[test]
fn every_container_of_bbc6ac3e_starts() {
    check_recording("released/bbc6ac3e.tar.gz", Counts { containers: 53, tasks: 6 });
}

#[test]
fn every_container_of_ddca0a00_starts() {
    check_recording("released/ddca0a00.tar.gz", Counts { containers: 53, tasks: 6 });
}

#[test]
fn every_container_of_0_3_0_starts() {
    check_recording("released/0.3.0.tar.gz", Counts { containers: 53, tasks: 6 });
}

#[test]
fn every_container_of_0_4_0_starts_and_its_release_can_be_rolled_back() {
    let counts = Counts { containers: 53, tasks: 7 };
    let Some((_lab, daemon)) = check_recording("released/0.4.0.tar.gz", counts) else { return };
    swarm(&daemon, &["rollback", "-p", "blog"]).ok();
    let read = |path| swarm(&daemon, &["exec", "-p", "blog", "pages", "/old", "cat", path]).ok();
    let files = ["/pages/index", "/run/secrets/token", "/data/comments"].map(read);
    assert_eq!(files, ["page 1", "token 1", "a comment"]);
}

/// a07f7e5b rewrote the records that it found, so they no longer look like those of the first release.
#[test]
#[ignore = "long: a variant of the test for 098b326"]
fn every_container_of_098b326_starts_after_a07f7e5b_used_it() {
    check_recording("released/098b326-then-a07f7e5b.tar.gz", Counts { containers: 23, tasks: 3 });
}

/// How much an archive of `data/released/record` holds.
#[derive(Clone, Copy)]
struct Counts {
    /// The containers that are not tasks.
    containers: usize,
    /// The tasks that the services ask for.
    tasks: usize,
}

/// Returns the host and its daemon, unless this machine can't run the test.
fn check_recording(archive: &str, counts: Counts) -> Option<(Lab, Daemon)> {
    if !can_open() {
        return None;
    }
    let (lab, mut daemon) = open(archive);
    await_restart_policies(&daemon);
    let names = start_everything(&daemon, counts);

    // The second daemon must read what the first one changed. Containers outlive a daemon, so they are stopped first.
    Output::of(daemon.docker_command(&["stop"]).args(&names)).ok();
    assert_eq!(daemon.stop(), 0);
    daemon.restart();
    start_everything(&daemon, counts);
    Some((lab, daemon))
}

/// Waits for the containers that must start by themselves after a power failure.
fn await_restart_policies(daemon: &Daemon) {
    let states = ["ps", "--all", "--filter", "label=restarts=yes", "--format", "{{.State}}"];
    await_output(daemon, &states, |output| {
        !output.is_empty() && output.lines().all(|state| state == "running")
    });
}

/// Starts each container, checks all objects, and returns the names of the containers.
fn start_everything(daemon: &Daemon, counts: Counts) -> Vec<String> {
    // Containers on overlay networks need the manager.
    let managers = ["node", "ls", "--format", "{{.ManagerStatus}}"];
    await_output(daemon, &managers, |output| output.trim() == "Leader");

    // Oldest first, because a container needs those that it links to or shares a network with.
    let list = ["ps", "--all", "--filter", "label=networks", "--format", "{{.Names}}"];
    let listed = daemon.docker(&list).ok();
    let names: Vec<String> = listed.lines().rev().map(str::to_owned).collect();
    assert_eq!(names.len(), counts.containers, "{names:?}");
    Output::of(daemon.docker_command(&["start"]).args(&names)).ok();

    let inspected = Output::of(daemon.docker_command(&["container", "inspect"]).args(&names)).ok();
    let containers: Vec<Value> = serde_json::from_str(&inspected).expect("a list of containers");
    for container in &containers {
        assert_runs_on_its_networks(container);
    }

    // Count containers, since the manager at first reports the tasks from before the power failure as running.
    let tasks = ["ps", "--quiet", "--filter", "label=com.docker.swarm.task.id"];
    await_output(daemon, &tasks, |output| output.lines().count() == counts.tasks);
    await_expected_lines(daemon);
    names
}

/// Asserts that a container runs on the networks that its label `networks` names.
fn assert_runs_on_its_networks(container: &Value) {
    let name = &container["Name"];
    assert_eq!(container["State"]["Status"], "running", "{name}");

    let networks = container["NetworkSettings"]["Networks"].as_object().expect("the networks");
    let mut network_names: Vec<&str> = networks.keys().map(String::as_str).collect();
    network_names.sort_unstable();
    assert_eq!(container["Config"]["Labels"]["networks"], network_names.join(","), "{name}");

    // The kernel must agree: the routing table of the container's namespace lists its own addresses.
    let path = format!("/proc/{}/net/fib_trie", container["State"]["Pid"]);
    let routes = std::fs::read_to_string(path).expect("the container's routes");
    for (network, endpoint) in networks {
        if network == "host" || network == "none" {
            continue;
        }
        let address = endpoint["IPAddress"].as_str().expect("an address");
        assert!(routes.contains(&format!("-- {address}\n")), "{name} on {network}: {routes}");
    }
}

/// Runs each command in the archive's file `expected`, and waits until it prints the lines that follow it there.
fn await_expected_lines(daemon: &Daemon) {
    let path = daemon.host().directory().join("expected");
    let expected = std::fs::read_to_string(path).expect("the archive's expectations");
    for section in expected.split("$ ").skip(1) {
        let (command, lines) = section.split_once('\n').expect("a command and its lines");
        let arguments: Vec<&str> = command.split(' ').collect();
        if let ["swarm", arguments @ ..] = arguments.as_slice() {
            wait_until(PATIENCE, &format!("{command} to print {lines}"), || {
                swarm(daemon, arguments).stdout.contains(lines.trim()).then_some(())
            });
        } else {
            await_output(daemon, &arguments, |output| has_lines(output, lines));
        }
    }
}

fn swarm(daemon: &Daemon, arguments: &[&str]) -> Output {
    let host = format!("unix://{}", daemon.socket().display());
    Output::of(Command::new(swarm_binary()).args(arguments).env("DOCKER_HOST", host))
}

/// Other lines are allowed: logs grow, and a newer daemon adds objects such as the ingress network.
fn has_lines(output: &str, wanted: &str) -> bool {
    wanted.lines().all(|line| output.lines().any(|printed| printed == line))
}
