//! The labels `swarm.ready.*`: a check decides whether a task gets traffic, and never stops it.

use std::collections::BTreeSet;

use swarm_e2e::{PATIENCE, await_output, await_running, can_run};
use swarm_testkit::{Daemon, Engine, wait_until};

use crate::support::probe::{self, IMAGE, Place};

const PORT: u16 = 8080;

/// Waits until the tasks of `web` that should run show these names, states and errors.
#[track_caller]
fn await_tasks(manager: &Daemon, expect: &[&str]) {
    let format = "{{.Name}} {{index (split .CurrentState \" \") 0}} {{.Error}}";
    let filter = "desired-state=running";
    let arguments = ["service", "ps", "web", "--no-trunc", "--filter", filter, "--format", format];
    await_output(manager, &arguments, |text| {
        text.lines().map(str::trim).eq(expect.iter().copied())
    });
}

/// Waits until exactly these tasks answer on the published port of every node, and have their name.
#[track_caller]
fn await_serving(nodes: &[Daemon], expect: &[&str]) {
    for node in nodes {
        let place = Place::host(node.host());
        wait_until(PATIENCE, &format!("only {expect:?} to answer"), || {
            let ask = |_| place.ask((node.host().address(), PORT)).map(|answer| answer.host).ok();
            let hosts: BTreeSet<String> = (0..30).map(ask).collect::<Option<_>>()?;
            hosts.iter().eq(expect).then_some(())
        });
        let task = node.docker_line("ps --quiet --latest --filter status=running").ok();
        let place = Place::container(node, &task);
        wait_until(PATIENCE, "the names of the ready tasks", || {
            (place.resolve("tasks.web").ok()?.len() == expect.len()).then_some(())
        });
    }
}

#[test]
fn only_ready_tasks_get_traffic() {
    if !can_run() {
        return;
    }
    let mut cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    manager.docker_line("network create --driver overlay net").ok();
    let create = "service create --detach --no-resolve-image --name web --network net --replicas 2 \
        --replicas-max-per-node 1 --hostname slot{{.Task.Slot}} --publish 8080:80 --label swarm.ready.interval=100ms";
    let output = manager.docker_line(&format!("{create} {IMAGE}")).refused();
    assert!(output.contains("needs swarm.ready.command or swarm.ready.http"), "{output}");
    let script = "mkdir /www; httpd -h /www -p 127.0.0.1:81; exec probe --tcp 80";
    let rest = ["--label", "swarm.ready.http=81/ready", IMAGE, "sh", "-c", script];
    manager.docker_line_with(create, &rest).ok();
    let starting = |slot| format!("web.{slot} Starting \"not ready: ");
    await_output(
        manager,
        &[
            "service",
            "ps",
            "--no-trunc",
            "--format",
            "{{.Name}} {{printf \"%.8s\" .CurrentState}} {{.Error}}",
            "web",
        ],
        |text| text.contains(&starting(1)) && text.contains(&starting(2)),
    );

    await_output(manager, &["exec", "web.1", "touch", "/www/ready"], str::is_empty);
    await_running(manager, "web", 1);
    await_serving(cluster.daemons(), &["slot1"]);
    await_output(manager, &["exec", "web.2", "touch", "/www/ready"], str::is_empty);
    await_tasks(manager, &["web.1 Running", "web.2 Running"]);
    await_serving(cluster.daemons(), &["slot1", "slot2"]);
    let tasks = manager.docker_line("service ps --quiet web").ok();

    // The task on the worker loses its traffic, also across a restart of its daemon, and gets it back.
    let name = cluster[1].docker_line("ps --format {{.Names}}").ok();
    let (slot, other) = if name.starts_with("web.1.") { (0, "slot2") } else { (1, "slot1") };
    manager.docker_line(&format!("exec {name} rm /www/ready")).ok();
    let unready = format!("web.{} Running \"not ready: status 404 from port 81\"", slot + 1);
    let mut expect = ["web.1 Running", "web.2 Running"];
    expect[slot] = &unready;
    await_tasks(manager, &expect);
    await_serving(cluster.daemons(), &[other]);
    cluster[1].kill();
    cluster[1].restart();
    await_serving(cluster.daemons(), &[other]);
    cluster[1].docker_line(&format!("exec {name} touch /www/ready")).ok();
    let manager = &cluster[0];
    await_tasks(manager, &["web.1 Running", "web.2 Running"]);
    await_serving(cluster.daemons(), &["slot1", "slot2"]);
    assert_eq!(manager.docker_line("service ps --quiet web").ok(), tasks, "no task was replaced");

    // A new check replaces the tasks, and the update waits for each to be ready.
    let update = "service update --detach --label-rm swarm.ready.http web --label-add";
    manager.docker_line_with(update, &["swarm.ready.command=test -e /ok"]).ok();
    let errors = ["service", "ps", "--no-trunc", "--format", "{{.Name}} {{.Error}}", "web"];
    let waiting = await_output(manager, &errors, |text| text.contains("the command exited with 1"));
    let waiting = waiting.lines().find(|line| line.contains("not ready")).expect("it is there");
    let (first, second) = if waiting.starts_with("web.1") { (1, 2) } else { (2, 1) };
    await_serving(cluster.daemons(), &[&format!("slot{second}")]);
    manager.docker_line(&format!("exec web.{first} touch /ok")).ok();
    // The other task is replaced next. Its node has no container to ask from until then.
    let next = format!("web.{second} \"not ready: the command exited with 1");
    await_output(manager, &errors, |text| text.contains(&next));
    await_serving(cluster.daemons(), &[&format!("slot{first}")]);
}
