use serde_json::{Value, json};
use swarm_status::{Lists, Snapshot};

use super::*;
use crate::files::{ProjectPath, SmallFile};

/// Reads services in the form in which Compose resolves them.
fn project(services: &str) -> Project {
    Project::read(&resolved(services)).expect("a project")
}

fn resolved(services: &str) -> Value {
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
    json!({"name": "shop", "services": services, "volumes": volumes, "secrets": secrets})
}

fn parsed<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_str(&value.to_string()).expect("an object")
}

fn target_swarm(services: Value, tasks: Value) -> TargetSwarm {
    let nodes = parsed(json!([{"ID": "here"}, {"ID": "there"}]));
    let lists = Lists {
        nodes,
        services: parsed(services),
        tasks: parsed(tasks),
        networks: Vec::new(),
        volumes: Vec::new(),
        observations: None,
    };
    let snapshot = Snapshot {
        info: parsed(json!({"Swarm": {"NodeID": "here"}})),
        expiry: Default::default(),
        lists: Some(lists),
    };
    TargetSwarm::new(snapshot)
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
    translate(&project(services), &files, Some(&target_swarm(json!([]), json!([]))))
}

/// The first service, as `--print` shows it.
fn first_service(stack: &Stack) -> Value {
    let file: Value = serde_norway::from_str(&stack.printed(&[])).expect("YAML");
    file["services"][&stack.services[0].key].clone()
}

#[test]
fn keys_get_their_meaning() {
    for (keys, pointer, expected) in [
        (
            "mem_limit: '64', cpus: 0.5, pids_limit: -1",
            "/deploy/resources/limits",
            json!({"cpus": "0.5", "memory": "64"}),
        ),
        ("cpu_quota: 25000", "/deploy/resources/limits/cpus", json!("0.25")),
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
        (
            "tmpfs: ['/t:exec,uid=70,mode=0700,size=1k,noexec']",
            "/volumes/0/tmpfs",
            json!({"mode": 0o700, "size": 1024, "options": [["exec"], ["uid", "70"]]}),
        ),
        (
            "networks: {default: {ipv4_address: 10.0.0.2}}",
            "/networks/default/driver_opts/swarm.ipv4-address",
            json!("10.0.0.2"),
        ),
        (
            "ports: [{target: 1, published: 8-9, host_ip: 127.0.0.2}]",
            "/deploy/labels/swarm.loopback",
            json!("127.0.0.2:8:1/tcp"),
        ),
        ("group_add: [44, video]", "/group_add", json!(["44", "video"])),
        ("pid: host", "/deploy/labels/swarm.namespaces.pid", json!("host")),
        ("volumes: [{target: /a}]", "/deploy/labels/swarm.volumes", json!("move")),
        ("volumes: [{target: /a}]", "/deploy/labels/swarm.deploy.hostname", json!("shop-web")),
        ("volumes: [{target: /tmp}]", "/deploy/labels/swarm.volumes", Value::Null),
        (
            "volumes: [{target: /a/}], labels: {swarm.deploy.scratch: /a}",
            "/volumes/0/source",
            Value::Null,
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
            "volumes: [{type: bind, source: /etc/localtime, target: /a}]",
            "/deploy/placement",
            Value::Null,
        ),
    ] {
        let stack = translated(&format!("web: {{{keys}}}")).expect(keys);
        assert_eq!(
            first_service(&stack).pointer(pointer).unwrap_or(&Value::Null),
            &expected,
            "{keys}"
        );
    }
}

