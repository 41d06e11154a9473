use serde_json::{Value, json};
use swarm_status::{Lists, Snapshot};

use super::*;
use crate::files::{ProjectPath, SmallFile};

/// Reads services in the form in which Compose resolves them.
fn project(services: &str) -> Project {
    let mut services: project::Keys = serde_norway::from_str(services).expect("YAML");
    services
        .values_mut()
        .filter(|it| it["image"].is_null())
        .for_each(|it| it["image"] = "app".into());
    let volumes = json!({
        "a": {"name": "shop_a"},
        "b": {"name": "shop_b"},
        "nfs": {"name": "shop_nfs", "driver_opts": {"type": "nfs", "device": ":/export"}},
        "outer": {"name": "outer", "external": true},
    });
    let secrets = json!({"unset": {"name": "shop_unset", "environment": "UNSET"}});
    parsed(json!({"name": "shop", "services": services, "volumes": volumes, "secrets": secrets}))
}

fn parsed<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_str(&value.to_string()).expect("an object")
}

fn site(services: Value, tasks: Value) -> Site {
    let nodes = parsed(json!([{"ID": "here"}, {"ID": "there"}]));
    let lists = Lists {
        nodes,
        services: parsed(services),
        tasks: parsed(tasks),
        networks: Vec::new(),
        observations: None,
    };
    let snapshot = Snapshot {
        info: parsed(json!({"Swarm": {"NodeID": "here"}})),
        expiry: Default::default(),
        lists: Some(lists),
    };
    Site {
        snapshot,
        volumes: [].into(),
        secrets: [].into(),
        configs: [].into(),
        runs_compose: false,
    }
}

fn translated(services: &str) -> Result<Stack, Refused> {
    let file = |mode| ProjectPath {
        relative: "f".to_owned(),
        file: Some(SmallFile { content: vec![1], mode, uid: 7, gid: 7 }),
    };
    let bound = [
        ("/p/public", file(0o664)),
        ("/p/private", file(0o600)),
        ("/p/src", ProjectPath::default()),
    ];
    let files =
        Files { bound: bound.map(|(path, it)| (path.to_owned(), it)).into(), ..Files::default() };
    translate(&project(services), &files, Some(&site(json!([]), json!([]))))
}

fn constraints(stack: &Stack) -> Vec<Value> {
    stack
        .services
        .iter()
        .map(|it| it.definition["deploy"]["placement"]["constraints"].clone())
        .collect()
}

#[test]
fn keys_get_their_meaning() {
    for (keys, pointer, expected) in [
        (
            "mem_limit: '64', cpus: 0.5, pids_limit: -1",
            "/deploy/resources/limits",
            json!({"cpus": "0.5", "memory": "64"}),
        ),
        ("cpu_quota: 25000", "/deploy/resources/limits/cpus", json!("0.250")),
        (
            "restart: 'on-failure:3'",
            "/deploy/restart_policy",
            json!({"condition": "on-failure", "max_attempts": 3}),
        ),
        ("restart: 'no'", "/deploy/restart_policy/condition", json!("none")),
        ("deploy: {mode: replicated-job}", "/deploy/restart_policy/condition", json!("none")),
        ("labels: {swarm.cron: '@daily'}", "/deploy/restart_policy/condition", json!("on-failure")),
        ("entrypoint: [], command: [run]", "/entrypoint", json!(["run"])),
        ("ulimits: {core: {}}", "/ulimits/core", json!({"soft": 0, "hard": 0})),
        (
            "environment: {A: null, B: '{{.Task.Slot}}'}",
            "/environment",
            json!({"B": "{{.Task.Slot}}"}),
        ),
        ("extra_hosts: ['six=::1']", "/extra_hosts/0", json!("six:::1")),
        ("gpus: [{count: -1}]", "/deploy/labels/swarm.gpus", json!("all")),
        ("gpus: [{device_ids: ['1']}]", "/deploy/labels/swarm.devices", json!("nvidia.com/gpu=1")),
        (
            "ports: [{target: 1, host_ip: 127.0.0.2}, {target: 2, host_ip: '::1'}]",
            "/ports",
            Value::Null,
        ),
        ("ports: [{target: 1, published: 80-82, host_ip: '::'}]", "/ports/0/published", json!(80)),
        (
            "ports: [{target: 1}], volumes: [{type: bind, source: /db, target: /db}]",
            "/deploy/update_config/order",
            Value::Null,
        ),
        ("volumes: [{source: a, target: /a}]", "/deploy/labels/swarm.volumes", json!("move")),
        (
            "volumes: [{source: a, target: /a}], deploy: {labels: {swarm.volumes: keep}}",
            "/deploy/labels/swarm.volumes",
            json!("keep"),
        ),
        ("volumes: [{source: nfs, target: /a}]", "/deploy/placement", Value::Null),
        (
            "volumes: [{type: bind, source: /p/public, target: /a, read_only: true}]",
            "/configs/0/mode",
            json!(0o444),
        ),
        (
            "volumes: [{type: bind, source: /p/private, target: /a, read_only: true}]",
            "/secrets/0/uid",
            json!("7"),
        ),
        (
            "volumes: [{type: bind, source: /p/public, target: /a}]",
            "/deploy/placement/constraints",
            json!(["node.id==here"]),
        ),
        (
            "volumes: [{type: bind, source: /etc/localtime, target: /a}]",
            "/deploy/placement",
            Value::Null,
        ),
    ] {
        let stack = translated(&format!("web: {{{keys}}}")).expect(keys);
        assert_eq!(
            stack.services[0].definition.pointer(pointer).unwrap_or(&Value::Null),
            &expected,
            "{keys}"
        );
    }
}

