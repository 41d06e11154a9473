//! Placement of tasks: constraints, preferences, limits and generic resources; and how soon waiting tasks are placed.

use std::collections::BTreeMap;

use swarm_testkit::{Daemon, Engine, Lab, busybox_image_tar};

use swarm_e2e::{
    IMAGE, await_output, await_running, await_spread, can_run, create_idle_service, request,
    spread, swarm,
};

/// Starts a swarm of daemons with these flags; the first one is the manager.
fn start_with_flags(lab: &Lab, flags: &[&[&str]]) -> Vec<Daemon> {
    let image = busybox_image_tar(IMAGE);
    let path = lab.directory().join("image.tar");
    std::fs::write(&path, image).expect("write the image");
    let start = |(index, flags): (usize, &&[&str])| {
        let daemon = Daemon::start(lab.host(&format!("node{}", index + 1)), flags);
        daemon.docker(&["load", "--input", path.to_str().expect("a plain path")]).ok();
        daemon
    };
    let daemons: Vec<Daemon> = flags.iter().enumerate().map(start).collect();
    daemons[0].docker(&["swarm", "init", "--advertise-addr", "10.77.0.1"]).ok();
    let token = daemons[0].docker(&["swarm", "join-token", "--quiet", "worker"]).ok();
    for daemon in &daemons[1..] {
        daemon.docker(&["swarm", "join", "--token", &token, "10.77.0.1:2377"]).ok();
    }
    daemons
}

#[test]
fn constraints_and_preferences_choose_nodes() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let daemons =
        start_with_flags(&lab, &[&["--label", "disk=ssd"], &["--label", "disk=hdd"], &[]]);
    let manager = &daemons[0];
    for (node, labels) in [
        ("node1", &["--label-add", "zone=a", "--label-add", "rack=1"][..]),
        ("node2", &["--label-add", "zone=b", "--label-add", "rack=1"]),
        ("node3", &["--label-add", "zone=b", "--label-add", "rack=2"]),
    ] {
        manager.docker(&[&["node", "update"][..], labels, &[node]].concat()).ok();
    }
    let id = manager.inspect_object("node", "node2", "{{.ID}}");
    let is = format!("node.id=={id}");
    let not = format!("node.id!={id}");
    let table: [(&str, &[&str]); 12] = [
        (&is, &["node2"]),
        (&not, &["node1", "node3"]),
        ("node.hostname==node3", &["node3"]),
        ("node.hostname!=node3", &["node1", "node2"]),
        ("node.role==manager", &["node1"]),
        ("node.role!=manager", &["node2", "node3"]),
        ("node.ip==10.77.0.2", &["node2"]),
        ("node.ip!=10.77.0.2/31", &["node1"]),
        ("node.platform.os==linux", &["node1", "node2", "node3"]),
        ("node.labels.zone!=a", &["node2", "node3"]),
        ("engine.labels.disk==ssd", &["node1"]),
        ("engine.labels.disk!=ssd", &["node2", "node3"]),
    ];
    for (number, (constraint, _)) in table.iter().enumerate() {
        let flags = ["--mode", "global", "--constraint", constraint];
        create_idle_service(manager, &format!("c{number}"), &flags);
    }
    for (number, (_, nodes)) in table.iter().enumerate() {
        let wanted: Vec<_> = nodes.iter().map(|node| (*node, 1)).collect();
        await_spread(manager, &format!("c{number}"), &wanted);
    }
    // Half of the tasks go to each zone, and within a zone half to each rack.
    let over = ["--placement-pref", "spread=node.labels.zone", "--placement-pref"];
    create_idle_service(
        manager,
        "zones",
        &[&["--replicas", "4"][..], &over, &["spread=node.labels.rack"]].concat(),
    );
    await_spread(manager, "zones", &[("node1", 2), ("node2", 1), ("node3", 1)]);
}

