//! Stores with several servers, some of which fail: standalone Swarm continues with the others, regardless of their
//! order in the URL.

#![expect(clippy::print_stdout, reason = "figures are printed")]

use std::process::{Child, Stdio};
use std::time::Instant;

use swarm_testkit::{
    Engine as _, Etcd, Host, KeyStore, Lab, ZooKeeper, require_command, swarm_binary, wait_until,
};

use crate::standalone::basics::Manager;
use crate::standalone::high_availability::require_zookeeper;
use swarm_e2e::{PATIENCE, can_run};

/// A manager that takes part in the leader election.
fn manager(lab: &Lab, name: &str, store: &str) -> Manager {
    let host = lab.host(name);
    let own = format!("{}:4000", host.address());
    let flags = ["-H", ":4000", "--replication", "--replication-ttl", "4s", "--advertise", &own];
    Manager::start(host, &flags, store)
}

/// A `swarm join` on its own host.
struct Agent {
    _host: Host,
    child: Child,
}

impl Agent {
    fn start(lab: &Lab, number: u8, store: &str) -> Self {
        let host = lab.host(&format!("agent{number}"));
        let address = format!("10.9.9.{number}:2375");
        let mut command = host.command(swarm_binary());
        command.args(["join", "--heartbeat", "1s", "--ttl", "4s", "--advertise", &address, store]);
        let child = command.stdout(Stdio::null()).spawn().expect("start an agent");
        Self { _host: host, child }
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits until one manager is the primary and all of them list this many engines.
#[track_caller]
fn await_all(managers: &[Manager], nodes: usize, when: &str) {
    let begun = Instant::now();
    let nodes = format!("Nodes: {nodes}");
    wait_until(PATIENCE, &format!("one primary, and {nodes} at all, {when}"), || {
        let told: Vec<String> =
            managers.iter().map(|manager| manager.docker(&["info"]).ok()).collect();
        let leads = told.iter().filter(|info| info.contains("Role: primary")).count();
        (leads == 1 && told.iter().all(|info| info.contains(&nodes))).then_some(())
    });
    println!("{when}: {:.2} s", begun.elapsed().as_secs_f64());
}

#[test]
fn engines_leave_with_their_agents() {
    if !(can_run() && require_command("etcd")) {
        return;
    }
    let lab = Lab::new();
    let store = Etcd::start(vec![lab.host("store")]);
    // The default port may be omitted.
    let url = store.url().replace(":2379", "") + "/nodes";
    let managers = [manager(&lab, "manager", &url)];
    let agents = [1, 2].map(|number| Agent::start(&lab, number, &url));
    await_all(&managers, 2, "agents are there");
    // Even all engines may disappear at once, because the store was available all the time.
    drop(agents);
    await_all(&managers, 0, "agents ended");
}

/// Tests a store of three servers: first the one that `first` returns is cut off, then the leader is killed.
fn lose_servers<S: KeyStore>(
    lab: &Lab,
    store: &mut S,
    first: impl Fn(&S) -> &Host,
    kill_leader: impl Fn(&mut S) -> usize,
) {
    let url = format!("{}/nodes", store.url());
    // The first address in the URL does not respond.
    first(store).cut_off();
    let managers = ["manager1", "manager2"].map(|name| manager(lab, name, &url));
    let _first = Agent::start(lab, 1, &url);
    await_all(&managers, 1, "the first server is cut off");

    first(store).reconnect();
    // A server that was the leader when it was cut off may still consider itself the leader until it hears from the
    // others.
    store.restart();
    let lost = kill_leader(store);
    println!("server {lost} led, and is lost");
    let _second = Agent::start(lab, 2, &url);
    await_all(&managers, 2, "the leader is killed");
    store.restart();
    let _third = Agent::start(lab, 3, &url);
    await_all(&managers, 3, "all are back");
}

fn hosts(lab: &Lab) -> Vec<Host> {
    (1..=3).map(|number| lab.host(&format!("store{number}"))).collect()
}

#[test]
fn etcd_loses_the_server_that_is_named_first() {
    if !(can_run() && require_command("etcd")) {
        return;
    }
    let lab = Lab::new();
    let mut store = Etcd::start(hosts(&lab));
    lose_servers(&lab, &mut store, |store| store.host(0), Etcd::kill_leader);
}

#[test]
#[ignore = "long: a variant of the test for etcd"]
fn zookeeper_loses_the_server_that_is_named_first() {
    if !(can_run() && require_command("java") && require_zookeeper()) {
        return;
    }
    let lab = Lab::new();
    let mut store = ZooKeeper::start_on(hosts(&lab));
    lose_servers(&lab, &mut store, |store| store.host(0), ZooKeeper::kill_leader);
}