#[test]
fn a_key_without_a_meaning_is_named() {
    for (keys, expected) in [
        ("a_future_key: 1", "services.web.a_future_key"),
        ("networks: {default: {ipv4_address: 10.0.0.2}}", "default.ipv4_address"),
        ("network_mode: 'service:vpn'", "service:vpn"),
        ("ports: [{target: 1, host_ip: 10.0.0.1}]", "not only on 10.0.0.1"),
        ("ports: [{target: 1, published: '80'}, {target: 2, published: '80'}]", "80/tcp"),
        ("security_opt: ['seccomp=strict.json']", "web.security_opt"),
        ("secrets: [{source: unset}]", "the variable UNSET is missing"),
        ("tmpfs: ['/tmp:exec']", "tmpfs.exec"),
        ("volumes: [{source: a, target: /a, volume: {subpath: x}}]", "subpath"),
        ("volumes: [{source: outer, target: /a}]", "lacks the external volume outer"),
    ] {
        let refusal = translated(&format!("web: {{{keys}}}")).err().expect(keys).to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
    let stack =
        translated("web: {cpu_shares: 2, volumes: [{type: bind, source: /p/src, target: /a}]}")
            .expect("a stack");
    assert!(
        stack.warnings[0].contains("cpu_shares") && stack.warnings[1].contains("must have /p/src")
    );
}

#[test]
fn a_service_runs_the_build_of_another() {
    let stack = translated("{job: {image: 'me/web:latest'}, web: {image: me/web, build: {}}}")
        .expect("a stack");
    assert!(stack.services.iter().all(|it| it.definition["image"] == "shop_web:latest"));
}

#[test]
fn services_that_share_volumes_through_a_third_get_the_same_constraints() {
    let stack = translated(
        "{x: {volumes: [{source: a, target: /a}], deploy: {placement: {constraints: [node.role==worker]}}},
          y: {volumes: [{source: b, target: /b}]},
          z: {volumes_from: [x, y]}}",
    );
    let expected = json!(["node.role==worker", "service.labels.swarm.deploy.group==shop_a"]);
    assert_eq!(constraints(&stack.expect("a stack")), vec![expected; 3]);
}

#[test]
fn a_new_job_goes_to_the_node_that_has_the_volume() {
    let project = project(
        "{db: {volumes: [{source: a, target: /a}], depends_on: {init: {condition: service_completed_successfully}}},
          init: {volumes: [{source: a, target: /a}]}}",
    );
    let template = json!({"ContainerSpec": {"Mounts": [{"Type": "volume", "Source": "shop_a"}]}});
    let spec = json!({"Name": "shop_db", "Labels": {"com.docker.stack.namespace": "shop"}, "TaskTemplate": template});
    let task = json!({"ServiceID": "db", "NodeID": "there", "Status": {"ContainerStatus": {"ContainerID": "c"}}});
    let site = site(json!([{"ID": "db", "Spec": spec}]), json!([task]));
    let stack = translate(&project, &Files::default(), Some(&site)).expect("a stack");
    assert!(constraints(&stack).iter().all(|it| it[0] == "node.id==there"));
}