#[test]
fn a_key_without_a_meaning_is_named() {
    for (keys, expected) in [
        ("a_future_key: 1", "services.web.a_future_key"),
        ("networks: {default: {ipv4_address: 10.0.0.2}}, scale: 2", "default.ipv4_address"),
        ("network_mode: 'service:vpn'", "service:vpn"),
        ("pid: 'container:other'", "container:other"),
        ("security_opt: ['apparmor:strict']", "apparmor:strict"),
        ("ports: [{target: 1, host_ip: 10.0.0.1}]", "not only on 10.0.0.1"),
        ("ports: [{target: 1, published: '80'}, {target: 2, published: '80'}]", "80/tcp"),
        ("security_opt: ['seccomp=strict.json']", "web.security_opt"),
        ("secrets: [{source: unset}]", "the variable UNSET is missing"),
        ("tmpfs: ['/tmp:uid=me']", "the option uid"),
        ("tmpfs: ['/tmp:mode=999']", "the option mode"),
        ("volumes: [{type: tmpfs, target: /a, tmpfs: {mode: 9999}}]", "the option mode"),
        ("deploy: {placement: {near: db}}", "services.web.deploy.placement.near: a stack has no"),
        ("volumes: [{source: gone, target: /a}]", "volumes: the file has no volume gone"),
        ("volumes: [{type: bind, target: /a}]", "volumes: /a needs a source"),
        ("secrets: [{source: gone}]", "secrets: the file doesn't declare gone"),
    ] {
        let refusal = translated(&format!("web: {{{keys}}}")).err().expect(keys).to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
    let stack =
        translated("web: {cpu_shares: 2, volumes: [{type: bind, source: /p/src, target: /a}]}")
            .expect("a stack");
    assert!(stack.warnings[0].contains("cpu_shares"));
    assert!(stack.services[0].ties[0].contains("must have /p/src"));
}

/// The refusal, or else the warnings.
fn remarks(resolved: &Value) -> String {
    let project = Project::read(resolved).expect("a project");
    translate(&project, &Files::default(), None)
        .map_or_else(|it| it.to_string(), |it| it.warnings.join("\n"))
}

/// The JSON pointers of all objects in a value.
fn objects(value: &Value, pointer: &str) -> Vec<String> {
    let children: Vec<(String, &Value)> = match value {
        Value::Object(entries) => entries.iter().map(|(key, it)| (key.clone(), it)).collect(),
        Value::Array(items) => {
            items.iter().enumerate().map(|(index, it)| (index.to_string(), it)).collect()
        }
        _ => Vec::new(),
    };
    let inner = children.iter().flat_map(|(key, it)| objects(it, &format!("{pointer}/{key}")));
    inner.chain(value.is_object().then(|| pointer.to_owned())).collect()
}

#[test]
fn a_new_key_is_refused_at_any_depth() {
    // The user chooses the keys of these.
    const MAPS: [&str; 7] =
        ["services", "networks", "volumes", "secrets", "configs", "depends_on", "ulimits"];
    let file: Value = serde_norway::from_str(
        "
name: shop
networks: {n: {name: shop_n, ipam: {config: [{subnet: 10.1.0.0/24}]}}}
volumes: {a: {name: shop_a}}
secrets: {s: {name: s, external: true}}
configs: {c: {name: shop_c, content: text}}
services:
  db: {image: db}
  web:
    image: web
    depends_on: {db: {condition: service_started, required: true}}
    healthcheck: {}
    logging: {}
    ulimits: {core: {}}
    devices: [{source: /dev/fuse}]
    gpus: [{count: -1}]
    networks: {n: {}}
    ports: [{target: 80, name: site, app_protocol: http}]
    secrets: [{source: s}]
    configs: [{source: c}]
    volumes: [{source: a, target: /a, bind: {}, volume: {}, tmpfs: {}}]
    deploy:
      restart_policy: {}
      update_config: {}
      rollback_config: {}
      placement: {preferences: [{spread: node.id}]}
      resources:
        limits: {}
        reservations: {devices: [{capabilities: [gpu]}], generic_resources: [{discrete_resource_spec: {}}]}",
    )
    .expect("YAML");
    assert_eq!(remarks(&file), "");
    for pointer in objects(&file, "") {
        if MAPS.iter().any(|map| pointer.ends_with(map)) {
            continue;
        }
        let with_key = |key: &str| {
            let mut file = file.clone();
            file.pointer_mut(&pointer).expect("an object")[key] = false.into();
            remarks(&file)
        };
        let path = format!("{pointer}/future").replace("/0", "[0]").replace('/', ".");
        let said = with_key("future");
        assert!(
            said.contains(&format!("\n  {}: a stack has no such setting", &path[1..])),
            "{path}: {said}"
        );
        assert_eq!(with_key("x-future"), "", "{path}");
    }
}

#[test]
fn jobs_are_refused() {
    let mut file = resolved("web: {}");
    file["jobs"] = json!({"dump": {"image": "app"}});
    assert!(remarks(&file).contains("jobs: a stack has no such setting; make each job a service"));
}

#[test]
fn a_key_without_an_effect_gets_a_warning() {
    let restarts = "depends_on: {db: {restart: true}}";
    for (keys, expected) in [
        (restarts, "services.web.depends_on.db.restart: this is ignored"),
        (&format!("{restarts}, links: ['db:sql']"), ""),
        (&format!("{restarts}, pid: 'service:db'"), ""),
        ("networks: {a.b: {priority: 1}}", "services.web.networks.a.b.priority: this is ignored"),
        ("volumes: [{type: bind, source: /a, target: /a, bind: {selinux: z}}]", "volumes.selinux"),
        ("volumes: [{source: a, target: /a, bind: {selinux: z}}]", ""),
        (
            "volumes: [{source: a, target: /a, volume: {labels: {a: b}}}]",
            "labels of the mount at /a",
        ),
        ("volumes: [{target: /tmp, volume: {nocopy: true}}]", "nocopy is ignored at /tmp"),
    ] {
        let stack = translated(&format!("{{db: {{}}, web: {{{keys}}}}}")).expect(keys);
        let said = stack.warnings.concat();
        assert!(
            said.contains(expected) && said.is_empty() == expected.is_empty(),
            "{keys}: {said}"
        );
    }
}

#[test]
fn a_bad_value_is_named_by_its_key() {
    for (keys, expected) in [
        ("healthcheck: {interval: soon}", "healthcheck.interval: \"soon\" must be a duration"),
        ("stop_grace_period: -1s", "stop_grace_period: \"-1s\" must be a duration"),
        ("dns: [10.0.0.1, resolver]", "dns[1]: \"resolver\" must be an IP address"),
        (
            "deploy: {resources: {limits: {memory: much}}}",
            "deploy.resources.limits.memory: \"much\" must be an amount",
        ),
        (
            "deploy: {resources: {limits: {cpus: inf}}}",
            "deploy.resources.limits.cpus: \"inf\" must be a number",
        ),
        (
            "deploy: {update_config: {order: random}}",
            "deploy.update_config.order: unknown value `random`, expected `start-first` or `stop-first`",
        ),
        ("ports: [{target: 1, protocol: icmp}]", "ports[0].protocol: unknown value `icmp`"),
        ("ports: [{target: 1, published: web}]", "ports[0].published: \"web\" must be a port"),
    ] {
        let error =
            Project::read(&resolved(&format!("web: {{{keys}}}"))).err().expect(keys).to_string();
        assert!(error.starts_with(&format!("services.web.{expected}")), "{error}");
    }
}

#[test]
fn a_service_runs_the_build_of_another() {
    let stack = translated("{job: {image: 'me/web:latest'}, web: {image: me/web, build: {}}}")
        .expect("a stack");
    assert!(stack.services.iter().all(|it| it.definition.image() == "shop_web:latest"));
}

#[test]
fn services_that_share_volumes_through_a_third_get_the_same_constraints() {
    let stack = translated(
        "{x: {volumes: [{source: a, target: /a}], deploy: {placement: {constraints: [node.role==worker]}}},
          y: {volumes: [{source: b, target: /b}]},
          z: {volumes_from: [x, y]}}",
    );
    let expected = ["node.role==worker", "service.labels.swarm.deploy.group==shop_a"];
    for service in stack.expect("a stack").services {
        assert_eq!(service.definition.deploy.placement.constraints, expected);
    }
}

