//! Affinity and anti-affinity of services, requested with the stock CLI.

use swarm_testkit::{Cluster, Engine};

use swarm_e2e::{
    IMAGE, await_output, await_running, await_spread, await_task_error, can_run,
    create_idle_service, request, spread, swarm,
};

/// Three nodes; the service `web` runs on node2.
fn with_web() -> Cluster {
    let cluster = swarm(3);
    create_idle_service(
        &cluster[0],
        "web",
        &["--constraint", "node.hostname==node2", "--label", "tier=front"],
    );
    await_running(&cluster[0], "web", 1);
    cluster
}

#[test]
fn anti_affinity_applies_in_both_directions() {
    if !can_run() {
        return;
    }
    let cluster = with_web();
    let manager = &cluster[0];
    let apart = ["--replicas", "4", "--constraint", "service.name!=web"];
    create_idle_service(manager, "cache", &apart);
    await_spread(manager, "cache", &[("node1", 2), ("node3", 2)]);
    create_idle_service(
        manager,
        "rest",
        &["--replicas", "2", "--constraint", "service.labels.tier!=front"],
    );
    await_spread(manager, "rest", &[("node1", 1), ("node3", 1)]);
    // The constraints of other services apply to `web` too, and its tasks report why they wait.
    manager
        .docker(&[
            "service",
            "update",
            "--detach",
            "--constraint-rm",
            "node.hostname==node2",
            "--constraint-add",
            "node.hostname==node3",
            "web",
        ])
        .ok();
    await_task_error(
        manager,
        "web",
        "no suitable node (scheduling constraints not satisfied on 2 nodes; \
        kept apart by service cache on 1 node)",
    );
    // A task counts until it has stopped.
    let stopped = [
        "service",
        "ps",
        "--filter",
        "desired-state=shutdown",
        "--format",
        "{{.CurrentState}}",
        "web",
    ];
    await_output(manager, &stopped, |state| state.starts_with("Shutdown"));
    manager.docker(&["service", "rm", "rest"]).ok();
    manager
        .docker(&[
            "service",
            "update",
            "--detach",
            "--constraint-add",
            "node.hostname!=node3",
            "cache",
        ])
        .ok();
    await_spread(manager, "web", &[("node3", 1)]);
    await_spread(manager, "cache", &[("node1", 2), ("node2", 2)]);

    // One task per node, and a start-first update of it that can't place two tasks on a node.
    let alone =
        ["--replicas", "4", "--constraint", "service.name!=alone", "--update-order", "start-first"];
    create_idle_service(manager, "alone", &alone);
    await_spread(manager, "alone", &[("node1", 1), ("node2", 1), ("node3", 1)]);
    await_task_error(
        manager,
        "alone",
        "no suitable node (kept apart from its own service on 3 nodes)",
    );
    manager.docker(&["service", "scale", "--detach", "alone=3"]).ok();
    manager
        .docker(&[
            "service",
            "update",
            "--detach",
            "--update-parallelism",
            "0",
            "--env-add",
            "A=1",
            "alone",
        ])
        .ok();
    let status = ["service", "inspect", "--format", "{{.UpdateStatus.Message}}", "alone"];
    await_output(manager, &status, |message| {
        message.contains(
            "stop-first instead of start-first for 3 of 3 slots: kept apart from its own service",
        )
    });
    await_spread(manager, "alone", &[("node1", 1), ("node2", 1), ("node3", 1)]);
}

#[test]
fn affinity_is_followed_and_freed_nodes_are_used_quickly() {
    if !can_run() {
        return;
    }
    let cluster = with_web();
    let manager = &cluster[0];
    create_idle_service(
        manager,
        "beside",
        &["--replicas", "3", "--constraint", "service.name==web"],
    );
    await_spread(manager, "beside", &[("node2", 3)]);
    create_idle_service(
        manager,
        "together",
        &["--replicas", "3", "--constraint", "service.name==together"],
    );
    await_running(manager, "together", 3);
    assert_eq!(spread(manager, "together").len(), 1);
    create_idle_service(manager, "follows", &["--constraint", "service.name==later"]);
    await_task_error(manager, "follows", "no suitable node (not beside service later on 3 nodes)");
    create_idle_service(manager, "later", &["--constraint", "node.hostname==node3"]);
    await_spread(manager, "follows", &[("node3", 1)]);
    for (name, preference, nodes) in [
        ("drawn", "spread=service.name==web", &[("node2", 2)][..]),
        ("rather-not", "spread=service.name!=web", &[("node1", 1), ("node3", 1)]),
    ] {
        create_idle_service(manager, name, &["--replicas", "2", "--placement-pref", preference]);
        await_spread(manager, name, nodes);
    }

    // The task is placed within half a second after the last blocking container has gone.
    create_idle_service(
        manager,
        "shy",
        &["--constraint", "service.name!=web", "--constraint", "node.hostname==node2"],
    );
    await_task_error(manager, "shy", "kept apart from service web on 1 node");
    manager.docker(&["service", "scale", "--detach", "web=0"]).ok();
    let container = ["ps", "--quiet", "--filter", "name=^web[.]"];
    await_output(&cluster[1], &container, str::is_empty);
    let node = ["service", "ps", "--format", "{{.Node}}", "shy"];
    await_output(manager, &node, |node| node == "node2");

    // Running tasks stay, whichever services come or go. Invalid constraints are refused.
    await_spread(manager, "beside", &[("node2", 3)]);
    let refused = manager.docker(&[
        "service",
        "create",
        "--detach",
        "--placement-pref",
        "spread=service.name",
        IMAGE,
    ]);
    assert!(
        refused.stderr.contains(
            "placement preference spread=service.name: \
        constraint expected one operator from ==, !="
        ),
        "{}",
        refused.stderr
    );
    let spec = r#"{"Name": "odd", "TaskTemplate": {"ContainerSpec": {"Image": "alpine:latest"},
        "Placement": {"Constraints": ["service.name!web"]}}}"#;
    let (status, body) = request(manager, "POST", "/v1.43/services/create", spec.as_bytes());
    assert!(
        status >= 400 && body.to_string().contains("constraint expected one operator from ==, !="),
        "{status} {body}"
    );
}