#[test]
fn a_service_is_not_pinned_to_a_removed_node_again() {
    let project = project("job: {volumes: [{type: bind, source: /p/public, target: /a}]}");
    let template = json!({
        "ContainerSpec": {"Mounts": [{"Type": "bind", "Source": "/p/public"}]},
        "Placement": {"Constraints": ["node.id==lost"]},
    });
    let spec = json!({"Name": "shop_job", "Labels": {"com.docker.stack.namespace": "shop"}, "TaskTemplate": template});
    let site = site(json!([{"ID": "job", "Spec": spec}]), json!([]));
    let refusal = translate(&project, &Files::default(), Some(&site)).err().expect("a refusal");
    assert!(refusal.to_string().contains("lost, which was removed"), "{refusal}");
}

#[test]
fn a_new_service_is_led_to_the_only_copy_with_data() {
    let project = project("renamed: {volumes: [{source: a, target: /a}]}");
    let outcome = |is_empty_here| {
        let mut site = site(json!([]), json!([]));
        site.volumes.insert("shop_a".to_owned());
        let observed =
            site.snapshot.lists.as_mut().expect("lists").observations.insert(Default::default());
        observed.nodes.resize_with(2, Default::default);
        for (node, (id, is_empty)) in
            observed.nodes.iter_mut().zip([("here", is_empty_here), ("there", false)])
        {
            node.node_id = id.to_owned();
            let volumes = &mut node.report.insert(Default::default()).volumes;
            volumes.push(Default::default());
            volumes[0].name = "shop_a".to_owned();
            volumes[0].is_empty = is_empty;
        }
        translate(&project, &Files::default(), Some(&site))
            .map(|stack| stack.services[0].first_constraint.clone())
    };
    assert_eq!(outcome(true).expect("a stack").as_deref(), Some("node.id==there"));
    assert!(outcome(false).expect_err("two copies").to_string().contains("is on here and there"));
}

/// A swarm from which `shop_db` was removed, which had `shop_a` on the node `there`.
fn site_after_removal(state_there: &str, volumes: &[(&str, &str)]) -> Site {
    let mut site = site(json!([]), json!([]));
    let lists = site.snapshot.lists.as_mut().expect("lists");
    let there = json!({"ID": "there", "Status": {"State": state_there}});
    lists.nodes = parsed(json!([{"ID": "here"}, {"ID": "other"}, there]));
    lists.nodes.retain(|node| node.id.0 != "there" || state_there != "removed");
    let reports = volumes.iter().map(|(node, name)| {
        let volume = json!({"Name": name.trim_start_matches("empty "), "IsEmpty": name.starts_with("empty ")});
        json!({"NodeId": node, "Report": {"Volumes": [volume]}})
    });
    let slot =
        json!({"RemovedServiceName": "shop_db", "NodeId": "there", "VolumeNames": ["shop_a"]});
    lists.observations = Some(parsed(json!({"Nodes": Vec::from_iter(reports), "Slots": [slot]})));
    site
}

/// Returns the service's first constraint, or the refusal.
fn after_removal(service: &str, state_there: &str, volumes: &[(&str, &str)]) -> String {
    let site = site_after_removal(state_there, volumes);
    let (name, node) = service.split_once(" on ").unwrap_or((service, ""));
    let constraint = if node.is_empty() { String::new() } else { format!("node.id=={node}") };
    let project = project(&format!(
        "{name}: {{volumes: [{{source: a, target: /a}}], deploy: {{placement: {{constraints: [{constraint}]}}}}}}"
    ));
    match translate(&project, &Files::default(), Some(&site)) {
        Ok(stack) => stack.services[0].first_constraint.clone().unwrap_or("deployed".to_owned()),
        Err(refusal) => refusal.to_string(),
    }
}