#[test]
fn the_leader_is_told_what_each_group_needs() {
    let stack = translated(
        "{db: {volumes: [{source: a, target: /a}, {source: outer, target: /o}]},
          init: {volumes: [{source: a, target: /a}, {type: bind, source: /srv, target: /s}], scale: 0,
                 deploy: {mode: replicated-job}, depends_on: {db: {condition: service_started}}},
          placed: {volumes: [{type: bind, source: /opt, target: /o}], deploy: {placement: {constraints: [node.id==x]}}},
          web: {}}",
    );
    let expected = json!([
        {"Name": "shop_a", "NeedsPin": true, "Users": [
            {"Service": "shop_db", "Volumes": ["shop_a"], "ExternalVolumes": ["outer"]},
            {"Service": "shop_init", "Volumes": ["shop_a"], "Paths": ["/srv"], "IsJob": true, "IsStopped": true, "After": ["shop_db"]},
        ]},
        {"Constraints": ["node.id==x"], "Users": [{"Service": "shop_placed", "Paths": ["/opt"]}]},
    ]);
    let expected: Vec<swarm_proto::releases::DataGroup> = parsed(expected);
    assert_eq!(stack.expect("a stack").data_groups, expected);
}

#[test]
fn the_printed_file_names_the_node_with_the_data() {
    let stack = translated(
        "{db: {volumes: [{source: a, target: /a}]}, web: {volumes: [{type: bind, source: /srv, target: /s}]}}",
    )
    .expect("a stack");
    let mut placements = stack.placeholder_pins();
    placements.push(parsed(json!({"Service": "shop_db", "NodeId": "there"})));
    let file: Value = serde_norway::from_str(&stack.printed(&placements)).expect("YAML");
    let constraints = |key: &str| &file["services"][key]["deploy"]["placement"]["constraints"];
    assert_eq!(*constraints("web"), json!(["node.id==MANAGER"]));
    let of_group = "service.labels.swarm.deploy.group==shop_a";
    assert_eq!(*constraints("db"), json!(["node.id==there", of_group]));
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
        let target_swarm = target_swarm(json!([{"ID": "db", "Spec": spec}]), json!([]));
        let project = project(&format!("pg: {{volumes: [{renamed}]}}"));
        let refusal = translate(&project, &Files::default(), Some(&target_swarm)).err();
        let is_named =
            refusal.is_some_and(|it| it.to_string().contains("docker service rm shop_db"));
        assert_eq!(is_named, is_refused, "{mount}");
    }
}

