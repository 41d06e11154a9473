//! What becomes of open TCP connections to virtual IPs and ingress ports.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener};

use swarm_e2e::{PATIENCE, can_run};
use swarm_testkit::{Engine, wait_until};

use super::site::{Site, create_probes, ensure, eventually, in_router};
use crate::probe::Place;

/// Reads how long the kernel will remember the connections, instead of waiting for it to forget them.
#[test]
fn a_half_closed_connection_waits_long_for_its_answer() {
    if !can_run() {
        return;
    }
    let site = Site::start(1, 0, "");
    let node = &site.cluster[0];
    create_probes(node, "web", "-p 8080:80 -p 8081:81");
    Place::host(&site.outside).await_answer(site.entrances(8080)[0]);
    let task = Place::container(
        node,
        &node.docker_line("ps --quiet --filter name=^web\\.").ok(),
    );
    let listener = task
        .enter(|| TcpListener::bind("0.0.0.0:81"))
        .expect("a listener");
    let virtual_ip = wait_until(PATIENCE, "the virtual IP", || {
        site.callers[0].resolve("web").ok()?.pop()
    });
    site.callers[0].await_answer((virtual_ip, 80));
    let list = "grep -h CLOSE_WAIT /proc/net/nf_conntrack";
    let in_host = || node.host().shell(list).ok();
    let in_net = || in_router(node, "net", list);
    let in_ingress = || in_router(node, "ingress", list);
    let ways: [(_, _, &[&dyn Fn() -> String]); 2] = [
        (&site.callers[0], (virtual_ip, 81), &[&in_net]),
        (
            &Place::host(&site.outside),
            (node.host().address(), 8081),
            &[&in_host, &in_ingress],
        ),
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
                let flow = flows
                    .lines()
                    .find(|flow| flow.contains(&format!(" dport={} ", to.1)));
                let seconds = flow.and_then(|flow| flow.split_whitespace().nth(4)?.parse().ok());
                ensure(seconds > Some(3000_u32), || flows.clone())
            });
        }
    }
}
