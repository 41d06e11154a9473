//! Log drivers with receivers. `data/runtime_options.py` checks their protocols, on a stock engine too.

use std::io::{BufRead, BufReader};
use std::net::{TcpListener, UdpSocket};
use std::process::Command;

use swarm_e2e::{IMAGE, PATIENCE, await_output, can_run, load_image, run_in_container};
use swarm_testkit::{
    Daemon, Engine, Host, Lab, Output, StockEngine, require, require_command, swarm_binary,
};

/// The interpreter that sees the distribution's packages.
const PYTHON: &str = "/usr/bin/python3";
const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/runtime_options.py");

#[test]
fn receivers_and_docker_py_get_what_docker_gives() {
    if let Some(host) = host() {
        run_script(&Daemon::start(host, &[]));
    }
}

#[test]
#[ignore = "long: a wide comparison with stock Docker"]
fn stock_docker_gives_receivers_and_docker_py_the_same() {
    if let Some(host) = host().filter(|_| require_command("dockerd")) {
        run_script(&StockEngine::start(host, &[]));
    }
}

fn host() -> Option<Host> {
    let imported = Command::new(PYTHON).args(["-c", "import docker"]).output();
    let is_installed = imported.is_ok_and(|output| output.status.success());
    if !(can_run()
        && require_command("openssl")
        && require(is_installed, "python3-docker is missing"))
    {
        return None;
    }
    let host = Lab::new().host("node");
    // The script plays the journal.
    Output::of(host.command("mount").args(["-t", "tmpfs", "tmpfs", "/run"])).ok();
    Some(host)
}

fn run_script(engine: &impl Engine) {
    load_image(engine);
    let mut command = engine.host().command("env");
    command
        .arg("-C")
        .arg(engine.host().directory())
        .args(["timeout", "-s", "INT", "180", PYTHON, SCRIPT]);
    Output::of(command.arg(engine.socket()).arg(IMAGE)).ok();
}

#[test]
fn a_slow_receiver_loses_nothing_and_needs_no_daemon() {
    /// Of 1,000 bytes each: more than all buffers on the way hold.
    const LINES: usize = 20_000;
    if !can_run() {
        return;
    }
    let mut daemon = Daemon::start(Lab::new().host("node"), &[]);
    load_image(&daemon);
    let listener =
        daemon.host().in_network(|| TcpListener::bind("127.0.0.1:5140")).expect("a port");
    let driver = "--log-driver syslog --log-opt syslog-address=tcp://127.0.0.1:5140";
    let script =
        format!("yes $(printf %01000d 0) | head -n {LINES}; touch /done; echo last; sleep 600");
    let start = |daemon: &Daemon, flags: &str| {
        let line = format!("run -d --network none {driver} {flags} {IMAGE} sh -c");
        daemon.docker_line_with(&line, &[&script]).ok();
        let (connection, _) = listener.accept().expect("a connection");
        connection.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        BufReader::new(connection).lines().map(|line| line.expect("a line"))
    };
    let blocking = start(&daemon, "--name blocking");
    let _stuck = start(&daemon, "--name stuck");
    let _dropping =
        start(&daemon, "--name dropping --log-opt mode=non-blocking --log-opt max-buffer-size=64k");
    await_output(&daemon, &["logs", "--tail=1", "dropping"], |text| text == "last");
    daemon.docker_line("exec blocking ls /done").refused();
    daemon.docker_line("rm -f stuck dropping").ok();

    daemon.kill();
    assert_eq!(blocking.take_while(|line| !line.ends_with(": last")).count(), LINES);
    daemon.restart();
    assert_eq!(daemon.docker_line("logs --tail=1 blocking").ok(), "last");

    // A service, with a receiver that is absent at first.
    daemon.docker_line("swarm init --advertise-addr eth0").ok();
    let fluentd =
        "--log-driver fluentd --log-opt fluentd-async=true --log-opt fluentd-retry-wait=10ms";
    daemon.docker_line(&format!("service create -d --no-resolve-image --name s {fluentd} --log-opt tag={{{{.ImageName}}}} {IMAGE} tail -f /etc/hostname")).ok();
    await_output(&daemon, &["service", "logs", "s"], |text| text.starts_with("s.1."));
    let late = daemon.host().in_network(|| TcpListener::bind("127.0.0.1:24224")).expect("a port");
    let (connection, _) = late.accept().expect("a connection");
    let mut event = Vec::new();
    BufReader::new(connection).read_until(0xce, &mut event).expect("an event");
    assert!(String::from_utf8_lossy(&event).contains(IMAGE), "{event:?}");
}

#[test]
fn syslog_gets_the_daemons_time_zone() {
    if !can_run() {
        return;
    }
    let mut daemon = Daemon::start(Lab::new().host("node"), &[]);
    load_image(&daemon);
    let script = format!("#!/bin/sh\nTZ=IST-5:30 exec '{}' \"$@\"\n", swarm_binary().display());
    let wrapper = daemon.host().directory().join("swarm-in-india");
    // A process of its own writes the file, since a thread that forks meanwhile would keep it busy.
    let install = "printf %s \"$1\" >\"$0\" && chmod +x \"$0\"";
    daemon.host().run("sh", &["-c", install, &wrapper.to_string_lossy(), &script]).ok();
    daemon.stop();
    daemon.restart_from(wrapper);
    let receiver = daemon.host().in_network(|| UdpSocket::bind("127.0.0.1:5140")).expect("a port");
    receiver.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let driver = "--network none --log-driver syslog --log-opt syslog-address=udp://127.0.0.1:5140 \
        --log-opt syslog-format=rfc5424";
    run_in_container(&daemon, driver, "echo \"the container has ${TZ:-no zone}\"").ok();
    let mut line = [0; 1024];
    let length = receiver.recv(&mut line).expect("a line");
    let line = String::from_utf8_lossy(&line[..length]);
    assert!(line.contains("+05:30 ") && line.ends_with("the container has no zone\n"), "{line}");
}