#[test]
fn a_service_gets_the_data_of_a_removed_one_or_is_refused() {
    let current = ("there", "shop_a");
    let obsolete = ("other", "shop_a");
    let empty = ("other", "empty shop_a");
    let moving = ("there", "shop_a.old-x");
    let cases: [(_, _, &[_], _); _] = [
        ("db", "ready", &[current], "node.id==there"),
        ("db", "ready", &[("there", "empty shop_a"), empty], "node.id==there"),
        ("db", "ready", &[current, obsolete], "to use the copy on there"),
        ("db on there", "ready", &[current, obsolete], "deployed"),
        ("db on other", "ready", &[current, obsolete], "rename the service"),
        ("db", "ready", &[obsolete], "there, which no longer has it"),
        ("db", "ready", &[moving], "deployed"),
        ("db", "ready", &[], "deployed"),
        ("db", "down", &[empty], "must be up and active"),
        ("db", "removed", &[empty], "deployed"),
        ("db", "removed", &[obsolete], "deployed"),
        ("db on other", "removed", &[obsolete], "remove the constraint for other"),
        ("db", "ready", &[moving, obsolete], "to use the copy on there"),
        ("pg", "ready", &[current, empty], "node.id==there"),
        ("pg", "ready", &[current, obsolete], "is on other and there"),
        ("pg on other", "ready", &[current, obsolete], "deployed"),
        ("pg", "ready", &[obsolete], "node.id==other"),
        ("pg", "ready", &[moving], "may be in shop_a.old-x on there"),
        ("pg on other", "ready", &[moving], "may be in shop_a.old-x on there"),
        ("pg", "down", &[obsolete], "is on other and there"),
        ("pg", "removed", &[empty], "a node that was removed"),
        ("pg on other", "removed", &[obsolete], "deployed"),
    ];
    for (service, state, volumes, expected) in cases {
        let outcome = after_removal(service, state, volumes);
        assert!(outcome.contains(expected), "{service}, {state}, {volumes:?}: {outcome}");
    }
}

#[test]
fn a_job_never_runs_before_its_data_has_arrived() {
    let current = ("there", "shop_a");
    let moving = ("there", "shop_a.old-x");
    let mut running = site_after_removal("ready", &[current]);
    let spec = json!({"ContainerSpec": {"Mounts": [{"Source": "shop_a"}]}});
    running.snapshot.lists.as_mut().expect("lists").tasks = parsed(json!([
        {"NodeID": "there", "DesiredState": "running", "Status": {"State": "running"}, "Spec": spec}
    ]));
    let removed = site_after_removal("removed", &[]);
    let cases = [
        (&running, "node.id==other", "", true),
        (&running, "node.id==there", "", false),
        (&removed, "", "", true),
        (&removed, "node.id==other", "", true),
        (&removed, "node.id==other", "scale: 0", false),
        (&removed, "", "depends_on: {db: {condition: service_started}}", false),
        (&site_after_removal("ready", &[current]), "", "", false),
        (&site_after_removal("ready", &[moving]), "", "", true),
        (&site_after_removal("ready", &[moving]), "node.id==there", "", true),
        // A user has removed the volume, to start afresh.
        (&site_after_removal("ready", &[]), "", "", false),
    ];
    for (number, (site, constraint, keys, is_refused)) in cases.into_iter().enumerate() {
        let project = project(&format!(
            "{{db: {{volumes: [{{source: a, target: /a}}], deploy: {{placement: {{constraints: [{constraint}]}}}}}},
              job: {{volumes: [{{source: a, target: /a}}], deploy: {{mode: replicated-job}}, {keys}}}}}"
        ));
        let refusal = translate(&project, &Files::default(), Some(site)).err();
        let refusal = refusal.map(|it| it.to_string());
        assert_eq!(refusal.is_some(), is_refused, "{number}: {refusal:?}");
        assert!(refusal.is_none_or(|it| it.contains("the job would run before")), "{number}");
    }
}

#[test]
fn a_renamed_service_does_not_start_beside_its_former_self() {
    for (mount, renamed, is_refused) in [
        (json!({"Source": "shop_a"}), "{source: a, target: /a}", true),
        (json!({"Source": "/srv/db"}), "{type: bind, source: /srv/db, target: /a}", true),
        (json!({"Source": "shop_a", "ReadOnly": true}), "{source: a, target: /a}", false),
        (json!({"Source": "shop_b"}), "{source: a, target: /a}", false),
    ] {
        let template = json!({"ContainerSpec": {"Mounts": [mount]}});
        let spec = json!({"Name": "shop_db", "Labels": {"com.docker.stack.namespace": "shop"}, "TaskTemplate": template});
        let site = site(json!([{"ID": "db", "Spec": spec}]), json!([]));
        let project = project(&format!("pg: {{volumes: [{renamed}]}}"));
        let refusal = translate(&project, &Files::default(), Some(&site)).err();
        let is_named =
            refusal.is_some_and(|it| it.to_string().contains("docker service rm shop_db"));
        assert_eq!(is_named, is_refused, "{mount}");
    }
}

