//! Every key of a Compose file that the client sends: its specification, its effect, and the commands around it.

use regex::Regex;
use serde_json::Value;
use swarm_e2e::{await_output, can_run, request, swarm};
use swarm_testkit::{Daemon, Engine, Lab, Output, StockEngine, require_command};

use super::{Client, SLEEPS, await_stack, container, inside, sorted};

/// Scripts for the container of the service `all`, and a part of their output.
const EFFECTS: [(&str, &str); 16] = [
    ("echo $(hostname) $(id -u):$(id -g) $PWD", "all-1 1000:2000 /var/www"),
    (
        "echo $FROM_FILE $OVERRIDDEN $NUMBER [${EMPTY-unset}] ${UNSET-unset}",
        "file key 1.5 [] unset",
    ),
    ("cat /proc/1/cmdline", "docker-init\0--\0sh\0-c\0trap"),
    ("grep CapBnd /proc/self/status", "0000000002001000"),
    ("cat /proc/sys/net/core/somaxconn /proc/sys/net/ipv4/tcp_syncookies", "77\n0"),
    ("echo $(ulimit -Sn) $(ulimit -Hn) $(ulimit -u) $(ulimit -c) $(ulimit -l)", "500 600 700 0 64"),
    ("cat /etc/resolv.conf", "search one.test two.test"),
    ("grep -w -e db -e six /etc/hosts | sort", "10.1.2.3\tdb\nfd00::1\tsix"),
    ("grep -c '^172.*gateway' /etc/hosts", "1"),
    ("ip address", "inet 10.9.0."),
    ("cat /sys/class/net/*/mtu", "1250"),
    (
        "stat -c '%u:%g %a' /run/secrets/password /etc/key; cat /etc/key",
        "0:0 444\n1000:3 400\nhunter2",
    ),
    ("cat /etc/template /bound/password.txt", "service=k_all\nhunter2"),
    (
        "for at in '' /root /bound /data /anonymous; do grep \" ${at:-/} \" /proc/mounts | grep -o ' r[ow],'; done | xargs",
        "ro, ro, ro, rw, rw,",
    ),
    ("grep /scratch /proc/mounts", "size=1024k"),
    (
        "for _ in $(seq 300); do nslookup -type=a everything. | grep 10.9.0. && break; sleep 0.1; done",
        "10.9.0.",
    ),
];
/// What only the engine shows of that container.
const INSPECTED: [(&str, &str); 5] = [
    (
        "{{.Config.Tty}} {{.Config.OpenStdin}} {{.Config.Labels.of}} {{.Config.StopTimeout}}",
        "true true container 20",
    ),
    (
        "{{.HostConfig.NanoCpus}} {{.HostConfig.Memory}} {{.HostConfig.MemoryReservation}} {{.HostConfig.PidsLimit}}",
        "500000000 67108864 16777216 50",
    ),
    (
        "{{.HostConfig.Dns}} {{.HostConfig.LogConfig.Config}}",
        "[10.77.0.250] map[max-file:2 max-size:1m]",
    ),
    ("{{.State.Health.Status}} {{.Config.Healthcheck.Retries}}", "healthy 5"),
    ("{{(index (index .NetworkSettings.Ports \"81/tcp\") 0).HostPort}}", "8081"),
];

#[test]
fn every_key_takes_effect_with_every_client() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let node = &cluster[0];
    let directory = node.host().directory().join("bound");
    for mut client in Client::all(node) {
        Output::of(node.host().command("install").args(["-d", "-m", "777"]).arg(&directory)).ok();
        client.variables.push(("DATA", directory.display().to_string()));
        client.deploy("every-key.yml", "k").ok();
        await_stack(node, "k", 2);
        check_effects(node);
        check_lists(&client);
        let tasks = client.tasks("k");
        // The client sends the two targets of the secret in random order.
        for _ in 0..4 {
            client.deploy("every-key.yml", "k").ok();
        }
        assert_eq!(client.tasks("k"), tasks, "an unchanged file replaces no task");

        let smaller = format!("version: '3.9'\nservices:\n  other: {{ {SLEEPS} }}");
        client.deploy_text(&smaller, "k").ok();
        assert_eq!(swarm_e2e::services(node).len(), 4);
        client.deploy_text(&smaller, "--prune k").ok();
        assert_eq!(swarm_e2e::services(node), ["k_other"]);
        client.docker_line("stack rm k").ok();
        await_output(node, &["ps", "--all", "--quiet"], str::is_empty);
        assert!(
            std::fs::remove_file(directory.join("signal")).is_ok(),
            "the task got its stop signal"
        );
        for kind in ["network", "secret", "config"] {
            let left = format!("{kind} ls --quiet --filter label=com.docker.stack.namespace");
            assert_eq!(client.docker_line(&left).ok(), "", "{kind}");
        }
        if client.major() >= 28 {
            check_newer_keys(&client, node);
        }
    }
}

