//! Requests between the two kinds of nodes while the leader changes from one kind to the other.

#![expect(clippy::print_stderr, reason = "`--nocapture` shows the figures")]

use std::io::{self, Read as _, Write as _};

use swarm_e2e::{PATIENCE, await_running};
use swarm_testkit::{Engine, Lab, Software, wait_until};

use super::site::{
    PORT, Traffic, await_reach, can_mix, create_network, init, join, ours, server, stock, task_of,
};
use crate::support::probe::Place;

const SERVICES: [&str; 2] = ["front", "back"];
/// One of each kind of worker, and our manager that stays.
const HOSTS: usize = 3;

/// Fetches the page of every task of a service, whose number must not change.
fn fetch_all(from: &Place, service: &str) -> io::Result<()> {
    let addresses = from.resolve(service)?;
    if addresses.len() != HOSTS {
        return Err(io::Error::other(format!("{service} has the addresses {addresses:?}")));
    }
    addresses.into_iter().try_for_each(|address| {
        let mut stream = from.connect((address, PORT))?.0;
        let mut page = String::new();
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut page)?;
        if page.contains("nginx on") { Ok(()) } else { Err(io::Error::other(page)) }
    })
}

fn await_leader(manager: &impl Engine, is_wanted: fn(&str) -> bool) {
    wait_until(PATIENCE * 4, "the next leader", || {
        let listed =
            manager.docker(&["node", "ls", "--format", "{{.ManagerStatus}} {{.Hostname}}"]);
        let listed = listed.success().then(|| listed.ok())?;
        listed.lines().filter_map(|line| line.strip_prefix("Leader ")).any(is_wanted).then_some(())
    });
}

#[test]
#[ignore = "long: elections with stock managers take ten seconds or more"]
fn no_request_fails_while_the_lead_goes_from_stock_to_us_and_back() {
    if !(can_mix() && Software::require_tools()) {
        return;
    }
    let lab = Lab::new();
    let mut stock_manager = stock(&lab, "stock-manager");
    let stock_worker = stock(&lab, "stock-worker");
    let first = ours(&lab, "our-first");
    let second = ours(&lab, "our-second");
    let worker = ours(&lab, "our-worker");
    init(&stock_manager);
    join(&first, &stock_manager, "manager");
    join(&second, &stock_manager, "manager");
    join(&stock_worker, &stock_manager, "worker");
    join(&worker, &stock_manager, "worker");
    Software::Nginx.load_into(&stock_worker);
    [&first, &worker].into_iter().for_each(|node| Software::Nginx.load_into(node));
    for name in SERVICES {
        create_network(&first, name, "");
        let create =
            format!("service create --detach --no-resolve-image --name {name} --network {name}");
        let place = "--mode global --constraint node.hostname!=stock-manager --constraint node.hostname!=our-second";
        first
            .docker_line(&format!(
                "{create} {place} --endpoint-mode dnsrr {}",
                Software::Nginx.image()
            ))
            .ok();
        await_running(&first, name, HOSTS);
    }
    let both = "--network front --network back";
    let clients = [
        server(&first, &stock_worker, "client1", both),
        server(&first, &worker, "client2", both),
        server(&first, &first, "client3", both),
    ];
    let mut traffic = Vec::new();
    for (client, service) in
        clients.iter().flat_map(|it| SERVICES.map(|service| (it.clone(), service)))
    {
        wait_until(PATIENCE, "all pages", || fetch_all(&client, service).ok());
        traffic.push(Traffic::start(move || fetch_all(&client, service)));
    }
    // Under each leader, a new task on each kind of node is found from everywhere, as are the old containers.
    let old_name = worker.docker_line("ps --filter name=client2. --format {{.Names}}").ok();
    let grow = |round: &str| {
        server(&first, &stock_worker, &format!("theirs-{round}"), "--network front");
        server(&first, &worker, &format!("mine-{round}"), "--network front");
        for client in &clients {
            await_reach(client, &format!("theirs-{round}"));
            await_reach(client, &format!("mine-{round}"));
            wait_until(PATIENCE, "a container's name", || client.resolve(&old_name).ok());
        }
        await_reach(&task_of(&worker, &format!("mine-{round}")), "client1");
    };
    grow("one");

    stock_manager.stop();
    await_leader(&first, |name| name.starts_with("our-"));
    stock_manager.restart();
    grow("two");

    // A stock manager wins an election only if no other manager can.
    first.docker_line("node demote our-second").ok();
    await_leader(&stock_manager, |name| name != "our-second");
    stock_manager.docker_line("node demote our-first").ok();
    await_leader(&stock_manager, |name| name == "stock-manager");
    wait_until(PATIENCE, "our node to be a worker", || {
        (!first.docker_line("node ls").success()).then_some(())
    });
    stock_manager.docker_line("node promote our-first our-second").ok();
    wait_until(PATIENCE * 2, "our node to be a manager", || {
        first.docker_line("node ls").success().then_some(())
    });
    grow("three");
    await_leader(&first, |name| name == "stock-manager");

    traffic.iter().for_each(|client| client.await_more(20));
    let rounds: usize = traffic.into_iter().map(Traffic::end).sum();
    eprintln!("{} requests, none failed", rounds * HOSTS);
}
