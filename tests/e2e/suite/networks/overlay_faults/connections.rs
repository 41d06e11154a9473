//! What becomes of open TCP connections to virtual IPs and ingress ports.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpListener};

use swarm_e2e::{PATIENCE, can_run};
use swarm_testkit::{Engine, wait_until};

use super::site::{Site, create_probes, ensure, eventually, in_router};
use crate::support::probe::Place;

/// Reads how long the kernel will remember the connections, instead of waiting for it to forget them.
#[test]
fn a_half_closed_connection_waits_long_for_its_answer() {
    if !can_run() {
        return;
    }
    let site = Site::start(1, 0, "");
    let node = &site.cluster[0];
    create_probes(node, "web", "-p 8080:80 -p 8081:81");
    Place::host(&site.outside).await_answer(site.entry_points(8080)[0]);
    let task = Place::container(node, &node.docker_line("ps --quiet --filter name=^web\\.").ok());
    let listener = task.enter(|| TcpListener::bind("0.0.0.0:81")).expect("a listener");
    let virtual_ip =
        wait_until(PATIENCE, "the virtual IP", || site.callers[0].resolve("web").ok()?.pop());
    site.callers[0].await_answer((virtual_ip, 80));
    let list = "grep -h CLOSE_WAIT /proc/net/nf_conntrack";
    let in_host = || node.host().shell(list).ok();
    let in_net = || in_router(node, "net", list);
    let in_ingress = || in_router(node, "ingress", list);
    let ways: [(_, _, &[&dyn Fn() -> String]); 2] = [
        (&site.callers[0], (virtual_ip, 81), &[&in_net]),
        (&Place::host(&site.outside), (node.host().address(), 8081), &[&in_host, &in_ingress]),
    ];
    for (from, to, tables) in ways {
        let mut client = from.connect(to).expect("a connection").0;
        let (mut server, _) = listener.accept().expect("the client");
        client.shutdown(Shutdown::Write).expect("a half-close");
        server.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        assert_eq!(server.read(&mut [0]).expect("the end"), 0);
        server.write_all(b"x").expect("a first answer");
        client.read_exact(&mut [0]).expect("the first answer");
        for table in tables {
            eventually(|| {
                let flows = table();
                let flow = flows.lines().find(|flow| flow.contains(&format!(" dport={} ", to.1)));
                let seconds = flow.and_then(|flow| flow.split_whitespace().nth(4)?.parse().ok());
                ensure(seconds > Some(3000_u32), || flows.clone())
            });
        }
    }
}

#[test]
fn connections_outlast_a_silence_and_are_reset_once_their_task_is_given_up() {
    if !can_run() {
        return;
    }
    let mut site = Site::start(1, 1, "");
    create_probes(&site.cluster[0], "web", "--constraint node.role==worker -p 8080:80");
    site.await_service("web", 1);
    let virtual_ip = site.callers[0].resolve("web").expect("an address")[0];
    let connections = [
        site.callers[0].connect((virtual_ip, 80)),
        Place::host(&site.outside).connect(site.entry_points(8080)[0]),
    ]
    .map(|connection| connection.expect("a connection"));
    let ask = || {
        connections.each_ref().map(|connection| {
            connection.0.set_read_timeout(Some(PATIENCE)).expect("a timeout");
            connection.ask(1).map(drop).map_err(|error| error.kind())
        })
    };
    assert_eq!(ask(), [Ok(()); 2]);

    site.cluster[1].host().drop_packets("udp dport 4789 drop");
    eventually(|| {
        let log = site.cluster[0].log();
        ensure(log.contains("a node does not answer on the data path"), || log.clone())
    });
    site.cluster[1].host().drop_packets("");
    site.cluster[0].kill();
    site.cluster[0].restart();
    site.await_service("web", 1);
    assert_eq!(ask(), [Ok(()); 2]);

    site.cluster[1].host().cut_off();
    eventually(|| {
        let task = site.on_manager("service ps --quiet --filter desired-state=shutdown web");
        ensure(!task.is_empty(), || "the managers still want the task".to_owned())
    });
    assert_eq!(ask(), [Err(ErrorKind::ConnectionReset); 2]);
}

#[test]
fn an_encrypted_connection_is_reset_if_its_node_is_lost_after_its_task_was_given_up() {
    if !can_run() {
        return;
    }
    let mut site = Site::start(1, 1, "--opt encrypted");
    create_probes(&site.cluster[0], "web", "--constraint node.role==worker -p 8080:80");
    site.await_service("web", 1);
    let virtual_ip = site.callers[0].resolve("web").expect("an address")[0];
    let connection = site.callers[0].connect((virtual_ip, 80)).expect("a connection");
    connection.0.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let ask = || connection.ask(1).map(drop).map_err(|error| error.kind());

    // Nothing but the task may give the manager's node a reason to probe the worker.
    site.cluster[1].docker_line("rm --force caller").ok();
    site.cluster[1].kill();
    eventually(|| {
        let task = site.on_manager("service ps --quiet --filter desired-state=shutdown web");
        ensure(!task.is_empty(), || "the managers still want the task".to_owned())
    });
    assert_eq!(ask(), Ok(()));
    site.cluster[1].host().cut_off();
    assert_eq!(ask(), Err(ErrorKind::ConnectionReset));
}
