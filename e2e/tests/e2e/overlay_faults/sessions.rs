//! Nodes and managers that know different things.

use swarm_e2e::{await_nodes, await_spread, can_run};
use swarm_testkit::Engine;

use super::site::{Site, create, ensure, eventually, run, start_caller};
use crate::probe::IMAGE;
use crate::recovery::swarm;

#[test]
fn a_node_with_heartbeats_but_no_connection_is_down() {
    if !can_run() {
        return;
    }
    let site = Site::start(1, 1, "");
    site.cluster[0].host().drop_packets("tcp dport 2377 drop");
    create(&site.cluster[0], "web", "--replicas 2");
    await_nodes(&site.cluster[0], &["node1: Ready Leader", "node2: Down"]);
    let message = site.run("node inspect --format {{.Status.Message}} node2");
    assert!(message.contains("no TCP connection"), "{message}");
    await_spread(&site.cluster[0], "web", &[("node1", 2)]);
}

#[test]
fn after_a_restore_the_managers_learn_what_has_changed_on_a_worker() {
    if !can_run() {
        return;
    }
    let mut site = Site::start(1, 1, "--subnet 10.9.0.0/24");
    let (manager, worker) = (&site.cluster[0], &site.cluster[1]);
    create(manager, "web", "-p 8080:80 --constraint node.role==worker");
    let before = site.await_service("web", 1);
    let backup = site.cluster.lab().folder().join("backup").display().to_string();
    swarm(manager, &["backup", &backup]).expect("a backup");
    site.run("service update --detach --force web");
    site.await_replaced(&before);
    run(worker, &format!("run -d --name late --network net --ip 10.9.0.99 {IMAGE} probe --tcp 80"));

    site.run("rm --force caller");
    site.run("swarm leave --force");
    let address = manager.host().address().to_string();
    swarm(manager, &["restore", "--advertise-addr", &address, &backup]).expect("a restore");
    site.callers[0] = start_caller(&site.cluster[0]);
    site.await_replaced(&before);
    let caller = &site.callers[0];
    eventually(|| {
        let found = caller.resolve("late");
        ensure(found.as_ref().is_ok_and(|found| found.len() == 1), || format!("{found:?}"))
    });
    caller.await_answer(([10, 9, 0, 99], 80));
}
