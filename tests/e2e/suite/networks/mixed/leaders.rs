//! Requests between the two kinds of nodes while the leader changes from one kind to the other.

#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::io::{self, Read as _, Write as _};

use swarm_e2e::{PATIENCE, await_nodes_as, await_running};
use swarm_testkit::{Daemon, Engine, Lab, Software, wait_until};

use super::site::{
    PORT, Traffic, await_check, await_reach, can_mix, create_network, create_server, init, join,
    join_stock, ours, server, stock, task_of,
};
use crate::support::probe::Place;

const SERVICES: [&str; 2] = ["front", "back"];
/// The two workers and our manager.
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

/// The leader's host name; empty if there is none.
fn leader(manager: &impl Engine) -> String {
    let listed = manager.docker(&["node", "ls", "--format", "{{.ManagerStatus}} {{.Hostname}}"]);
    let listed = if listed.success() { listed.ok() } else { String::new() };
    listed.lines().find_map(|line| line.strip_prefix("Leader ")).unwrap_or_default().to_owned()
}

#[test]
#[ignore = "long: a stock manager takes the lead"]
fn a_stock_leader_serves_our_swarm_at_once_and_keeps_our_follower() {
    if !can_mix() {
        return;
    }
    let lab = Lab::new();
    let founder = ours(&lab, "founder");
    let engine = stock(&lab, "stock");
    init(&founder);
    join_stock(&engine, &founder, "manager");
    await_nodes_as(&founder, &["true"; 2], |line| line.contains("Ready").to_string());
    founder.docker_line("node demote founder").ok();
    wait_until(PATIENCE, "the founder to be a worker", || {
        let role = engine.docker_line("node inspect --format {{.ManagerStatus}} founder");
        (role.success() && role.ok() == "<nil>").then_some(())
    });
    create_network(&engine, "net", "");
    create_server(&engine, "founder", "isolated", "--network none");
    await_running(&engine, "isolated", 1);
    assert!(!engine.log().contains("Unable to locate plugin"), "{}", engine.log());

    engine.docker_line("node promote founder").ok();
    wait_until(PATIENCE, "the founder to follow", || (leader(&founder) == "stock").then_some(()));
    let sessions = || founder.log().matches("session with a manager ended").count();
    let before = sessions();
    // A follower that expected our own heartbeats would lose its leader in each of these seconds.
    std::thread::sleep(std::time::Duration::from_secs(8));
    assert!(sessions() - before <= 2, "{}", founder.log());
}

#[test]
#[ignore = "long: elections with stock managers take ten seconds or more"]
fn no_request_fails_while_the_lead_goes_from_stock_to_us_and_back() {
    if !(can_mix() && Software::require_tools()) {
        return;
    }
    let lab = Lab::new();
    // Two managers of ours would take the lead at once, since they expect heartbeats sooner than stock engines send them.
    let mut founder = stock(&lab, "stock-founder");
    let mut second = stock(&lab, "stock-second");
    let stock_worker = stock(&lab, "stock-worker");
    let mut first = ours(&lab, "our-manager");
    let worker = ours(&lab, "our-worker");
    init(&founder);
    join_stock(&second, &founder, "manager");
    join(&first, &founder, "manager");
    join_stock(&stock_worker, &founder, "worker");
    join(&worker, &founder, "worker");
    Software::Nginx.load_into(&stock_worker);
    [&first, &worker].into_iter().for_each(|node| Software::Nginx.load_into(node));
    for name in SERVICES {
        create_network(&first, name, "");
        let create =
            format!("service create --detach --no-resolve-image --name {name} --network {name}");
        let place = "--mode global --constraint node.hostname!=stock-founder --constraint node.hostname!=stock-second";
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
    // Ingress ports of our nodes lead to both kinds of nodes. Open connections must last too.
    let visitor = lab.host("visitor");
    let outside = Place::host(&visitor);
    for (host, port) in [("our-manager", 8001), ("our-worker", 8002), ("stock-worker", 8003)] {
        create_server(
            &first,
            host,
            &format!("port{port}"),
            &format!("--endpoint-mode vip --publish {port}:{PORT}"),
        );
        for node in [&first, &worker] {
            let entry_point = (node.host().address(), port);
            outside.await_answer(entry_point);
            let open = outside.connect(entry_point).expect("connected");
            let outside = outside.clone();
            traffic
                .push(Traffic::start(move || open.ask(10).and(outside.ask(entry_point)).map(drop)));
        }
    }
    // Under each leader, a new task on each kind of node is found from everywhere, as are the old containers.
    let old_name = worker.docker_line("ps --filter name=^client2[.] --format {{.Names}}").ok();
    let grow = |first: &Daemon, round: &str| {
        server(first, &stock_worker, &format!("theirs-{round}"), "--network front");
        server(first, &worker, &format!("mine-{round}"), "--network front");
        for client in &clients {
            await_reach(client, &format!("theirs-{round}"));
            await_reach(client, &format!("mine-{round}"));
            wait_until(PATIENCE, "a container's name", || client.resolve(&old_name).ok());
        }
        await_reach(&task_of(&worker, &format!("mine-{round}")), "client1");
    };
    assert_eq!(leader(&first), "stock-founder");
    grow(&first, "one");

    // Our manager nearly always wins, since it campaigns more often.
    wait_until(PATIENCE * 6, "our manager to lead", || {
        let name = leader(&first);
        if let Some(engine) =
            [&mut founder, &mut second].into_iter().find(|it| it.host().name() == name)
        {
            engine.stop();
            wait_until(PATIENCE * 2, "an election", || {
                (![name.as_str(), ""].contains(&leader(&first).as_str())).then_some(())
            });
            engine.restart();
            await_nodes_as(&first, &["ready"; 5], |line| {
                if line.contains("Ready") && !line.contains("Unreachable") {
                    "ready".into()
                } else {
                    line.into()
                }
            });
        }
        (name == "our-manager").then_some(())
    });
    grow(&first, "two");
    // Our worker does not stay behind a stock manager, where the leader could not ask it.
    await_check(&first, "5 of 5.");

    // Our manager comes back with the frames of its own term, and can't learn of the new leader for a while.
    first.stop();
    first.host().drop_packets("tcp dport 2377 drop; tcp sport 2377 drop");
    first.restart();
    traffic[0].await_more(30);
    first.host().drop_packets("");
    wait_until(PATIENCE * 2, "a stock manager to lead", || {
        leader(&first).starts_with("stock").then_some(())
    });
    grow(&first, "three");

    traffic.iter().for_each(|client| client.await_more(20));
    let rounds: usize = traffic.into_iter().map(Traffic::end).sum();
    println!("{rounds} rounds of requests, none failed");
}
