use std::collections::BTreeSet;
use std::sync::Arc;

use http::Method;
use serde_json::{Value, json};
use swarm_access::{Caller, Grant, Role};
use swarm_docker_values::reference::Reference;
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1;
use swarm_proto::v1::task_spec::Runtime;

use super::operation::{Operation, Shown, Stored};
use super::rules::{self, Network, Rules};
use super::{fields, images, view};
use crate::access::Client;
use crate::access::routes::ROUTES;
use crate::convert::service::service_spec;
use crate::testing::{Api, FakeControl};
use crate::wire;
use crate::wire::structures::{Structures, structures};

fn from<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("valid")
}

fn grant() -> Grant {
    let [stacks, networks, ports, images, domains] =
        ["shop", "proxy", "8000-8001", "base", "*.shop.test"].map(|it| vec![it.to_owned()]);
    Grant::parse(
        Role::Deployer,
        &swarm_proto::users::Grant { stacks, networks, ports, images, domains },
    )
    .expect("valid")
}

fn rules() -> Rules {
    let network = |name: &str| Network {
        id: format!("id-{name}"),
        name: name.to_owned(),
        is_own: name == "shop_default",
        is_overlay: name != "host",
    };
    let uses = |name: &str| json!({ "Image": format!("shop_{name}:1"), "Configs": [{ "ConfigName": format!("shop_{name}") }] });
    let mut tool = uses("tool");
    tool["CapabilityAdd"] = json!(["ALL"]);
    let services = json!([
        { "Spec": { "Name": "shop_web", "TaskTemplate": { "ContainerSpec": uses("web") } } },
        { "Spec": { "Name": "shop_tool", "TaskTemplate": { "ContainerSpec": tool } } },
        { "Spec": { "Name": "shop_eu_db", "Labels": { STACK_LABEL: "shop_eu" } } },
        { "Spec": { "Name": "shop_7_db", "Labels": { STACK_LABEL: "shop_7" } } },
        {
            "Spec": { "Name": "auth", "TaskTemplate": { "ContainerSpec": uses("lent"), "Networks": [{ "Target": "id-proxy" }] } },
            "Endpoint": { "Ports": [{ "PublishedPort": 8001 }] },
        },
    ]);
    Rules {
        grant: grant().without(["shop_eu", "shop_7"].map(str::to_owned)),
        unconfining_node: Some("stock".to_owned()),
        services: from(services),
        networks: ["shop_default", "proxy", "bank_default", "host"].map(network).into(),
        secrets: [("shop_key".to_owned(), true)].into(),
        configs: [("shop_key".to_owned(), false)].into(),
    }
}

/// A valid specification, with `value` at a path. `~` stands for the container.
fn spec(path: &str, value: Value) -> wire::ServiceSpec {
    let plain =
        json!({ "Name": "shop_web", "TaskTemplate": { "ContainerSpec": { "Image": "shop_web" } } });
    with(&from(plain), path, value)
}

fn with(spec: &wire::ServiceSpec, path: &str, value: Value) -> wire::ServiceSpec {
    let mut spec = json!(spec);
    let path = path.replace('~', "TaskTemplate.ContainerSpec");
    *path.split('.').fold(&mut spec, |inner, key| &mut inner[key]) = value;
    from(spec)
}

#[track_caller]
fn expect<E: ToString>(result: Result<(), E>, text: &str, case: &impl std::fmt::Debug) {
    let message = result.err().map_or_default(|error| error.to_string());
    assert!(message.contains(text) && message.is_empty() == text.is_empty(), "{case:?}: {message}");
}

