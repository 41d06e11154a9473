//! `swarm network check` names what is wrong on the way between two nodes.

use swarm_e2e::{can_run, check_networks};
use swarm_testkit::Engine;

use super::site::{Site, create_probes};

#[test]
fn the_check_names_the_pair_the_port_and_the_cause() {
    if !can_run() {
        return;
    }
    let site = Site::start(1, 1, "--opt encrypted");
    create_probes(&site.cluster[0], "web", "-p 8080:80");
    site.await_service("web", 1);
    site.await_agreement();

    let worker = &site.cluster[1];
    worker.host().drop_packets("udp dport 4790 drop; udp dport 4789 meta length > 1400 drop");
    let output = check_networks(&site.cluster[0], &[]);
    for line in [
        "node1: no answer from node2 at 10.77.0.2, UDP port 4790: a firewall probably",
        "node2: no answer from node1 at 10.77.0.1, UDP port 4790: a firewall probably",
        "node1: only small packets reach node2 at 10.77.0.2, UDP port 4789: the path is too narrow",
    ] {
        assert!(output.stdout.contains(line), "{line}: {output}");
    }
    assert_eq!((output.status, output.stdout.lines().count()), (1, 4), "{output}");

    worker.host().drop_packets("");
    site.await_agreement();
}
