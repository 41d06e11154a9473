//! `docker exec`, `cp`, `stats`, `top`, `logs` and `attach` on a manager, for tasks on other nodes.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Stdio};

use swarm_e2e::{IMAGE, PATIENCE, await_output, await_running, can_run, file, request};
use swarm_testkit::{Cluster, Daemon, Engine, busybox_image_tar, wait_until};

/// Three managers, and the service `web` with one task on the worker `node4`.
fn cluster() -> Cluster {
    let cluster = Cluster::swarm_of(3, 1);
    cluster.load(&busybox_image_tar(IMAGE));
    let flags = "service create --detach --no-resolve-image --name web --constraint node.role==worker --init";
    let script = "echo started; while sleep 0.2; do echo tick >&2; done";
    cluster[0].docker_line_with(flags, &[IMAGE, "sh", "-c", script]).ok();
    await_running(&cluster[0], "web", 1);
    cluster
}

fn spawn(daemon: &Daemon, arguments: &[&str]) -> Child {
    let mut command = daemon.docker_command(arguments);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("starts")
}

fn first_line(from: impl std::io::Read) -> String {
    let mut line = String::new();
    BufReader::new(from).read_line(&mut line).expect("reads");
    line
}

#[test]
fn any_manager_reaches_a_task_on_a_worker() {
    if !can_run() {
        return;
    }
    let cluster = cluster();
    let follower = &cluster[1];
    let worker = &cluster[3];
    let id = worker.docker(&["ps", "--quiet"]).ok();
    let name = worker.docker(&["ps", "--format", "{{.Names}}"]).ok();
    for (manager, reference) in cluster.daemons().iter().zip(["web.1", &id, &name]) {
        assert_eq!(manager.docker(&["exec", reference, "hostname"]).ok(), id, "{reference}");
    }
    let mut failing = follower.docker_command(&["exec", "web.1", "sh", "-c", "exit 7"]);
    assert_eq!(failing.status().expect("runs").code(), Some(7));

    // Many windows in both directions, and the end of the input.
    let text = "0123456789abcde\n".repeat(200_000);
    let echoed = follower.docker_given(&["exec", "--interactive", "web.1", "cat"], &text).ok();
    assert!(echoed == text.trim_end(), "{} bytes", echoed.len());
    let source = file(&cluster, "source", text.as_bytes());
    let copy = source.with_file_name("copy");
    follower.docker(&["cp", source.to_str().expect("plain"), "web.1:/copied"]).ok();
    follower.docker(&["cp", "web.1:/copied", copy.to_str().expect("plain")]).ok();
    assert!(fs::read_to_string(copy).expect("reads") == text);
    assert!(follower.docker(&["cp", "web.1:/missing", "-"]).refused().contains("/missing"));

    assert_eq!(follower.docker(&["logs", "web.1"]).ok(), "started");
    assert!(follower.docker(&["top", "web.1"]).ok().contains("while sleep"));
    assert_eq!(
        follower.docker(&["stats", "--no-stream", "--format", "{{.Name}}", "web.1"]).ok(),
        name
    );
    assert!(follower.docker(&["diff", "web.1"]).ok().contains("A /copied"));
    let mut attached = spawn(follower, &["attach", "--no-stdin", "web.1"]);
    assert_eq!(first_line(attached.stderr.take().expect("piped")), "tick\n");
    attached.kill().and_then(|()| attached.wait()).expect("ends");

    // Readers that stall hold up neither the node's session nor other tunnels.
    // The writers outlive their clients. Endless ones would take the processors from the managers.
    let writer = ["exec", "web.1", "sh", "-c", "echo y; head -c 50000000 /dev/zero"];
    let mut stalled = [(); 6].map(|()| spawn(follower, &writer));
    for child in &mut stalled {
        assert_eq!(first_line(child.stdout.as_mut().expect("piped")), "y\n");
    }
    follower.docker(&["service", "scale", "--detach", "web=2"]).ok();
    await_running(follower, "web", 2);
    follower.docker(&["exec", "web.2", "true"]).ok();
    for mut child in stalled {
        child.kill().and_then(|()| child.wait()).expect("ends");
    }

    // Tasks of global services are named after their nodes; the manager's own task needs no tunnel.
    let flags = "service create --detach --no-resolve-image --name all --mode global --hostname {{.Node.Hostname}}";
    follower.docker_line_with(flags, &[IMAGE, "sleep", "1d"]).ok();
    await_running(follower, "all", 4);
    for node in ["node1", "node2", "node4"] {
        assert_eq!(follower.docker(&["exec", &format!("all.{node}"), "hostname"]).ok(), node);
    }
}

#[test]
fn tunnels_reach_nothing_else_and_report_their_loss() {
    if !can_run() {
        return;
    }
    let mut cluster = cluster();
    let manager = &cluster[1];
    let worker = &cluster[3];
    let task = manager.docker(&["service", "ps", "--quiet", "--no-trunc", "web"]).ok();
    assert_eq!(manager.inspect(&task, "{{.Slot}}"), "1");
    assert_eq!(manager.inspect("web", "{{.Spec.Name}}"), "web");

    let own = worker.docker(&["run", "--detach", "--name", "own.1", IMAGE, "sleep", "1d"]).ok();
    for (daemon, line) in [
        (manager, "exec web.2 true"),
        (manager, "exec own.1 true"),
        (manager, &format!("exec {own} true")),
        (manager, "stop web.1"),
        (manager, "rm web.1"),
        (worker, "exec web.1 true"),
    ] {
        let output = daemon.docker_line(line).refused();
        assert!(output.contains("No such container"), "{line}: {output}");
    }
    let output = manager.docker(&["exec", "--privileged", "web.1", "true"]).refused();
    assert!(output.contains("privileged mode not allowed on the task's node"), "{output}");
    let (_, exec) = request(worker, "POST", "/containers/own.1/exec", br#"{"Cmd":["true"]}"#);
    let path = format!("/exec/{task}-{}/start", exec["Id"].as_str().expect("an ID"));
    assert_eq!(request(manager, "POST", &path, br#"{"Detach":true}"#).0, 403);

    // An interrupted command must not look like a successful one.
    let mut shell = spawn(manager, &["exec", "--interactive", "web.1", "sh"]);
    let mut input = shell.stdin.take().expect("piped");
    input.write_all(b"echo here; sleep 1d\n").expect("writes");
    assert_eq!(first_line(shell.stdout.as_mut().expect("piped")), "here\n");
    cluster[0].kill();
    let output = shell.wait_with_output().expect("ends");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("was lost"), "{error}");

    wait_until(PATIENCE, "a tunnel through the new leader", || {
        cluster[1].docker(&["exec", "web.1", "true"]).success().then_some(())
    });
    cluster[3].kill();
    await_output(&cluster[2], &["exec", "web.1", "true"], |it| it.contains("node node4 is down"));
}