fn check_effects(node: &Daemon) {
    for (script, expect) in EFFECTS {
        let output = inside(node, "k_all", script).ok();
        assert!(output.contains(expect), "{script}: {output}");
    }
    let all = container(node, "k_all");
    for (format, expect) in INSPECTED {
        assert_eq!(node.inspect(&all, format), expect);
    }
    let format = "{{.HostConfig.Privileged}} {{.State.Health}} {{.HostConfig.LogConfig.Config}}";
    let ignored = node.docker(&["inspect", "--format", format, &container(node, "k_ignored")]);
    assert_eq!(ignored.ok(), "false <nil> map[max-size:1m]");
    assert!(!inside(node, "k_ignored", "ip route").ok().contains("default"), "an internal network");
}

fn check_lists(client: &Client<'_>) {
    assert_eq!(client.docker_line("stack ls --format {{.Name}}:{{.Services}}").ok(), "k:3");
    let services =
        client.docker_line("stack services k --format {{.Name}}:{{.Mode}}:{{.Replicas}}").ok();
    let expect = [
        "k_all:replicated:1/1 (max 1 per node)",
        "k_elsewhere:global:0/0",
        "k_ignored:replicated:1/1",
    ];
    assert_eq!(sorted(&services), expect);
    let ports =
        client.docker_line("stack services k --filter label=of=service --format {{.Ports}}").ok();
    assert!(
        ports.contains("*:8080->80/tcp") && ports.contains("*:8090-8091->90-91/udp"),
        "{ports}"
    );
    let tasks =
        client.docker_line("stack ps k --filter name=k_all --format {{.Name}}:{{.Node}}").ok();
    assert_eq!(tasks, "k_all.1:node1");
    for (kind, name) in [("network", "named-front"), ("volume", "k_data"), ("secret", "k_password")]
    {
        let listed = client
            .docker_line(&format!("{kind} ls --filter label=of={kind} --format {{{{.Name}}}}"));
        assert_eq!(listed.ok(), name);
    }
}

fn check_newer_keys(client: &Client<'_>, node: &Daemon) {
    assert!(
        client.docker_line("stack config -c newer-keys.yml").ok().contains("start_interval: 100ms")
    );
    client.deploy("newer-keys.yml", "--detach=false n").ok();
    let tasks = client.docker_line("stack ps n --format {{.CurrentState}}").ok();
    let states: Vec<&str> = tasks.lines().filter_map(|task| task.split(' ').next()).collect();
    assert_eq!(sorted(&states.join("\n")), ["Complete", "Complete", "Complete", "Running"]);
    let script = "cat /proc/sys/net/ipv4/conf/eth0/log_martians";
    assert_eq!(inside(node, "n_newer", script).ok(), "1");
    client.docker_line("stack rm --detach=false n").ok();
    assert_eq!(client.docker_line("ps --quiet").ok(), "");
}

#[test]
fn specifications_are_the_same_as_dockers() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    let ours = swarm(1);
    let lab = Lab::new();
    let stock = StockEngine::start(lab.host("stock"), &[]);
    stock.docker(&["swarm", "init", "--advertise-addr", "10.77.0.1"]).ok();
    for (ours, stock) in specifications(&ours[0]).into_iter().zip(specifications(&stock)) {
        assert_eq!(ours, stock);
    }
}

/// Deploys every key without tasks, and returns what the API shows, without IDs.
fn specifications(engine: &impl Engine) -> Vec<Value> {
    let mut client = Client::of(engine);
    let variables = [("REPLICAS", "0"), ("DATA", "/srv"), ("DOCKER_API_VERSION", "1.41")];
    client.variables = variables.map(|(name, value)| (name, value.to_owned())).into();
    client.deploy("every-key.yml", "k").ok();
    let id = Regex::new("\"[a-z0-9]{25}\"").expect("a pattern");
    let read = |path: &str| {
        let (_, object) = request(engine, "GET", &format!("/v1.41/{path}"), b"");
        let text = id.replace_all(&object["Spec"].to_string(), "\"ID\"").into_owned();
        let mut spec: Value = serde_json::from_str(&text).expect("JSON");
        assert!(spec.is_object(), "{path}: {object}");
        if let Some(Value::Array(secrets)) = spec.pointer_mut("/TaskTemplate/ContainerSpec/Secrets")
        {
            secrets.sort_by_key(Value::to_string);
        }
        // Docker 20.10 forgets a mount's consistency, and has no such privilege yet.
        for (at, key) in [("Mounts/3", "Consistency"), ("Privileges", "NoNewPrivileges")] {
            let object = spec.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{at}"));
            object.and_then(Value::as_object_mut).and_then(|object| object.remove(key));
        }
        spec
    };
    [
        "services/k_all",
        "services/k_ignored",
        "services/k_elsewhere",
        "secrets/k_password",
        "configs/named-template",
    ]
    .map(read)
    .into()
}