#[test]
fn a_standby_needs_a_volume_and_a_second_node() {
    let volume = "{source: a, target: /a}";
    for (volumes, labels, expected) in [
        (volume, "swarm.volumes.standby: 10s, swarm.volumes.failover: 5m", ""),
        (volume, "swarm.volumes.standby: 1s", "expected a duration"),
        (volume, "swarm.volumes.failover: 5m", "needs swarm.volumes.standby"),
        ("", "swarm.volumes.standby: 10s", "with a named local volume"),
        (
            &format!("{volume}, {{source: outer, target: /b}}"),
            "swarm.volumes.standby: 10s",
            "no other node",
        ),
    ] {
        let services = format!("db: {{volumes: [{volumes}], deploy: {{labels: {{{labels}}}}}}}");
        let said = translated(&services)
            .map_or_else(|it| it.to_string(), |it| format!("{:?}", it.warnings));
        assert!(said.contains(expected) && (said == "[]") == expected.is_empty(), "{said}");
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
fn a_backup_into_a_path_keeps_its_service_on_that_node() {
    let stack = translated(
        "{db: {volumes: [{source: a, target: /a}]},
          save: {volumes: [{type: bind, source: /mnt, target: /out}],
                 deploy: {mode: replicated-job, labels: {swarm.volumes.backup: db}}}}",
    );
    let groups = stack.expect("a stack").data_groups;
    assert!(groups.len() == 1 && groups[0].needs_pin && groups[0].users.len() == 2, "{groups:?}");
}

#[test]
fn the_certificate_of_one_host_gets_its_full_name() {
    let mut project =
        project("web: {labels: {swarm.http: a.test, swarm.http.tls@a.test: 'secret:tls'}}");
    project.secrets.insert("tls".to_owned(), parsed(json!({"name": "shop_tls", "content": "pem"})));
    let stack = translate(&project, &Files::default(), None).expect("a stack");
    let file: Value = serde_norway::from_str(&stack.printed(&[])).expect("YAML");
    let labels = &file["services"]["web"]["deploy"]["labels"];
    assert_eq!(labels["swarm.http.tls@a.test"], "secret:shop_tls");
    assert_eq!(file["secrets"]["tls"]["name"], "shop_tls");
}

#[test]
fn a_secret_that_only_a_label_names_is_deployed_as_the_certificate() {
    let mut project =
        project("web: {labels: {swarm.http: shop.test, swarm.http.tls: 'secret:tls'}}");
    project.secrets.insert("tls".to_owned(), parsed(json!({"name": "shop_tls", "content": "pem"})));
    let stack = translate(&project, &Files::default(), None).expect("a stack");
    let file: Value = serde_norway::from_str(&stack.printed(&[])).expect("YAML");
    assert_eq!(file["services"]["web"]["deploy"]["labels"]["swarm.http.tls"], "secret:shop_tls");
    assert_eq!(file["secrets"]["tls"]["name"], "shop_tls");
    assert!(file["services"]["web"]["secrets"].is_null());
}

#[test]
fn each_label_with_passwords_gets_the_name_of_its_secret() {
    let mut project = project(
        "web: {labels: {swarm.http: shop.test, swarm.http.password: 'secret:staff', swarm.http.header.X-A: 'secret:staff',
         swarm.http.password@/v1.0: 'secret:admins', swarm.http.password@/b: 'secret:of_swarm'}}",
    );
    for key in ["staff", "admins"] {
        let secret = json!({"name": format!("shop_{key}"), "content": "a:b"});
        project.secrets.insert(key.to_owned(), parsed(secret));
    }
    let stack = translate(&project, &Files::default(), None).expect("a stack");
    let file: Value = serde_norway::from_str(&stack.printed(&[])).expect("YAML");
    for (label, expected) in [
        ("swarm.http.password", "secret:shop_staff"),
        ("swarm.http.password@/v1.0", "secret:shop_admins"),
        ("swarm.http.password@/b", "secret:of_swarm"),
        ("swarm.http.header.X-A", "secret:staff"),
    ] {
        assert_eq!(file["services"]["web"]["deploy"]["labels"][label], expected);
    }
    assert_eq!(file["secrets"]["admins"]["name"], "shop_admins");
    assert_eq!(Vec::from_iter(&stack.services[0].site_secrets), ["admins", "staff"]);
}