/// The path of each field below a type, and a value of that type which sets only this field.
fn leaves(structures: &Structures, kind: &str, path: &str) -> Vec<(String, Value)> {
    let inner = |wrapper| kind.strip_circumfix(wrapper, '>');
    let leaf = |value| vec![(path.to_owned(), value)];
    match (inner("Option<"), inner("Vec<"), structures.get(kind), kind) {
        (Some(inner), ..) => leaves(structures, inner, path),
        (_, Some(inner), ..) => leaves(structures, inner, path)
            .into_iter()
            .map(|(path, it)| (path, json!([it])))
            .collect(),
        (_, _, Some(fields), _) => fields
            .iter()
            .flat_map(|(key, inner)| {
                let found =
                    leaves(structures, inner, format!("{path}.{key}").trim_start_matches('.'));
                found.into_iter().map(move |(path, value)| (path, json!({ key: value })))
            })
            .collect(),
        (.., "String" | "serde_json::Value") => leaf(json!("x")),
        (.., "Map") => leaf(json!({ "x": "" })),
        (.., "bool") => leaf(json!(true)),
        _ => leaf(json!(1)),
    }
}

#[test]
fn every_field_of_a_specification_has_a_rule_and_follows_it() {
    let structures = structures();
    let mut found = BTreeSet::new();
    for (kind, allowed) in [
        ("ServiceSpec", &fields::SERVICE[..]),
        ("SecretSpec", &fields::FILE),
        ("ConfigSpec", &fields::FILE),
    ] {
        for (path, value) in leaves(&structures, kind, "") {
            let result = fields::check(&value, allowed);
            assert!(
                result.as_ref().err().is_none_or(|denial| denial.to_string().contains(&path)),
                "{path}"
            );
            let verdict = if result.is_ok() { "allowed" } else { "refused" };
            found.insert(format!("{verdict} {kind}.{path}\n"));
        }
    }
    // A new field must be looked at, even if a path above it is allowed.
    expect_test::expect_file!["fields.txt"].assert_eq(&found.into_iter().collect::<String>());
}

#[test]
fn every_route_has_a_rule_for_deployers() {
    let routes = ROUTES
        .into_iter()
        .flat_map(|(_, method, all)| all.iter().map(move |it| (method.clone(), it)));
    let lines = routes.map(|(method, pattern): (Method, _)| {
        let operation = Operation::of(&method, &pattern.replace("{}", "x").replace('*', "x/y"));
        format!(
            "{method} {pattern}: {}\n",
            operation.map_or("refused".to_owned(), |it| format!("{it:?}"))
        )
    });
    expect_test::expect_file!["routes.txt"].assert_eq(&lines.collect::<String>());
}