#[test]
fn a_backup_needs_a_service_with_a_volume() {
    for (target, expected) in [
        ("db", None),
        ("shop_db.1", None),
        ("database", Some("there is no service shop_database")),
        ("web", Some("web is not a replicated service with a named volume")),
    ] {
        let refusal = translated(&format!(
            "{{db: {{volumes: [{{source: a, target: /a}}]}}, web: {{}},
              save: {{deploy: {{mode: replicated-job, labels: {{swarm.volumes.backup: {target}}}}}}}}}"
        ));
        match refusal.err().map(|it| it.to_string()) {
            Some(refusal) => assert!(expected.is_some_and(|it| refusal.contains(it)), "{refusal}"),
            None => assert_eq!(expected, None, "{target}"),
        }
    }
}

#[test]
fn a_service_never_starts_without_data_that_may_exist() {
    let refusal = |services, site: &Site| {
        translate(&project(services), &Files::default(), Some(site))
            .err()
            .expect("a refusal")
            .to_string()
    };
    let tasks = [("here", "shop_a"), ("there", "shop_b")].map(|(node, volume)| {
        let spec = json!({"ContainerSpec": {"Mounts": [{"Source": volume}]}});
        json!({"NodeID": node, "DesiredState": "running", "Status": {"State": "running"}, "Spec": spec})
    });
    let both = "s: {volumes: [{source: a, target: /a}, {source: b, target: /b}], deploy: {placement: {constraints: [node.id==here]}}}";
    assert!(
        refusal(both, &site(json!([]), json!(tasks))).contains("shop_b is on there; first move")
    );

    let mut site = site(json!([]), json!([]));
    site.snapshot.lists.as_mut().expect("lists").nodes[1] =
        parsed(json!({"ID": "there", "Status": {"State": "down"}}));
    assert!(refusal("s: {volumes: [{source: a, target: /a}]}", &site).contains("there is down"));
    site.volumes.insert("shop_a".to_owned());
    assert!(refusal("s: {volumes: [{source: a, target: /a}]}", &site).contains("there is down"));
}

/// A swarm with records of the volume `shop_a`, each as its removed service and its node. Only `there` has a copy.
fn site_with_records(records: &[(&str, &str)]) -> Site {
    let records = records.iter().map(|(service, node)| {
        json!({"NodeId": node, "VolumeNames": ["shop_a"], "RemovedServiceName": service})
    });
    let node = json!({"NodeId": "there", "Report": {"Volumes": [{"Name": "shop_a"}]}});
    let mut site = site(json!([]), json!([]));
    site.snapshot.lists.as_mut().expect("lists").observations =
        Some(parsed(json!({"Nodes": [node], "Slots": records.collect::<Value>()})));
    site
}

#[test]
fn new_reports_are_awaited_only_for_the_volume_of_a_removed_service() {
    let removed = site_with_records(&[("shop_db", "there")]);
    assert!(removed.may_have_moved("shop_a"));
    assert!(!removed.may_have_moved("shop_b"));
    assert!(!site_with_records(&[("shop_db", "here"), ("", "there")]).may_have_moved("shop_a"));
}

#[test]
fn a_copy_that_was_lost_with_its_node_is_named_when_another_is_used() {
    let warnings = |records| {
        let project = project("db: {volumes: [{source: a, target: /a}]}");
        let site = site_with_records(records);
        translate(&project, &Files::default(), Some(&site)).expect("a stack").warnings.join("\n")
    };
    assert_eq!(warnings(&[("shop_db", "there"), ("shop_pg", "here")]), "");
    let lost = warnings(&[("shop_db", "there"), ("shop_pg", "removed")]);
    assert!(lost.contains("shop_pg last had shop_a on a node that was removed"), "{lost}");
}