#[test]
fn our_labels_work_in_labels_as_in_deploy_labels() {
    let printed = |services: &str| translated(services).expect("a stack").printed(&[]);
    let ours = "swarm.cron: '@daily', swarm.api: backup";
    let other = "cronjob.enable: 'true'";
    let expected = printed(&format!("s: {{labels: {{{other}}}, deploy: {{labels: {{{ours}}}}}}}"));
    assert_eq!(printed(&format!("s: {{labels: {{{other}, {ours}}}}}")), expected);

    let overridden = "swarm.cron: '@hourly'";
    let both = format!("s: {{labels: {{{other}, {overridden}}}, deploy: {{labels: {{{ours}}}}}}}");
    assert_eq!(printed(&both), expected);
}

#[test]
fn an_unknown_label_is_refused_unless_the_file_allows_it() {
    for (service, allowed, meant) in [
        ("labels: {swarm.corn: x}", "", Some("swarm.cron")),
        ("labels: {Swarm.Cron: x}", "", Some("swarm.cron")),
        ("labels: {swarm.deploy.scrach: x}", "", Some("swarm.deploy.scratch")),
        ("deploy: {labels: {swarm.htp@a.test: x}}", "", Some("swarm.http")),
        ("labels: {swarm.rebalancing: x}", "swarm.rebalanc", Some("swarm.rebalance")),
        ("labels: {swarm.volume: keep}", "swarm.*", Some("swarm.volumes")),
        ("labels: {swarm.htp.allow: 10.0.0.0/8}", "swarm.*", Some("swarm.http.allow")),
        ("labels: {swarm.backup.enable: x}", "swarm.backup.enable", None),
        ("deploy: {labels: {swarm.cronjob.enable: x}}", "swarm.cronjob.*", None),
        ("labels: {swarm.drain: wait, traefik.swarm.network: x, swarmpit.a: x}", "", None),
        (
            "labels: {swarm.http: a.test, swarm.http.header.A: b, swarm.http.compress@/a: 'on'}",
            "",
            None,
        ),
    ] {
        let mut file = resolved(&format!("s: {{{service}}}"));
        file["x-swarm-allow-labels"] = json!([allowed]);
        let said = remarks(&file);
        match meant {
            Some(label) => assert!(
                said.starts_with("nothing was changed")
                    && said.contains(&format!("did you mean {label}?")),
                "{said}"
            ),
            None => assert_eq!(said, "", "{service}"),
        }
    }
}

