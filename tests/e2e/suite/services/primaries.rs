//! The labels `swarm.primary.*`: a check selects the task to which a service leads.

use std::io::{ErrorKind, Read as _};
use std::net::SocketAddr;

use swarm_e2e::{PATIENCE, await_output, await_running, await_task_error, can_run};
use swarm_testkit::{Daemon, Engine, Host, wait_until};

use crate::support::probe::{self, Connection, IMAGE, Place};

const PORT: u16 = 8080;

/// A client, and the address under which it knows the service.
type Way = (Place, SocketAddr);

/// Creates `db`, whose tasks are the primary while they have the file `/primary`.
fn create(manager: &Daemon) {
    manager.docker_line("network create --driver overlay --attachable net").ok();
    let create = format!(
        "service create --detach --no-resolve-image --name db --network net --replicas 3 --publish {PORT}:80 \
         --hostname db{{{{.Task.Slot}}}} --stop-signal KILL --update-monitor 100ms \
         --label swarm.primary.interval=200ms --label swarm.ready.interval=200ms"
    );
    let unready = "--label=swarm.ready.command=test ! -e /unready";
    let output = manager.docker_line_with(&create, &[unready, IMAGE]).refused();
    assert!(output.contains("needs swarm.primary.command or swarm.primary.http"), "{output}");
    let primary = "--label=swarm.primary.command=test -e /primary";
    manager.docker_line_with(&create, &[unready, primary, IMAGE, "probe", "--tcp", "80"]).ok();
    await_running(manager, "db", 3);
}

/// The virtual IP from a new container on the node, and the node's published port from outside.
fn ways_through(outside: &Host, node: &Daemon) -> [Way; 2] {
    let client = node.docker_line(&format!("run --detach --network net {IMAGE} sleep 1000")).ok();
    let inside = Place::container(node, &client);
    let address = wait_until(PATIENCE, "the name", || inside.resolve("db").ok()?.pop());
    let way = (Place::host(outside), (node.host().address(), PORT).into());
    [(inside, (address, 80).into()), way]
}

fn exec(manager: &Daemon, line: &str) {
    manager.docker_line(&format!("exec {line}")).ok();
}

/// Waits until every way leads only to this task, and opens a connection on each.
#[track_caller]
fn connect(ways: &[Way], host: &str) -> Vec<Connection> {
    let open = |(place, to): &Way| {
        wait_until(PATIENCE, &format!("{to} to lead only to {host}"), || {
            (0..10).all(|_| place.ask(*to).is_ok_and(|it| it.host == host)).then_some(())
        });
        let connection = place.with_timeout(PATIENCE).connect(*to).expect("a connection");
        assert_eq!(connection.ask(1).expect("an answer").host, host);
        connection
    };
    ways.iter().map(open).collect()
}

#[track_caller]
fn assert_refused(ways: &[Way]) {
    for (place, to) in ways {
        let error = place.ask(*to).expect_err("no task is the primary");
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "{to}");
    }
}

/// The clients send nothing, like those that wait for an answer.
#[track_caller]
fn assert_reset(connections: Vec<Connection>) {
    for Connection(mut stream) in connections {
        let error = stream.read(&mut [0]).expect_err("a reset");
        assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{stream:?}");
    }
}

/// The fields of the tasks that should run, by slot.
fn tasks(manager: &Daemon, format: &str) -> Vec<String> {
    let ids = manager.docker_line("service ps --quiet --filter desired-state=running db").ok();
    ids.lines().map(|id| manager.inspect(id, format)).collect()
}

#[test]
fn a_service_leads_only_to_its_primary() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    let worker = &cluster[1];
    create(manager);
    let outside = cluster.lab().host("outside");
    let ways = [manager, worker].map(|node| ways_through(&outside, node)).concat();
    for (inside, _) in ways.iter().step_by(2) {
        wait_until(PATIENCE, "the names of the replicas", || {
            let count = |name| inside.resolve(name).map_or(0, |addresses| addresses.len());
            (["tasks.db", "db1", "db2", "db3"].map(count) == [3, 1, 1, 1]).then_some(())
        });
    }
    assert_refused(&ways);

    exec(manager, "db.2 touch /primary");
    let connections = connect(&ways, "db2");
    exec(manager, "db.2 rm /primary");
    assert_reset(connections);
    assert_refused(&ways);
    exec(manager, "db.1 touch /primary");
    let connections = connect(&ways, "db1");

    // A drain stops no member while one on another node is not ready.
    let worker_id = worker.docker_line("info --format {{.Swarm.NodeID}}").ok();
    let nodes = tasks(manager, "{{.NodeID}}");
    let slot_on = |is_worker| {
        1 + nodes.iter().position(|it| (*it == worker_id) == is_worker).expect("a task")
    };
    let staying = slot_on(false);
    exec(manager, &format!("db.{staying} touch /unready"));
    await_task_error(manager, "db", "not ready");
    manager.docker_line(&format!("node update --availability drain {worker_id}")).ok();
    await_task_error(manager, "db", &format!("the drain waits while db.{staying} is down"));
    manager.docker_line(&format!("node update --availability active {worker_id}")).ok();
    exec(manager, &format!("db.{staying} rm /unready"));
    await_output(manager, &["service", "ps", "--format", "{{.Error}}", "db"], |it| {
        it.trim().is_empty()
    });
    for connection in connections {
        assert_eq!(connection.ask(1).expect("the primary keeps its connections").host, "db1");
    }

    manager.docker_line("service update --detach --force db").ok();
    let state = ["service", "inspect", "--format", "{{.UpdateStatus.State}}", "db"];
    await_output(manager, &state, |it| it.trim() == "completed");
    let created = tasks(manager, "{{.CreatedAt}}");
    assert_eq!(created.iter().max(), created.first(), "the update takes the primary last");

    let nodes = tasks(manager, "{{.NodeID}}");
    let slot = 1 + nodes.iter().position(|it| *it == worker_id).expect("a task on the worker");
    exec(manager, &format!("db.{slot} touch /primary"));
    let connections = connect(&ways[..2], &format!("db{slot}"));
    worker.host().cut_off();
    assert_reset(connections);
    assert_refused(&ways[..2]);
}
