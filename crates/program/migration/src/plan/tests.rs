use serde_json::{from_value, json};

use swarm_client::objects::TaskState;

use super::*;

fn node(name: &str, manager: Option<(bool, &str)>) -> Node {
    let status = manager.map(|(leads, state)| json!({ "Leader": leads, "Reachability": state }));
    from_value(json!({ "ID": name, "Description": { "Hostname": name }, "ManagerStatus": status, "Status": { "State": "ready" } }))
        .expect("a node")
}

fn plan(spec: &Value, nodes: &[&str], to: Side) -> Plan {
    Plan::of(&survey(spec, nodes), &NodeId("a".into()), to)
}

/// Three managers, and one service whose tasks run on these nodes.
fn survey(spec: &Value, nodes: &[&str]) -> Survey {
    let service = json!({ "ID": "s", "Spec": spec }).to_string();
    let task = |node| json!({ "ServiceID": "s", "NodeID": node, "DesiredState": "running", "Status": { "State": "running" } });
    Survey {
        nodes: ["a", "b", "c"].map(|name| node(name, Some((name == "a", "reachable")))).into(),
        services: vec![serde_json::from_str(&service).expect("a service")],
        tasks: nodes.iter().map(|node| from_value(task(node)).expect("a task")).collect(),
        ..Survey::default()
    }
}

fn spec(replicas: usize, mount: &Value, constraint: &str) -> Value {
    let mounts = if mount.is_null() { json!([]) } else { json!([mount]) };
    let template = json!({ "ContainerSpec": { "Mounts": mounts }, "Placement": { "Constraints": [constraint] } });
    json!({ "Name": "db", "Mode": { "Replicated": { "Replicas": replicas } }, "TaskTemplate": template })
}

#[test]
fn each_service_gets_the_care_that_keeps_its_data_and_its_requests() {
    let volume = json!({ "Type": "volume", "Source": "data" });
    let nfs = json!({ "Type": "volume", "Source": "data", "VolumeOptions": { "DriverConfig": { "Options": { "o": "addr=nas" } } } });
    let socket = json!({ "Type": "bind", "Source": "/var/run/docker.sock" });
    let directory = json!({ "Type": "bind", "Source": "/srv" });
    let read_only = json!({ "Type": "bind", "Source": "/srv", "ReadOnly": true });
    let any = "node.role==manager";
    for (spec, nodes, care, warning) in [
        (spec(1, &volume, any), &["a"][..], Some(Care::Pinned), "pauses while a changes"),
        (spec(1, &directory, any), &["a"], Some(Care::Pinned), "pauses while a changes"),
        (
            spec(1, &volume, "node.hostname == a"),
            &["a"],
            Some(Care::Moves),
            "pauses while a changes",
        ),
        (spec(1, &volume, any), &["b"], None, "pauses while b changes"),
        (spec(1, &nfs, any), &["a"], Some(Care::Moves), "pauses while it moves"),
        (spec(1, &socket, any), &["a"], Some(Care::Moves), "pauses while it moves"),
        (spec(2, &read_only, any), &["a", "b"], Some(Care::Moves), ""),
        (spec(2, &read_only, any), &["a", "a"], Some(Care::Raised { replicas: 2 }), ""),
        (spec(2, &socket, "node.id==a"), &["a", "a"], Some(Care::Moves), "on one node only"),
        (spec(2, &volume, any), &["a", "b"], Some(Care::Moves), "stays behind"),
        (json!({ "Mode": { "Global": {} } }), &["a", "b"], Some(Care::Waits), ""),
    ] {
        let plan = plan(&spec, nodes, Side::Ours);
        assert_eq!(plan.tenants.first().map(|tenant| tenant.care), care, "{spec}");
        let warnings = plan.warnings.concat();
        assert!(
            warnings.contains(warning) && warnings.is_empty() == warning.is_empty(),
            "{spec}: {warnings}"
        );
    }
}

#[test]
fn a_task_that_is_still_starting_keeps_its_data_too() {
    let mut survey = survey(&spec(1, &json!({ "Source": "data" }), ""), &["a"]);
    survey.tasks[0].status.state = TaskState::Starting;
    let tenant = Plan::of(&survey, &NodeId("a".into()), Side::Ours).tenants.remove(0);
    assert_eq!((tenant.care, tenant.running), (Care::Pinned, 0));
}

#[test]
fn a_pinned_service_has_strayed_once_it_has_a_task_on_another_node() {
    let spec = spec(1, &json!({ "Source": "data" }), "");
    let tenant = plan(&spec, &["a"], Side::Ours).tenants.remove(0);
    let has_strayed = |node| tenant.has_strayed(&survey(&spec, &[node]), &NodeId("a".into()));
    assert_eq!(["a", "", "b"].map(has_strayed), [false, false, true]);
}

#[test]
fn tasks_that_could_not_return_are_an_obstacle() {
    let mut spec = spec(1, &Value::Null, "");
    let mut survey = survey(&spec, &["a"]);
    survey.nodes[0].spec.availability = Availability::Pause;
    let paused = Plan::of(&survey, &NodeId("a".into()), Side::Ours);
    assert!(paused.obstacles[0].contains("is paused"));
    spec["TaskTemplate"]["RestartPolicy"] = json!({ "Condition": "none" });
    assert!(plan(&spec, &["a"], Side::Ours).obstacles[0].contains("would not start again"));
    assert_eq!(plan(&spec, &["b"], Side::Ours).obstacles, [""; 0]);
}

#[test]
fn the_way_back_names_what_docker_lacks() {
    let mut spec = spec(1, &Value::Null, "service.name==cache");
    spec["Labels"] = json!({ "swarm.hold": "1m", "swarm.cronjob.enable": "true", "team": "x" });
    let expected = "service db uses what Docker lacks: swarm.hold, service.name==cache";
    assert_eq!(plan(&spec, &[], Side::Dockerd).warnings, [expected]);
    assert_eq!(plan(&spec, &[], Side::Ours).warnings, [""; 0]);
}

#[test]
fn the_leader_comes_last_and_a_lost_manager_stops_the_others() {
    let nodes = vec![
        node("a", Some((true, "reachable"))),
        node("b", Some((false, "unreachable"))),
        node("c", Some((false, "reachable"))),
        node("d", None),
    ];
    let survey = Survey { nodes, ..Survey::default() };
    let plan = |own: &str| Plan::of(&survey, &NodeId(own.into()), Side::Ours);
    assert_eq!(plan("a").order, ["d (worker)", "b (manager)", "c (manager)", "a (leader)"]);
    assert!(plan("c").obstacles[0].starts_with("manager b is unreachable"));
    assert_eq!(plan("d").obstacles, [""; 0]);
    assert_eq!(plan("b").obstacles, [""; 0], "the quorum does not depend on the lost manager");
}
