//! Nodes and managers that know different things.

use swarm_e2e::{await_nodes, await_spread, can_run};
use swarm_testkit::Engine;

use super::site::{Site, create};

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