#[test]
fn resources_are_assigned_once_and_waiting_tasks_are_placed_quickly() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let gpus = ["--node-generic-resource", "gpu=UUID1", "--node-generic-resource", "gpu=UUID2"];
    let daemons = start_with_flags(&lab, &[&gpus, &["--node-generic-resource", "ssd=3"]]);
    let manager = &daemons[0];
    let info = ["info", "--format", "{{range .GenericResources}}{{.NamedResourceSpec}} {{end}}"];
    assert_eq!(manager.docker(&info).ok().trim(), "{gpu UUID1} {gpu UUID2}");
    create_idle_service(manager, "gpus", &["--replicas", "3", "--generic-resource", "gpu=1"]);
    create_idle_service(manager, "disks", &["--replicas", "2", "--generic-resource", "ssd=2"]);
    create_idle_service(
        manager,
        "ports",
        &["--replicas", "3", "--publish", "mode=host,published=8080,target=80"],
    );
    create_idle_service(manager, "few", &["--replicas", "3", "--replicas-max-per-node", "1"]);
    for (name, count, reason) in [
        ("gpus", 2, "no suitable node (insufficient resources on 2 nodes)"),
        ("disks", 1, "no suitable node (insufficient resources on 2 nodes)"),
        ("ports", 2, "no suitable node (host-mode port already in use on 2 nodes)"),
        ("few", 2, "no suitable node (max replicas per node limit exceed)"),
    ] {
        await_running(manager, name, count);
        let ps = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", name];
        await_output(manager, &ps, |errors| errors.contains(reason));
    }
    assert_eq!(spread(manager, "gpus"), BTreeMap::from([("node1".to_owned(), 2)]));
    let mut assigned: Vec<String> = manager
        .docker(&["ps", "--quiet", "--filter", "name=^gpus[.]"])
        .ok()
        .lines()
        .map(|id| manager.inspect(id, "{{.Config.Env}}"))
        .collect();
    assigned.sort();
    for (assigned, wanted) in assigned.iter().zip(["UUID1", "UUID2"]) {
        assert!(assigned.contains(&format!("DOCKER_RESOURCE_GPU={wanted} ")), "{assigned}");
    }
    assert_eq!(assigned.len(), 2);

    create_idle_service(manager, "waits", &["--constraint", "node.labels.free==yes"]);
    let ps = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", "waits"];
    await_output(manager, &ps, |error| error.contains("scheduling constraints not satisfied on 2"));
    manager.docker(&["node", "update", "--label-add", "free=yes", "node2"]).ok();
    let node = ["service", "ps", "--format", "{{.Node}}", "waits"];
    await_output(manager, &node, |node| node == "node2");
}

#[test]
fn every_waiting_task_reports_why() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    manager.docker(&["node", "update", "--availability", "pause", "node1"]).ok();
    create_idle_service(manager, "paused", &[]);
    let ps = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", "paused"];
    let reason = "no suitable node (1 node not available for new tasks)";
    await_output(manager, &ps, |error| error.contains(reason));
    manager.docker(&["node", "update", "--availability", "active", "node1"]).ok();
    await_running(manager, "paused", 1);
    let volume = "type=volume,source=data,target=/data,volume-driver=remote";
    for (name, flags, reason) in [
        ("logs", ["--log-driver", "splunk"], "no suitable node (missing plugin on 1 node)"),
        ("volume", ["--mount", volume], "no suitable node (missing plugin on 1 node)"),
    ] {
        create_idle_service(manager, name, &flags);
        let ps = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", name];
        await_output(manager, &ps, |error| error.contains(reason));
    }
    // The CLI gets platforms from the registry, so this request goes to the API directly.
    let spec = r#"{"Name": "foreign", "TaskTemplate": {"ContainerSpec": {"Image": "alpine:latest"},
        "Placement": {"Platforms": [{"Architecture": "s390x", "OS": "linux"}]}}}"#;
    let (status, body) = request(manager, "POST", "/v1.43/services/create", spec.as_bytes());
    assert_eq!(status, 201, "{body}");
    let ps = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", "foreign"];
    let reason = "no suitable node (unsupported platform on 1 node)";
    await_output(manager, &ps, |error| error.contains(reason));
}
