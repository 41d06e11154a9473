//! Standalone Swarm with Consul: sessions that end early, ACLs and TLS. The long tests use a real Consul where one is
//! installed, and the others the testkit's stand-in.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::json;
use swarm_e2e::{PATIENCE, await_output, can_run};
use swarm_testkit::{
    Consul, Engine as _, Host, KeyStore, Lab, Output, RealConsul, require_command, swarm_binary,
    wait_closely, wait_until,
};

use crate::operations::remote_access::make_certificates;
use crate::standalone::basics::Manager;
use crate::standalone::high_availability::{Process, await_primary};

/// The page with the ACL policy.
const GUIDE: &str = include_str!("../../../../docs/guide/standalone/stores.md");

/// Waits until the replica has taken over from a primary that can't reach the store, and checks that the primary has
/// stepped down before.
fn await_successor(primary: &Process, replica: &Process, limit: Duration) {
    wait_closely(limit, "the replica to take over", || replica.leads().then_some(()));
    assert!(!primary.leads(), "two primaries");
}

/// Cuts the primary off from the store, which then breaks its promise.
fn a_broken_promise_makes_no_second_primary(break_promise: impl FnOnce(&mut Consul)) {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let host = lab.host("store");
    let address = host.address();
    let mut store = Consul::start(host, Duration::from_secs(1));
    let start = |name| Process::manager_at(lab.host(name), &store.url(), Duration::from_secs(8));
    let mut managers = vec![start("first")];
    await_primary(&managers, PATIENCE);
    managers.push(start("second"));
    let primary = await_primary(&managers, PATIENCE);
    managers[primary].host().deafen(&[address]);
    break_promise(&mut store);
    await_successor(&managers[primary], &managers[1 - primary], PATIENCE);
}

#[test]
fn a_session_that_ends_early_makes_no_second_primary() {
    a_broken_promise_makes_no_second_primary(|store| store.deregister_node());
}

#[test]
fn an_empty_consul_makes_no_second_primary() {
    a_broken_promise_makes_no_second_primary(|store| {
        store.kill();
        store.wipe();
        store.restart();
    });
}

/// Runs `swarm list` with these variables.
fn list(host: &Host, variables: &[(&str, &str)], url: &str) -> Output {
    Output::of(host.command(swarm_binary()).envs(variables.iter().copied()).args(["list", url]))
}

/// Checks what users see of a store that admits only `token`.
fn denial_is_no_empty_pool(lab: &Lab, url: &str, token: &str) {
    let manager = Manager::start(lab.host("denied"), &[], url);
    let expect =
        "403 (Permission denied) for /v1/kv/nodes/docker/swarm/nodes/: set CONSUL_HTTP_TOKEN";
    await_output(&manager, &["info"], |info| {
        info.contains("Discovery Error") && info.contains(expect)
    });
    for said in [manager.docker(&["ps"]).refused(), list(manager.host(), &[], url).refused()] {
        assert!(said.contains(expect), "{said}");
    }
    let file = lab.directory().join("token");
    fs::write(&file, format!("{token}\n")).expect("write the token");
    let file = file.display().to_string();
    for variables in [
        &[("CONSUL_HTTP_TOKEN", token)][..],
        &[("CONSUL_HTTP_TOKEN", "wrong"), ("CONSUL_HTTP_TOKEN_FILE", &file)],
    ] {
        assert_eq!(list(manager.host(), variables, url).ok(), "");
    }
}

#[test]
fn a_consul_that_denies_access_is_no_empty_pool() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let store = Consul::start(lab.host("store"), Duration::from_secs(1));
    store.require_token("secret");
    denial_is_no_empty_pool(&lab, &format!("{}/nodes", store.url()), "secret");
}

