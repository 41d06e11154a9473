//! What remains in the kernel and in the store after a crash, and after a node has left.

use std::process::Stdio;
use std::time::Duration;

use swarm_e2e::{PATIENCE, can_run};
use swarm_testkit::{Daemon, Engine, wait_until, words};

use super::site::{Site, create_probes, ensure, eventually, in_router};
use super::truth::get;
use crate::support::probe::IMAGE;

const LINKS: &str = "ip -brief link | cut -d ' ' -f 1 | cut -d @ -f 1";

#[test]
#[ignore = "long: many rounds of crashes"]
fn a_crash_during_starts_leaks_nothing() {
    if !can_run() {
        return;
    }
    // The subnet has 13 addresses besides the gateway. The two callers and the virtual IP leave 10.
    let mut site = Site::start(1, 1, "--subnet 10.9.0.0/28");
    create_probes(&site.cluster[0], "web", "--constraint node.role==worker -p 8080:80");
    site.await_service("web", 1);
    let count_links = |node: &Daemon| {
        [
            node.host().strict_shell(LINKS).ok(),
            in_router(node, "net", LINKS),
            in_router(node, "ingress", LINKS),
        ]
        .map(|links| links.lines().count())
    };
    let before = count_links(&site.cluster[1]);

    // Each round kills the daemon at another point of the starts.
    for delay_ms in [0, 20, 50, 100, 200] {
        let node = &site.cluster[1];
        let line = format!("run --detach --label extra --network net {IMAGE} probe");
        let start = |_| {
            let mut command = node.docker_command(&words(&line));
            command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("run the CLI")
        };
        let count = || get(node, "/containers/json?all=1").ok()?.as_array().map(Vec::len);
        let known = count();
        site.on_manager("service scale --detach web=4");
        let clients: Vec<_> = (0..3).map(start).collect();
        wait_until(PATIENCE, "a new container", || (count() > known).then_some(()));
        std::thread::sleep(Duration::from_millis(delay_ms));
        site.cluster[1].kill();
        clients.into_iter().for_each(|mut client| drop(client.wait()));
        site.cluster[1].restart();
        site.await_service("web", 4);
        site.await_agreement();

        let node = &site.cluster[1];
        for container in node.docker_line("ps --all --quiet --filter label=extra").ok().lines() {
            node.docker_line(&format!("rm --force {container}")).ok();
        }
        site.on_manager("service scale --detach web=1");
        site.await_service("web", 1);
        eventually(|| {
            let after = count_links(node);
            ensure(after == before, || format!("{after:?} links instead of {before:?}"))
        });
    }

    site.on_manager("service scale --detach web=10");
    site.await_service("web", 10);
    site.on_manager("service rm web");
    site.cluster.daemons().iter().for_each(|node| drop(node.docker_line("rm --force caller").ok()));
    // An attachment would keep the network in use.
    eventually(|| {
        let removed = site.cluster[0].docker(&["network", "rm", "net"]);
        ensure(removed.success(), || removed.to_string())
    });
    site.cluster.daemons().iter().for_each(await_no_remains);
}

#[test]
fn a_node_that_leaves_keeps_nothing() {
    if !can_run() {
        return;
    }
    let mut site = Site::start(1, 2, "--opt encrypted");
    create_probes(&site.cluster[0], "web", "--mode global -p 8080:80 -p 8080:80/udp");
    site.await_service("web", 3);
    assert!(remains(&site.cluster[2]).lines().count() >= 6, "{}", remains(&site.cluster[2]));
    // This daemon must also remove what its predecessor made.
    site.cluster[1].kill();
    site.cluster[1].restart();
    for node in site.cluster.daemons().iter().rev() {
        node.docker_line("swarm leave --force").ok();
        await_no_remains(node);
    }
}

#[track_caller]
fn await_no_remains(node: &Daemon) {
    eventually(|| {
        let remains = remains(node);
        ensure(remains.is_empty(), || format!("{} still has:\n{remains}", node.host().name()))
    });
}

/// The namespaces, links, tables and sockets that overlay networks have on a host. As in Docker, the gateway bridge stays.
fn remains(node: &Daemon) -> String {
    let script = format!(
        "grep -o '{}/exec/routers/[^ ]*' /proc/self/mounts || true
        {LINKS} | grep '^swarm_ingress\\|^veth' || true
        nft list ruleset | grep 'swarm.ingress' || true
        ss --no-header --all --numeric --tcp --udp | grep ':\\(4789\\|4790\\|8080\\) ' | grep -v TIME-WAIT || true",
        node.host().directory().display()
    );
    node.host().strict_shell(&script).ok()
}
