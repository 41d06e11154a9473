//! docker-compose 1.29, on our daemon and on a stock engine, and on an attachable overlay network; and Compose v2.

use std::path::Path;

use swarm_e2e::{
    IMAGE, PATIENCE, assert_networks_agree, await_output, await_running, can_run, load_image, swarm,
};
use swarm_testkit::{
    Daemon, Engine, Lab, Output, StockEngine, require, require_command, wait_until,
};

/// Debian's. Another program of this name may come first in `PATH`.
const COMPOSE: &str = "/usr/bin/docker-compose";
const FILE: &str = r#"
version: "3.8"
services:
  db:
    image: alpine
    command: sh -c 'echo stored >> /data/row; httpd -h /data; echo db is ready; exec sleep 999'
    stop_signal: SIGKILL
    volumes: [data:/data]
    networks:
      back: {aliases: [store], ipv4_address: 10.5.0.50}
  web:
    image: alpine
    command: sleep 999
    stop_signal: SIGKILL
    links: ["db:linked"]
    ports: ["80"]
    networks: [default, back]
  side:
    image: alpine
    command: sleep 999
    stop_signal: SIGKILL
    network_mode: service:db
networks:
  back:
    internal: true
    ipam: {config: [{subnet: 10.5.0.0/24}]}
volumes:
  data:
"#;

fn has_tools() -> bool {
    can_run() && require(Path::new(COMPOSE).exists(), "needs docker-compose")
}

#[test]
fn a_project_runs() {
    if has_tools() {
        run_project(&Daemon::start(Lab::new().host("ours"), &[]), Path::new(COMPOSE));
    }
}

#[test]
#[ignore = "long: docker-compose 1.29 runs the same project"]
fn compose_v2_runs_the_project() {
    if can_run()
        && let Some(program) = crate::support::cli_plugins::compose()
    {
        run_project(&Daemon::start(Lab::new().host("ours"), &[]), &program);
    }
}

#[test]
#[ignore = "long: a wide comparison with stock Docker"]
fn stock_docker_runs_the_project_alike() {
    if has_tools() && require_command("dockerd") {
        run_project(&StockEngine::start(Lab::new().host("stock"), &[]), Path::new(COMPOSE));
    }
}

fn run_project(engine: &impl Engine, program: &Path) {
    load_image(engine);
    let compose = |line: &str| compose(engine, program, FILE, line);
    let await_db = || {
        wait_until(PATIENCE, "the log", || compose("logs db").contains("db is ready").then_some(()))
    };
    compose("up -d");
    await_db();
    assert_eq!(
        compose("exec -T web wget -qO- db/row store/row linked/row 10.5.0.50/row"),
        ["stored"; 4].join("\n")
    );
    assert_eq!(compose("run --rm -T web wget -qO- db/row"), "stored");
    compose("scale web=3");
    assert_eq!(compose("exec -T side nslookup -type=a web.").matches("10.5.0.").count(), 3);
    let containers = compose("ps -q");
    compose("up -d --scale web=3");
    assert_eq!(compose("ps -q"), containers, "nothing has changed");
    compose("up -d --force-recreate");
    await_db();
    assert_eq!(compose("exec -T web wget -qO- db/row"), "stored\nstored");
    compose("down -v");
    for list in [&["ps", "-a"][..], &["network", "ls"], &["volume", "ls"]] {
        assert!(!engine.docker(list).ok().contains("shop"), "{list:?}");
    }
}

/// A project on a network that exists. `NETWORK` stands for its name or ID.
///
/// A worker does not know the network until a container uses it. With the driver, Compose does not look it up.
const OVERLAY_FILE: &str = r#"
version: "3.8"
services:
  app:
    image: alpine
    command: nc -ll -p 80 -e echo app
    stop_signal: SIGKILL
    networks:
      outer: {aliases: [other-name]}
networks:
  outer: {external: true, name: NETWORK, driver: overlay}
"#;

/// docker-py, which Compose is built on. It connects one container at its creation, and one while it runs.
const OVERLAY_SCRIPT: &str = r#"
import docker, sys
client, network = docker.from_env(), sys.argv[1]
print(client.containers.run("alpine", "nc server 80", network=network, remove=True).decode(), end="")
late = client.containers.run("alpine", "nc -ll -p 80 -e echo late", detach=True)
client.api.connect_container_to_network(late.id, network, aliases=["alias"])
print(late.exec_run("nc server 80").output.decode(), end="")
print(late.exec_run("nc alias 80").output.decode(), end="")
client.networks.get(network).disconnect(late)
late.remove(force=True)
"#;

#[test]
#[ignore = "long: some forty runs of Compose"]
fn projects_join_an_attachable_overlay_network() {
    if !has_tools() {
        return;
    }
    let cluster = swarm(3);
    let manager = &cluster[0];
    let observer = &cluster[2];
    let id = manager
        .docker_line("network create -d overlay --attachable --subnet 10.6.0.0/24 shared")
        .ok();
    let flags = "--name server --network shared --constraint node.hostname==node3 --init";
    manager
        .docker_line(&format!("service create -d {flags} {IMAGE} nc -ll -p 80 -e echo server"))
        .ok();
    await_running(manager, "server", 1);
    let server = observer.docker_line("ps -q").ok();
    let await_addresses = |name: &str, count: usize| {
        let lookup = ["exec", &server, "nslookup", "-type=a", name];
        await_output(observer, &lookup, |text| text.matches("10.6.0.").count() == count);
    };
    for (engine, network) in
        [manager, &cluster[1]].into_iter().flat_map(|e| [(e, "shared"), (e, &id)])
    {
        let file = OVERLAY_FILE.replace("NETWORK", network);
        let compose = |line: &str| compose(engine, Path::new(COMPOSE), &file, line);
        compose("up -d");
        assert_eq!(compose("exec -T app nc server 80"), "server");
        for name in ["app.", "other-name.", "shop_app_1."] {
            await_addresses(name, 1);
        }
        assert_eq!(observer.docker_line(&format!("exec {server} nc other-name 80")).ok(), "app");
        compose("scale app=3");
        await_addresses("other-name.", 3);
        let containers = compose("ps -q");
        compose("up -d --scale app=3");
        assert_eq!(compose("ps -q"), containers, "nothing has changed");
        compose("up -d --force-recreate --scale app=2");
        await_addresses("app.", 2);
        assert_eq!(compose("run --rm -T app nc server 80"), "server");
        assert_networks_agree(manager);
        compose("down");
        await_addresses("app.", 0);

        let mut python = engine.host().command("/usr/bin/python3");
        python.env("DOCKER_HOST", format!("unix://{}", engine.socket().display()));
        let output = Output::of(python.args(["-c", OVERLAY_SCRIPT, network])).ok();
        assert_eq!(output, "server\nserver\nlate");
    }
    // The network can only be removed when no attachment is left.
    manager.docker_line("service rm server").ok();
    wait_until(PATIENCE, "the network's removal", || {
        manager.docker_line("network rm shared").success().then_some(())
    });
}

/// Runs Compose with this file, and returns its output.
#[track_caller]
fn compose(engine: &impl Engine, program: &Path, content: &str, line: &str) -> String {
    let file = engine.host().directory().join("compose.yml");
    std::fs::write(&file, content).expect("write");
    let mut command = engine.host().command(program);
    command.env("DOCKER_HOST", format!("unix://{}", engine.socket().display()));
    command.args(["-p", "shop", "-f"]).arg(&file).args(line.split(' '));
    Output::of(command.stdin(std::process::Stdio::null())).ok()
}