#[test]
fn a_service_gets_nothing_of_the_node_or_of_other_stacks() {
    let volume = |source: &str| json!([{ "Type": "volume", "Source": source, "Target": "/a" }]);
    let driver = |config| json!([{ "Type": "volume", "Source": "shop_a", "VolumeOptions": { "DriverConfig": config } }]);
    let joins = |name: &str, alias: &str| json!([{ "Target": name, "Aliases": [alias] }]);
    let port = |port: u32| json!([{ "PublishedPort": port, "PublishMode": "host" }]);
    for (path, value, text) in [
        ("Name", json!("shop_other"), ""),
        (
            "Labels",
            json!({"swarm.http": "a.b.Shop.test/x", "swarm.http.tls": "secret:shop_tls"}),
            "",
        ),
        (
            "Labels",
            json!({"swarm.http": "a.shop.test,myshop.test"}),
            "domain myshop.test is not granted",
        ),
        (
            "Labels",
            json!({"swarm.http": "a.shop.test", "swarm.http.tls": "secret:bank_tls"}),
            "secret bank_tls is not in",
        ),
        ("Name", json!("bank_web"), "service bank_web is not in"),
        ("Name", json!(""), "must give the service a name"),
        ("Name", json!("shop"), "service shop is not in"),
        (
            "Labels",
            json!({ STACK_LABEL: "shop", "swarm.ready.http": "80", "traefik.enable": "true" }),
            "",
        ),
        ("Labels", json!({ STACK_LABEL: "bank" }), "the stack \"bank\""),
        ("Labels", json!({ "swarm.privileged": "true" }), "swarm.privileged"),
        ("Labels", json!({ "swarm.devices": "/dev/sda" }), "swarm.devices"),
        ("Labels", json!({ "com.docker.compose.project": "shop_q" }), "the project"),
        ("Labels", json!({ "swarm.gpus": "all" }), "swarm.gpus"),
        ("Labels", json!({ "swarm.api": "read" }), "swarm.api"),
        ("Labels", json!({ "swarm.api": "backup" }), "swarm.api"),
        ("Labels", json!({ STACK_LABEL: "shop", "swarm.volumes.backup": "db" }), ""),
        ("Labels", json!({ "swarm.volumes.restore": "shop_db.1" }), ""),
        ("Labels", json!({ "swarm.volumes.backup": "bank_db" }), "service bank_db is not in"),
        (
            "Labels",
            json!({ STACK_LABEL: "shop", "swarm.volumes.restore": "/db" }),
            "service db is not in",
        ),
        ("Labels", json!({ "swarm.future": "" }), "swarm.future"),
        ("~.Labels", json!({ "com.docker.swarm.task.id": "x" }), "com.docker.swarm.task.id"),
        ("~.Mounts", volume("shop_data"), ""),
        ("~.Mounts", volume(""), ""),
        ("~.Mounts", volume("{{.Service.Name}}-{{.Task.Slot}}"), ""),
        ("~.Mounts", volume("bank_data"), "volume bank_data is not in"),
        ("~.Mounts", volume("shop_eu_data"), "volume shop_eu_data is not in"),
        ("~.Mounts", volume("shop_{{.Task.Slot}}_data"), "is not in"),
        ("~.Mounts", volume("shop_{{\"eu\"}}_data"), "the volume"),
        ("~.Mounts", volume("shop_/../bank_data"), "the volume"),
        ("~.Mounts", json!([{ "Type": "tmpfs", "Target": "/a" }]), ""),
        ("~.Mounts", json!([{ "Source": "/", "Target": "/a" }]), "mount type \"bind\""),
        ("~.Mounts", json!([{ "Type": "BIND", "Source": "shop_a" }]), "mount type"),
        ("~.Mounts", json!([{ "Type": "cluster", "Source": "shop_a" }]), "mount type"),
        ("~.Mounts", driver(json!({ "Name": "local" })), ""),
        ("~.Mounts", driver(json!({ "Name": "plugin" })), "volume driver"),
        (
            "~.Mounts",
            driver(json!({ "Options": { "device": "/" } })),
            "DriverConfig.Options.device",
        ),
        ("~.Secrets", json!([{ "SecretName": "shop_key" }]), ""),
        ("~.Secrets", json!([{ "SecretName": "shop_eu_key" }]), "secret shop_eu_key is not in"),
        ("~.Configs", json!([{ "ConfigName": "shop_key" }]), "config shop_key is not in"),
        ("~.CapabilityAdd", json!(["SYS_ADMIN"]), "CapabilityAdd"),
        ("~.Privileges", json!({ "Seccomp": { "Mode": "unconfined" } }), "seccomp mode"),
        ("~.Privileges", json!({ "AppArmor": { "Mode": "disabled" } }), "AppArmor mode"),
        ("~.Ulimits", json!([{ "Name": "nofile" }]), ""),
        ("~.Ulimits", json!([{ "Name": "rtprio", "Hard": 1 }]), "ulimit rtprio above 0"),
        ("~.Ulimits", json!([{ "Name": "memlock", "Hard": -1 }]), "ulimit memlock"),
        ("~.Ulimits", json!([{ "Name": "core" }, { "Name": "memlock", "Hard": 65536 }]), ""),
        ("~.CapabilityAdd", json!(["chown", "CAP_SETUID"]), ""),
        ("~.CapabilityAdd", json!(["CHOWN", "all"]), "CapabilityAdd"),
        ("~.Sysctls", json!({ "net.core.somaxconn": "1024" }), ""),
        ("~.Sysctls", json!({ "net.ipv4.ip_forward": "1" }), "ip_forward"),
        ("~.OomScoreAdj", json!(500), ""),
        ("~.OomScoreAdj", json!(-1), "OomScoreAdj"),
        ("~.Mounts", json!([{ "Type": "tmpfs", "TmpfsOptions": { "Options": [["noexec"]] } }]), ""),
        (
            "~.Mounts",
            json!([{ "Type": "tmpfs", "TmpfsOptions": { "Options": [["noexec", "1,dev"]] } }]),
            "TmpfsOptions",
        ),
        ("TaskTemplate.Runtime", json!("plugin"), "runtime"),
        ("TaskTemplate.ContainerSpec", Value::Null, "ContainerSpec"),
        (
            "TaskTemplate.LogDriver",
            json!({ "Name": "json-file", "Options": { "max-size": "1m" } }),
            "",
        ),
        ("TaskTemplate.LogDriver", json!({ "Options": { "max-size": "1m" } }), ""),
        ("TaskTemplate.LogDriver", json!({ "Name": "syslog" }), "log driver"),
        (
            "TaskTemplate.LogDriver",
            json!({ "Options": { "syslog-address": "unix:///x" } }),
            "log driver",
        ),
        ("TaskTemplate.Networks", joins("shop_default", "auth.example.org"), ""),
        ("TaskTemplate.Networks", joins("id-proxy", "web"), ""),
        ("TaskTemplate.Networks", joins("proxy", "AUTH"), "could draw the traffic"),
        ("TaskTemplate.Networks", joins("proxy", "auth.example.org"), "could draw the traffic"),
        ("TaskTemplate.Networks", joins("proxy", "bank_later"), "could draw the traffic"),
        ("TaskTemplate.Networks", joins("id-bank", "web"), "not granted"),
        (
            "TaskTemplate.Networks",
            joins("id-bank_default", "web"),
            "network bank_default is not granted",
        ),
        ("Networks", joins("host", "web"), "the network \"host\""),
        ("EndpointSpec.Ports", port(0), ""),
        ("EndpointSpec.Ports", port(8000), ""),
        ("EndpointSpec.Ports", port(8001), "port 8001 is another service's"),
        ("EndpointSpec.Ports", port(22), "port 22 is not granted"),
        ("Labels", json!({ "swarm.loopback": "127.0.0.1:8000:80" }), ""),
        ("Labels", json!({ "swarm.loopback": "[::1]:8001:80" }), "port 8001 is another service's"),
        ("Labels", json!({ "swarm.loopback": "127.0.0.1:5000:80" }), "port 5000 is not granted"),
    ] {
        expect(rules().check_new(&mut spec(path, value.clone()), None), text, &(path, value));
    }
}

