//! `docker events` for cluster objects, which every manager reports.

use swarm_testkit::{Cluster, Daemon, Engine as _};

use swarm_e2e::{IMAGE, await_nodes_as, await_output, can_run};

const FORMAT: &str =
    "{{.Type}} {{.Action}} {{.Actor.Attributes.name}} {{index .Actor.Attributes \"replicas.new\"}}";

/// Waits until both managers are ready, whichever leads.
fn await_managers(manager: &Daemon) {
    await_nodes_as(manager, &["node1: Ready Reachable", "node2: Ready Reachable"], |line| {
        line.replace("Leader", "Reachable")
    });
}

#[test]
fn every_manager_reports_cluster_events() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(2, 0);
    await_managers(&cluster[1]);
    let create = ["service", "create", "--detach", "--replicas", "0", "--name", "web", IMAGE];
    cluster[0].docker(&create).ok();
    cluster[0].docker(&["service", "update", "--detach", "--replicas", "2", "web"]).ok();
    cluster[1].docker(&["service", "rm", "web"]).ok();
    let of_services = [
        "events",
        "--since",
        "5m",
        "--until",
        "0s",
        "--filter",
        "type=service",
        "--format",
        FORMAT,
    ];
    for manager in cluster.daemons() {
        await_output(manager, &of_services, |events| {
            events.trim_end().ends_with("service remove web")
        });
        let events = manager.docker(&of_services).ok();
        assert!(events.starts_with("service create web \n"), "{events}");
        assert_eq!(events.matches("service update web 2").count(), 1, "{events}");
    }
    let drain = ["node", "update", "--availability", "drain", "node2"];
    cluster[0].docker(&drain).ok();
    let of_cluster = ["events", "--since", "5m", "--until", "0s", "--filter", "scope=swarm"];
    await_output(&cluster[1], &of_cluster, |events| {
        events.contains("availability.new=drain, availability.old=active, name=node2")
    });

    // A manager that restarts replays its whole log, without reporting old events again.
    cluster[1].stop();
    cluster[1].restart();
    await_managers(&cluster[1]);
    cluster[0].docker(&create).ok();
    let events = await_output(&cluster[1], &of_services, |events| !events.is_empty());
    assert!(events.starts_with("service create web") && !events.contains("remove"), "{events}");
}
