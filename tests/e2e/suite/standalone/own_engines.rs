//! A standalone manager with this project's own daemons as engines, for everything that they support.

use swarm_testkit::{Daemon, Engine, Lab, busybox_image_tar};

use crate::standalone::basics::Manager;
use swarm_e2e::{IMAGE, can_run};

/// Starts two of our daemons and their manager, and waits until both are healthy.
pub(crate) fn pool(lab: &Lab) -> ([Daemon; 2], Manager) {
    let daemons = ["node1", "node2"].map(|name| {
        let host = lab.host(name);
        let listen = format!("--host=tcp://{}:2375", host.address());
        Daemon::start(host, &[&listen])
    });
    let list = daemons.each_ref().map(|daemon| format!("{}:2375", daemon.host().address()));
    let manager = Manager::start(lab.host("manager"), &[], &list.join(","));
    manager.await_status(&["Healthy"; 2]);
    (daemons, manager)
}

#[test]
fn our_own_daemons_are_engines_too() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let (_daemons, manager) = pool(&lab);
    let tar = lab.directory().join("image.tar");
    std::fs::write(&tar, busybox_image_tar(IMAGE)).expect("write the image");
    let tar = tar.display().to_string();
    // Commands with their expected output.
    for (line, expect) in [
        (format!("load --input {tar}"), "node2: Loaded image: alpine:latest"),
        ("run --detach --name one --memory 20m alpine sleep 1000".into(), ""),
        ("run --detach --name two --env affinity:container!=one alpine sleep 1000".into(), ""),
        (
            "run --detach --name three --env constraint:node==node2 -p 8080:80 alpine echo x"
                .into(),
            "",
        ),
        (
            "ps --all --no-trunc --filter node=node2 --filter name=three --format {{.Names}}"
                .into(),
            "node2/three",
        ),
        ("ps --all --filter name=three --format {{.Names}}".into(), "three"),
        ("wait three".into(), "0"),
        ("logs three".into(), "x"),
        ("inspect --format {{.Node.Name}} three".into(), "node2"),
        ("rename one uno".into(), ""),
        ("restart --time 0 uno".into(), "uno"),
        ("kill uno".into(), "uno"),
        ("rm --force uno".into(), "uno"),
        ("run --rm alpine echo through".into(), "through"),
        ("tag alpine other:1".into(), ""),
        ("images --format {{.Repository}}:{{.Tag}}".into(), "other:1"),
        ("history alpine".into(), "busybox"),
        (format!("import {tar} flat:1"), "node1: sha256:"),
        ("rmi other:1".into(), "Untagged: other:1"),
        ("volume create node1/own".into(), "own"),
        ("volume ls --quiet".into(), "node1/own"),
        ("volume inspect --format {{.Driver}} node1/own".into(), "local"),
        ("volume rm node1/own".into(), "own"),
        ("network ls --filter node=node1 --format {{.Name}}".into(), "node1/bridge"),
        // The CLI sends whole seconds, rounded down.
        (
            "events --since 1h --until=-1s --filter event=start --filter container=two".into(),
            "node.name",
        ),
        ("exec two echo inside".into(), "inside"),
        ("top two".into(), "PID"),
        ("info --format {{.Images}}".into(), "4"),
    ] {
        let said = manager.docker_line(&line).ok();
        assert!(said.contains(expect), "{line}: {said}");
    }
    assert_ne!(manager.node_of("two"), "");
    for line in ["commit two snap", "pause two", "unpause two"] {
        manager.docker_line(line).ok();
    }
    // Unsupported requests return the daemon's error, and don't affect the engine's health.
    let said = manager.docker(&["create", "--storage-opt", "size=1G", IMAGE, "true"]).refused();
    assert!(said.contains("is not supported"), "{said}");
    manager.await_status(&["Healthy"; 2]);
}