#[test]
fn the_options_of_routes_reach_no_other_domain_or_secret() {
    let labelled = |text: &str| {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        spec("Labels", pairs.map(|(name, value)| (format!("swarm.{name}"), value)).collect())
    };
    let mut rules = rules();
    rules.secrets.insert("shop_lent".to_owned(), false);
    let own = "http=a.shop.test";
    let given = "http=bank.test http.password=secret:bank_users";
    for (base, added, text) in [
        (own, "http.redirect-from=b.shop.test http.password@/a=secret:shop_key", ""),
        (own, "http.header.X-A@a.shop.test/a=b http.port@/b=81 http.allow=::1", ""),
        (own, "http.redirect-from=b.shop.test,bank.test", "domain bank.test is not granted"),
        (own, "http.redirect-from@/a=bank.test", "domain bank.test is not granted"),
        (own, "http.password=secret:bank_users", "secret bank_users is not in"),
        (own, "http.password@/a=secret:bank_users", "secret bank_users is not in"),
        (own, "http.password=secret:shop_LENT", "secret shop_LENT is not in"),
        (own, "http.redirect-from=b.shop.test http.tls@b.shop.test=secret:shop_key", ""),
        (own, "http.tls@a.shop.test=secret:bank_tls", "secret bank_tls is not in"),
        (
            own,
            "http.redirect-from=b.shop.test http.tls@b.shop.test=secret:bank_tls",
            "secret bank_tls is not in",
        ),
        (given, "http.tls@bank.test=secret:shop_key", "domain bank.test is not granted"),
        (given, "http=bank.test,a.shop.test http.tls@a.shop.test=secret:shop_key", ""),
        ("http=bank.test http.tls@bank.test=secret:bank_tls", "http.compress=true", ""),
        (
            "http=bank.test http.tls@bank.test=secret:bank_tls",
            "http.tls@bank.test=acme",
            "domain bank.test is not granted",
        ),
        (
            "http=*.b.test http.tls=secret:b",
            "http.tls@a.b.test=acme",
            "domain a.b.test is not granted",
        ),
        // Invalid labels close their routes.
        (own, "http=bank.test/a http.later=1", "domain bank.test is not granted"),
        (own, "http.tls=secret:bank_tls http.later=1", "secret bank_tls is not in"),
        ("http=bank.test http.port=x", "http.port=80", "domain bank.test is not granted"),
        (given, "http.compress=true", ""),
        (given, "http.compress@/a=true", "domain bank.test is not granted"),
        (given, "http.tls=secret:bank_users", "domain bank.test is not granted"),
        (given, "http=a.shop.test http.tls=secret:bank_users", "secret bank_users is not in"),
        ("http=*.b.test http.tls=off", "http.port@a.b.test=81", "domain a.b.test is not granted"),
    ] {
        let mut new = labelled(&format!("{base} {added}"));
        expect(rules.check_new(&mut new, Some(&labelled(base))), text, &added);
    }
}