#[test]
fn a_misspelt_guard_is_refused() {
    for (service, meant) in [
        ("labels: {swarm.htp.password: 'secret:users'}", "swarm.http.password"),
        ("labels: {'Swarm.http.password@a.test/admin': 'secret:users'}", "swarm.http.password"),
        ("deploy: {labels: {swarm.https.allow: 10.0.0.0/8}}", "swarm.http.allow"),
        ("deploy: {labels: {swarm.https.alow: 10.0.0.0/8}}", "swarm.http.allow"),
    ] {
        let refusal = translated(&format!("s: {{{service}}}")).err().expect(service).to_string();
        assert!(refusal.contains(&format!("did you mean {meant}?")), "{refusal}");
    }
}

#[test]
fn another_volume_at_the_same_path_gets_a_warning() {
    for (volume, is_named) in [
        ("{source: b, target: /data}", true),
        ("{source: a, target: /data}", false),
        ("{source: b, target: /other}", false),
    ] {
        let mount = json!({"Type": "volume", "Source": "shop_a", "Target": "/data"});
        let mut target_swarm = target_swarm(json!([]), json!([]));
        target_swarm.findings.entry("shop_db".to_owned()).or_default().mounts = vec![parsed(mount)];
        let project = project(&format!("db: {{volumes: [{volume}]}}"));
        let stack = translate(&project, &Files::default(), Some(&target_swarm)).expect("a stack");
        let said = stack.warnings.concat();
        assert_eq!(
            said.contains("no longer has the data in the volume shop_a"),
            is_named,
            "{said}"
        );
    }
}

#[test]
fn a_leader_that_reports_no_volumes_is_refused() {
    let mut target_swarm = target_swarm(json!([]), json!([]));
    let engine = json!({"EngineVersion": "28.5.2+swarm.0.2.0"});
    target_swarm.snapshot.lists.as_mut().expect("lists").nodes[1] = parsed(
        json!({"ID": "there", "Description": {"Engine": engine}, "ManagerStatus": {"Leader": true}}),
    );
    let translated = |target_swarm: &TargetSwarm| {
        translate(&project("s: {}"), &Files::default(), Some(target_swarm))
    };
    assert!(translated(&target_swarm).is_err_and(|it| it.to_string().contains("older version")));

    target_swarm.snapshot.lists.as_mut().expect("lists").observations = Some(Default::default());
    assert!(translated(&target_swarm).is_ok());
}

