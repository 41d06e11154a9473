//! Nodes take dead backends out by themselves, while no manager can.

use swarm_e2e::can_run;
use swarm_testkit::Engine;

use super::site::{Site, create, eventually, run};
use super::truth::Service;

/// The host name of the service's task on a node.
fn task_on(site: &Site, node: usize) -> String {
    let node = &site.cluster[node];
    let id = run(node, "ps --quiet --filter name=^web\\.");
    run(node, &format!("inspect --format {{{{.Config.Hostname}}}} {id}"))
}

/// Waits until a node sends connections to all tasks but these.
#[track_caller]
fn await_without(site: &Site, node: usize, web: &Service, lost: &[&String]) {
    let mut left = web.clone();
    left.tasks.retain(|host, _| !lost.contains(&host));
    eventually(|| left.compare(site, node));
}

#[test]
fn without_managers_dead_nodes_and_ended_tasks_get_no_connections() {
    if !can_run() {
        return;
    }
    let mut site = Site::start(1, 3, "--opt encrypted");
    create(&site.cluster[0], "web", "--mode global --constraint node.role==worker -p 8080:80");
    let web = site.await_service("web", 3);
    let [second, third] = [2, 3].map(|node| task_on(&site, node));
    site.cluster[0].kill_machine();

    site.cluster[3].host().cut_off();
    await_without(&site, 1, &web, &[&third]);
    site.cluster[1].kill();
    site.cluster[1].restart();
    run(&site.cluster[1], "ps");
    await_without(&site, 1, &web, &[&third]);

    // Its kernel answers for a node that has no daemon.
    site.cluster[3].kill();
    site.cluster[3].host().reconnect();
    await_without(&site, 1, &web, &[]);

    let task = run(&site.cluster[2], "ps --quiet --filter name=^web\\.");
    run(&site.cluster[2], &format!("kill {task}"));
    await_without(&site, 1, &web, &[&second]);
}

#[test]
fn a_cut_of_the_data_path_alone_takes_the_backends_behind_it_out() {
    if !can_run() {
        return;
    }
    let site = Site::start(1, 1, "");
    create(&site.cluster[0], "web", "--mode global -p 8080:80");
    let web = site.await_service("web", 2);
    let tasks = [0, 1].map(|node| task_on(&site, node));
    site.cluster[1].host().drop_packets("udp dport 4789 drop");
    await_without(&site, 0, &web, &[&tasks[1]]);
    await_without(&site, 1, &web, &[&tasks[0]]);
    site.cluster[1].host().drop_packets("");
    assert_eq!(site.await_service("web", 2), web);
}