#[test]
fn beside_a_stock_engine_a_new_host_name_follows_the_rule_for_aliases() {
    for (network, hostname, text) in [
        ("shop_default", "pay.example.org", ""),
        ("proxy", "web-{{.Task.Slot}}", ""),
        ("proxy", "{{.Service.Name}}", ""),
        ("proxy", "pay.example.org", "could draw the traffic"),
        ("proxy", "bank_web", "could draw the traffic"),
        ("proxy", "{{\"auth\"}}", "could draw the traffic"),
        ("proxy", "auth", "could draw the traffic"),
    ] {
        let mut spec = spec("~.Hostname", json!(hostname));
        spec.task_template.networks = from(json!([{ "Target": network }]));
        expect(rules().check_new(&mut spec, None), text, &hostname);
        expect(rules().check_new(&mut spec.clone(), Some(&spec)), "", &hostname);
        expect(
            Rules { unconfining_node: None, ..rules() }.check_new(&mut spec, None),
            "",
            &hostname,
        );
    }
}

#[test]
fn what_an_admin_has_given_more_is_out_of_reach() {
    let rules = rules();
    let (plain, privileged) =
        (spec("Name", json!("shop_web")), spec("~.CapabilityAdd", json!(["ALL"])));
    for (spec, previous, state, text) in [
        (&plain, &plain, "updating", ""),
        (&privileged, &plain, "completed", ""),
        (&plain, &privileged, "completed", "only an admin"),
        (&plain, &privileged, "updating", "only an admin"),
        (&plain, &privileged, "paused", ""),
    ] {
        let mut service =
            json!({ "Spec": spec, "PreviousSpec": previous, "UpdateStatus": { "State": state } });
        let roll_back = |service: &Value| {
            rules.check_update(&from(service.clone()), &mut plain.clone(), true).map(drop)
        };
        expect(roll_back(&service), text, &state);
        service["PreviousSpec"] = json!(spec);
        service["Rollback"] = json!({ "Spec": previous });
        expect(roll_back(&service), text, &state);
    }
    let giving_up = Rules {
        services: from(
            json!([{ "Spec": plain, "PreviousSpec": privileged, "UpdateStatus": { "State": "updating" } }]),
        ),
        ..rules.clone()
    };
    expect(
        giving_up.check_tag("shop_web:latest"),
        "only an admin",
        &"before the update has completed",
    );
    for (name, text) in [
        ("shop_web", ""),
        ("shop_tool", "only an admin"),
        ("shop_lent", "outside the user's stacks"),
    ] {
        expect(rules.check_users_of(Stored::Config, name), text, &name);
        expect(rules.check_tag(&format!("{name}:1")), text, &name);
        expect(rules.check_tag(&format!("{name}:2")), "", &name);
    }
}