#[test]
#[ignore = "long: starts a real Consul"]
fn the_policy_of_the_guide_is_enough_for_a_real_consul() {
    const ADMINISTRATOR: &str = "11111111-1111-4111-8111-111111111111";
    const TOKEN: &str = "22222222-2222-4222-8222-222222222222";
    if !(can_run() && RealConsul::is_available()) {
        return;
    }
    let lab = Lab::new();
    let tokens = json!({"master": ADMINISTRATOR, "agent": ADMINISTRATOR});
    let acl = json!({"acl": {"enabled": true, "default_policy": "deny", "tokens": tokens}});
    let store = RealConsul::start(vec![lab.host("store")], &acl);
    let acl = |words: &[&str]| {
        Output::of(store.command().env("CONSUL_HTTP_TOKEN", ADMINISTRATOR).arg("acl").args(words))
    };
    let policy = GUIDE.split("```").find_map(|block| block.strip_prefix("hcl")).expect("a policy");
    wait_until(PATIENCE, "ACLs to work", || acl(&["policy", "list"]).success().then_some(()));
    acl(&["policy", "create", "-name", "swarm", "-rules", policy]).ok();
    acl(&["token", "create", "-secret", TOKEN, "-policy-name", "swarm"]).ok();
    let url = format!("{}/nodes", store.url());
    denial_is_no_empty_pool(&lab, &url, TOKEN);

    // Everything runs on one host, which ends the processes when it is dropped.
    let host = lab.host("node");
    let directory = host.directory().display();
    let cgroup = host.cgroup().path().display().to_string();
    let commands = [
        format!(
            "daemon -H tcp://127.0.0.1:2375 --data-root={directory}/data --exec-root={directory}/exec \
             --pidfile={directory}/pid --plugin-dir={directory}/plugins --cgroup-parent={cgroup} \
             --cluster-store={url} --cluster-advertise=eth0:2375"
        ),
        format!("join --advertise 127.0.0.1:2375 {url}"),
        format!("manage -H 127.0.0.1:4000 --replication --advertise 127.0.0.1:4000 {url}"),
    ];
    let children = commands.map(|line| {
        let mut command = host.command(swarm_binary());
        command.env("CONSUL_HTTP_TOKEN", TOKEN).args(line.split_whitespace());
        command.stdin(Stdio::null()).spawn().expect("start swarm")
    });
    let docker = |line: &str| {
        Output::of(
            host.command("docker").args(["-H", "tcp://127.0.0.1:4000"]).args(line.split(' ')),
        )
    };
    wait_until(PATIENCE, "a primary with an engine", || {
        let info = docker("info").stdout;
        (info.contains("Role: primary") && info.contains("Status: Healthy")).then_some(())
    });
    docker("network create --driver overlay net").ok();
    for mut child in children {
        child.kill().expect("kill swarm");
        child.wait().expect("wait for swarm");
    }
}

#[test]
#[ignore = "long: starts a real Consul"]
fn the_tls_variables_work_with_a_real_consul() {
    if !(can_run() && require_command("openssl") && RealConsul::is_available()) {
        return;
    }
    let lab = Lab::new();
    make_certificates(lab.directory());
    let file = |name: &str| lab.directory().join(name).display().to_string();
    let settings = json!({
        "ports": {"https": 8501},
        "verify_incoming_https": true,
        "ca_file": file("ca.pem"),
        "cert_file": file("server.pem"),
        "key_file": file("server-key.pem"),
    });
    let store = RealConsul::start(vec![lab.host("store")], &settings);
    fs::create_dir(file("authorities")).expect("create a directory");
    fs::copy(file("ca.pem"), file("authorities/ca.pem")).expect("copy the CA");
    let [authority, authorities, other, certificate, key] =
        ["ca.pem", "authorities", "other.pem", "client.pem", "client-key.pem"].map(file);
    let address = store.host(0).address().to_string();
    let ssl = ("CONSUL_HTTP_SSL", "true");
    let trust = ("CONSUL_CACERT", &*authority);
    let name = ("CONSUL_TLS_SERVER_NAME", &*address);
    let client = [("CONSUL_CLIENT_CERT", &*certificate), ("CONSUL_CLIENT_KEY", &*key)];
    for (host, variables, expect) in [
        (&*address, &[ssl, trust][..], ""),
        (&address, &[ssl, ("CONSUL_CAPATH", &authorities)], ""),
        ("127.0.0.1", &[ssl, trust, name], ""),
        ("127.0.0.1", &[ssl, trust], "invalid peer certificate"),
        (&address, &[ssl, ("CONSUL_CACERT", &other)], "invalid peer certificate"),
        (&address, &[trust], "set CONSUL_HTTP_SSL=true"),
    ] {
        let url = format!("consul://{host}:8501");
        let listed = list(store.host(0), &[variables, &client].concat(), &url);
        if expect.is_empty() {
            assert_eq!(listed.ok(), "");
        } else {
            let said = listed.refused();
            assert!(said.contains(expect), "{variables:?}: {said}");
        }
    }
    list(store.host(0), &[ssl, trust], &format!("consul://{address}:8501")).refused();
}

#[test]
#[ignore = "long: waits until a real Consul removes a dead server"]
fn a_dead_server_of_a_real_consul_makes_no_second_primary() {
    if !(can_run() && RealConsul::is_available()) {
        return;
    }
    // Consul removes the server, and ends its sessions, long before half of this time is over.
    let ttl = Duration::from_secs(90);
    let lab = Lab::new();
    let hosts = (1..=3).map(|number| lab.host(&format!("store{number}"))).collect();
    let mut store = RealConsul::start(hosts, &json!({}));
    let leader = store.leader();
    let follower = (leader + 1) % 3;
    let start = |name: &str, server: usize| {
        let url = format!("consul://{}", store.host(server).address());
        Process::manager_at(lab.host(name), &url, ttl)
    };
    let mut managers = vec![start("first", follower)];
    await_primary(&managers, PATIENCE);
    managers.push(start("second", leader));
    assert_eq!(await_primary(&managers, PATIENCE), 0);

    store.kill_server(follower);
    await_successor(&managers[0], &managers[1], ttl + PATIENCE);

    // A primary that is stopped gives up its lease, so the next one does not wait for that.
    store.restart();
    assert_eq!(await_primary(&managers, PATIENCE), 1);
    managers[1].end(Signal::SIGTERM);
    assert_eq!(await_primary(&managers, ttl / 4), 0);
}