#[test]
fn a_secret_that_only_a_label_names_is_deployed_as_the_certificate() {
    let mut project =
        project("web: {labels: {swarm.http: shop.test, swarm.http.tls: 'secret:tls'}}");
    project.secrets.insert("tls".to_owned(), parsed(json!({"name": "shop_tls", "content": "pem"})));
    let stack = translate(&project, &Files::default(), None).expect("a stack");
    let file: Value = serde_norway::from_str(&stack.printed()).expect("YAML");
    assert_eq!(file["services"]["web"]["deploy"]["labels"]["swarm.http.tls"], "secret:shop_tls");
    assert_eq!(file["secrets"]["tls"]["name"], "shop_tls");
    assert!(file["services"]["web"]["secrets"].is_null());
}

#[test]
fn our_labels_work_in_labels_as_in_deploy_labels() {
    let printed = |services: &str| translated(services).expect("a stack").printed();
    let ours = "swarm.cron: '@daily', swarm.api: backup";
    let other = "swarm.cronjob.enable: 'true'";
    let expected = printed(&format!("s: {{labels: {{{other}}}, deploy: {{labels: {{{ours}}}}}}}"));
    assert_eq!(printed(&format!("s: {{labels: {{{other}, {ours}}}}}")), expected);

    let overridden = "swarm.cron: '@hourly'";
    let both = format!("s: {{labels: {{{other}, {overridden}}}, deploy: {{labels: {{{ours}}}}}}}");
    assert_eq!(printed(&both), expected);
}

#[test]
fn a_leader_that_reports_no_volumes_is_refused() {
    let mut site = site(json!([]), json!([]));
    let engine = json!({"EngineVersion": "28.5.2+swarm.0.2.0"});
    site.snapshot.lists.as_mut().expect("lists").nodes[1] = parsed(
        json!({"ID": "there", "Description": {"Engine": engine}, "ManagerStatus": {"Leader": true}}),
    );
    let translated = |site: &Site| translate(&project("s: {}"), &Files::default(), Some(site));
    assert!(translated(&site).is_err_and(|it| it.to_string().contains("older version")));

    site.snapshot.lists.as_mut().expect("lists").observations = Some(Default::default());
    assert!(translated(&site).is_ok());
}

#[test]
fn a_deployer_learns_what_is_denied_before_anything_changes() {
    let mut site = site(json!([]), json!([]));
    let user =
        json!({"Role": "deployer", "Grant": {"Stacks": ["shop"], "Domains": ["*.shop.test"]}});
    let lists = site.snapshot.lists.as_mut().expect("lists");
    lists.observations.insert(Default::default()).has_proxy = true;
    site.snapshot.info = parsed(json!({"Swarm": {"NodeID": "here", "User": user}}));
    for (keys, expected) in [
        ("labels: {swarm.api: backup}", Some("with the label swarm.api")),
        ("labels: {swarm.rebalanc: 'true'}", Some("with the label swarm.rebalanc")),
        ("deploy: {labels: {swarm.privileged: 'false'}}", None),
        ("privileged: true", Some("privileged mode")),
        ("labels: {swarm.http: 'a.shop.test,bank.test'}", Some("bank.test is not granted")),
        ("labels: {swarm.http: a.shop.test}", None),
        ("volumes: [{source: a, target: /a}], labels: {swarm.hold: 1m}", None),
    ] {
        let project = project(&format!("s: {{{keys}}}"));
        let refusal = translate(&project, &Files::default(), Some(&site)).err();
        match refusal.map(|it| it.to_string()) {
            Some(text) => assert!(expected.is_some_and(|it| text.contains(it)), "{keys}: {text}"),
            None => assert_eq!(expected, None, "{keys}"),
        }
    }

    // A service may keep a label that an admin has given it.
    for (value, is_refused) in [("read", false), ("backup", true)] {
        let labels = json!({"com.docker.stack.namespace": "shop", "swarm.api": "read"});
        site.snapshot.lists.as_mut().expect("lists").services =
            parsed(json!([{"ID": "s", "Spec": {"Name": "shop_s", "Labels": labels}}]));
        let project = project(&format!("s: {{labels: {{swarm.api: {value}}}}}"));
        assert_eq!(translate(&project, &Files::default(), Some(&site)).is_err(), is_refused);
    }
}