#[test]
fn an_update_may_keep_or_give_up_what_it_could_not_ask_for() {
    let port = |number: u32, protocol| json!([{ "PublishedPort": number, "Protocol": protocol }]);
    let published = spec("EndpointSpec.Ports", port(443, "tcp"));
    let privileged = with(&published, "~.CapabilityAdd", json!(["ALL"]));
    let privileged = with(&privileged, "Mode.Replicated.Replicas", json!(1));
    let stopped = with(&privileged, "Mode.Replicated.Replicas", json!(0));
    let job = with(&privileged, "Mode", json!({ "GlobalJob": {} }));
    for (current, path, value, text) in [
        (&published, "~.Args", json!(["id"]), ""),
        (&published, "EndpointSpec.Ports", port(443, ""), ""),
        (&published, "EndpointSpec.Ports", json!([]), ""),
        (&published, "EndpointSpec.Ports", port(443, "udp"), "not granted"),
        (&privileged, "Name", json!("shop_web"), ""),
        (&privileged, "~.CapabilityAdd", json!([]), ""),
        (&privileged, "EndpointSpec.Ports", json!([]), ""),
        (&privileged, "Mode.Replicated.Replicas", json!(3), ""),
        (&privileged, "TaskTemplate.ForceUpdate", json!(1), ""),
        (&privileged, "EndpointSpec.Ports", port(8000, "tcp"), "only an admin"),
        (&privileged, "~.Args", json!(["id"]), "only an admin"),
        (&privileged, "~.Image", json!("shop_web:2"), "only an admin"),
        (&privileged, "Labels", json!({ "a": "" }), "only an admin"),
        (&stopped, "Mode.Replicated.Replicas", json!(1), "only an admin"),
        (&job, "Name", json!("shop_web"), ""),
        (&job, "TaskTemplate.ForceUpdate", json!(1), "only an admin"),
    ] {
        let service = wire::Service { spec: current.clone(), ..wire::Service::default() };
        let sent = with(current, path, value.clone());
        let mut passed_on = sent.clone();
        expect(
            rules().check_update(&service, &mut passed_on, false).map(drop),
            text,
            &(path, value),
        );
        assert_eq!(passed_on, sent);
    }
    let mut sent = with(&privileged, "~.Image", json!(format!("shop_web@sha256:{:064}", 0)));
    let service = wire::Service { spec: privileged, ..wire::Service::default() };
    rules().check_update(&service, &mut sent, false).expect("allowed");
    assert_eq!(sent, service.spec);
}

#[test]
fn loaded_images_have_only_the_names_of_the_stacks() {
    for (names, text) in [
        ("shop/api:1 docker.io/library/shop_api", ""),
        ("shop_api nginx", "image nginx is not in"),
        ("shop", "image shop is not in"),
        ("shopping/api", "is not in"),
        ("shop_eu_api", "is not in"),
        ("shop_eu/api", "is not in"),
        ("base", "image base is not in"),
        ("registry.example.org/shop/api", "is not in"),
        ("", "image <none> is not in"),
    ] {
        let references: Vec<_> =
            names.split_whitespace().map(|it| Reference::parse(it).expect("valid")).collect();
        expect(images::check_names(&rules().grant, &references), text, &names);
    }
}

#[test]
fn networks_and_files_are_plain_and_of_the_stacks() {
    for (key, value, text) in [
        ("Options", json!({ "encrypted": "" }), ""),
        ("Options", json!({ "parent": "" }), "Options.parent"),
        ("Name", json!("proxy"), "network proxy is not in"),
        ("Driver", json!("macvlan"), "network driver"),
        ("Driver", Value::Null, "network driver"),
        ("Ingress", json!(true), "Ingress"),
        ("ConfigFrom", json!({ "Network": "lan" }), "ConfigFrom.Network"),
        ("IPAM", json!({ "Driver": "default", "Config": [] }), ""),
        ("IPAM", json!({ "Config": [{ "Subnet": "10.0.0.0/8" }] }), "IPAM.Config.Subnet"),
    ] {
        let mut network = json!({ "Name": "shop_default", "Driver": "overlay" });
        network[key] = value;
        expect(rules::check_network(&grant(), &from(network.clone())), text, &network);
    }
    for (file, text) in [
        (json!({ "Name": "shop_key", "Data": "eA==", "Templating": { "Name": "golang" } }), ""),
        (json!({ "Name": "bank_key" }), "bank_key is not in"),
        (json!({ "Name": "shop_key", "Driver": { "Name": "vault" } }), "Driver.Name"),
    ] {
        expect(rules::check_file(&grant(), &from(file.clone())), text, &file);
    }
}