#[test]
fn a_deployer_learns_what_is_denied_before_anything_changes() {
    let mut target_swarm = target_swarm(json!([]), json!([]));
    let user =
        json!({"Role": "deployer", "Grant": {"Stacks": ["shop"], "Domains": ["*.shop.test"]}});
    let lists = target_swarm.snapshot.lists.as_mut().expect("lists");
    lists.observations.insert(Default::default()).has_proxy = true;
    target_swarm.snapshot.info = parsed(json!({"Swarm": {"NodeID": "here", "User": user}}));
    for (keys, expected) in [
        ("labels: {swarm.api: backup}", Some("with the label swarm.api")),
        ("labels: {swarm.rebalanc: 'true'}", Some("with the label swarm.rebalanc")),
        ("deploy: {labels: {swarm.privileged: 'false'}}", None),
        ("pid: host", Some("can't share namespaces")),
        ("labels: {swarm.namespaces.lend: 'true'}", Some("can't share namespaces")),
        ("privileged: true", Some("privileged mode")),
        ("labels: {swarm.http: 'a.shop.test,bank.test'}", Some("bank.test is not granted")),
        ("labels: {swarm.http: a.shop.test}", None),
        ("volumes: [{source: a, target: /a}], labels: {swarm.hold: 1m}", None),
    ] {
        let project = project(&format!("s: {{{keys}}}"));
        let refusal = translate(&project, &Files::default(), Some(&target_swarm)).err();
        match refusal.map(|it| it.to_string()) {
            Some(text) => assert!(expected.is_some_and(|it| text.contains(it)), "{keys}: {text}"),
            None => assert_eq!(expected, None, "{keys}"),
        }
    }

    // A service may keep a label that an admin has given it.
    for (value, is_refused) in [("read", false), ("backup", true)] {
        let labels = json!({"com.docker.stack.namespace": "shop", "swarm.api": "read"});
        target_swarm.snapshot.lists.as_mut().expect("lists").services =
            parsed(json!([{"ID": "s", "Spec": {"Name": "shop_s", "Labels": labels}}]));
        let project = project(&format!("s: {{labels: {{swarm.api: {value}}}}}"));
        assert_eq!(
            translate(&project, &Files::default(), Some(&target_swarm)).is_err(),
            is_refused
        );
    }
}

#[test]
fn only_a_server_that_holds_nothing_exclusively_starts_its_new_task_first() {
    for (services, starts_first) in [
        ("a: {ports: [{target: 1}]}", true),
        ("a: {healthcheck: {test: [CMD, check]}}", true),
        ("a: {}", false),
        ("a: {ports: [{target: 1, mode: host}]}", false),
        ("a: {ports: [{target: 1}], devices: [/dev/fuse]}", false),
        ("a: {ports: [{target: 1}], volumes: [{source: a, target: /a, read_only: true}]}", false),
        ("a: {ports: [{target: 1}], deploy: {mode: global}}", false),
        ("{a: {ports: [{target: 1}]}, b: {pid: 'service:a'}}", false),
    ] {
        let stack = translated(services).expect(services);
        let order = &first_service(&stack)["deploy"]["update_config"]["order"];
        assert_eq!(order == "start-first", starts_first, "{services}");
    }
}

#[test]
fn the_form_of_a_folder_depends_on_its_writers_and_on_where_the_command_runs() {
    for (is_written, has_ignored_files, is_local, expected) in [
        (false, false, false, "copy"),
        (false, false, true, "copy"),
        (false, true, false, "refusal"),
        (false, true, true, "bind"),
        (true, false, false, "volume"),
        (true, false, true, "volume"),
        (true, true, false, "volume"),
        (true, true, true, "bind"),
    ] {
        let mut folder = Folder {
            name: "data".to_owned(),
            path: "/p/data".into(),
            is_written,
            ..Folder::default()
        };
        folder.contents.exists = true;
        folder.contents.ignored = has_ignored_files.then(|| "data/cache".to_owned());
        let files = Files { folders: vec![folder], ..Files::default() };
        let bind =
            json!({"type": "bind", "source": "/p/data", "target": "/d", "read_only": !is_written});
        let project = project(&format!("web: {{volumes: [{bind}]}}"));
        let target_swarm = TargetSwarm { is_local, ..target_swarm(json!([]), json!([])) };
        let stack = translate(&project, &files, Some(&target_swarm));
        let form = match stack.map(|stack| first_service(&stack)["volumes"][0].take()) {
            Err(_) => "refusal",
            Ok(mount) if mount["type"] == "bind" => "bind",
            Ok(mount) if mount["source"].is_null() => "copy",
            Ok(_) => "volume",
        };
        assert_eq!(form, expected, "{is_written} {has_ignored_files} {is_local}");
    }
}
