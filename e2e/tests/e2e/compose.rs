//! docker-compose 1.29, on our daemon and on a stock engine.

use swarm_e2e::{PATIENCE, can_run, load_image};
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

#[test]
fn a_project_runs_as_on_docker() {
    let is_installed = std::path::Path::new(COMPOSE).exists();
    if !(can_run() && require_command("dockerd") && require(is_installed, "needs docker-compose")) {
        return;
    }
    let lab = Lab::new();
    run_project(&Daemon::start(lab.host("ours"), &[]));
    run_project(&StockEngine::start(lab.host("stock"), &[]));
}

fn run_project(engine: &impl Engine) {
    load_image(engine);
    let file = engine.host().folder().join("compose.yml");
    std::fs::write(&file, FILE).expect("write");
    let compose = |line: &str| {
        let mut command = engine.host().command(COMPOSE);
        command.env("DOCKER_HOST", format!("unix://{}", engine.socket().display()));
        command.args(["-p", "shop", "-f"]).arg(&file).args(line.split(' '));
        Output::of(command.stdin(std::process::Stdio::null())).ok()
    };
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