#[test]
fn a_deployer_sees_no_other_stack() {
    let event = |scope: &str, name: &str| json!({ "scope": scope, "Actor": { "Attributes": { "name": name } } });
    for (shown, mut object, is_shown) in [
        (Shown::Specified, json!({ "Spec": { "Name": "shop_web" } }), true),
        (
            Shown::Specified,
            json!({ "Spec": { "Name": "shop_eu_db", "Labels": { STACK_LABEL: "shop_eu" } } }),
            false,
        ),
        (
            Shown::Specified,
            json!({ "Spec": { "Name": "bank_db", "Labels": { STACK_LABEL: "shop" } } }),
            false,
        ),
        (Shown::Tasks, json!({ "ServiceID": "own" }), true),
        (Shown::Tasks, json!({ "ServiceID": "other" }), false),
        (Shown::Containers, json!({ "Labels": null }), false),
        (
            Shown::Networks,
            json!({ "Name": "proxy", "Scope": "swarm", "Containers": { "a": "bank" } }),
            true,
        ),
        (Shown::Networks, json!({ "Name": "other", "Scope": "swarm" }), false),
        (Shown::Images, json!({ "RepoTags": ["shop_web:1", "bank_web:1"] }), true),
        (Shown::Images, json!({ "RepoTags": ["bank_web:1"] }), false),
        (Shown::Events, event("swarm", "shop_web"), true),
        (Shown::Events, event("swarm", "bank_web"), false),
        (Shown::Events, event("local", "shop_web.1.x"), false),
    ] {
        let shows = view::filter(shown, grant(), ["own".to_owned()].into());
        assert_eq!(shows(&mut object), is_shown, "{object}");
        assert!(!is_shown || !object.to_string().contains("bank"), "{object}");
    }
}

#[tokio::test]
async fn stored_credentials_do_not_follow_an_image_to_another_registry() {
    let stored = |image: &str| {
        let mut spec = service_spec(&spec("~.Image", json!(image))).expect("valid");
        let Some(Runtime::Container(container)) = &mut spec.task.get_or_insert_default().runtime
        else {
            unreachable!("it is a container");
        };
        container.pull_options =
            Some(v1::container_spec::PullOptions { registry_auth: "admin".to_owned() });
        Some(spec)
    };
    let service = v1::Service {
        id: "id".to_owned(),
        spec: stored("shop/web:1"),
        previous_spec: stored("registry.example.org/web:1"),
        ..v1::Service::default()
    };
    for (query, expect) in [("spec", "admin"), ("previous-spec", super::NO_CREDENTIALS)] {
        let control = FakeControl::default()
            .answers("GetService", &v1::GetServiceResponse { service: Some(service.clone()) })
            .answers("ListServices", &v1::ListServicesResponse { services: vec![service.clone()] });
        let control = [
            "ListNetworks",
            "ListSecrets",
            "ListConfigs",
            "ListNodes",
            "GetObservations",
            "UpdateService",
        ]
        .into_iter()
        .fold(control, |control, method| control.answers(method, &()));
        let caller = Caller::User { name: "ci".to_owned(), role: Role::Deployer, grant: grant() };
        let request =
            http::Request::post(format!("/services/id/update?version=0&registryAuthFrom={query}"))
                .header("content-type", "application/json")
                .extension(Arc::new(Client {
                    caller,
                    from: String::new(),
                    process: None,
                    sees_last_state: false,
                }))
                .body(json!(spec("~.Image", json!("shop/web:2"))).to_string().into());
        let response = Api::manager(control.clone()).send(request.expect("a request")).await;
        assert_eq!(response.status(), 200);
        let sent: v1::UpdateServiceRequest = control.last_request("UpdateService");
        let Some(Runtime::Container(container)) = sent.spec.and_then(|it| it.task?.runtime.clone())
        else {
            unreachable!("it is a container");
        };
        assert_eq!(container.pull_options.unwrap_or_default().registry_auth, expect, "{query}");
    }
}
