//! A `daemon.json` that was written for dockerd, and SIGHUP.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::Stdio;

use serde_json::{Value, json};
use swarm_e2e::{PATIENCE, await_output, can_run, load_image, run_in_container};
use swarm_testkit::{Daemon, Engine, Lab, Output, wait_until};

#[test]
fn dockerds_keys_take_effect_and_some_are_reloaded() {
    if !can_run() {
        return;
    }
    let host = Lab::new().host("node");
    let path = host.directory().join("daemon.json");
    // As Windows saves it.
    let save = |file: &Value| {
        let text = format!("\u{feff}{file:#}").replace('\n', "\r\n");
        fs::write(&path, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
            .expect("a file");
    };
    let mut file = json!({
        "exec-opts": ["native.cgroupdriver=systemd"],
        "storage-driver": "overlay2",
        "default-runtime": "runc",
        "default-address-pools": [{ "base": "10.200.0.0/16", "size": 24 }],
        "default-network-opts": { "bridge": { "com.docker.network.driver.mtu": "1400" } },
        "default-ulimits": { "nofile": { "Name": "nofile", "Soft": 500, "Hard": 600 } },
        "default-shm-size": "8M",
        "dns-search": ["example.org"],
        "host-gateway-ip": "192.0.2.7",
        "init": true,
        "ip": "127.0.0.1",
        "ipv6": true,
        "fixed-cidr-v6": "fd00:9::/64",
        "no-new-privileges": true,
        "labels": ["a=1"],
        "max-concurrent-downloads": 1,
        "proxies": { "https-proxy": "http://me:secret@127.0.0.1:3128", "no-proxy": "*.test" },
        "log-format": "json",
    });
    save(&file);
    let daemon = Daemon::start(host, &["--config-file", &path.to_string_lossy()]);
    load_image(&daemon);
    let log = daemon.log();
    let warning = log
        .lines()
        .find(|line| line.contains("exec-opt=native.cgroupdriver=systemd has no effect"));
    assert_eq!(
        serde_json::from_str::<Value>(warning.expect(&log)).expect("JSON")["level"],
        "warning"
    );
    let report = "echo init=$PPID files=$(ulimit -n); cat /proc/self/status /proc/mounts /etc/hosts /etc/resolv.conf; ip address";
    let seen = run_in_container(&daemon, "--add-host gate:host-gateway", report).ok();
    for expect in [
        "init=1 files=500",
        "NoNewPrivs:\t1",
        "size=8192k",
        "192.0.2.7\tgate",
        "search example.org",
        "10.200.0.2/24",
        "fd00:9::2/64",
    ] {
        assert!(seen.contains(expect), "{expect}: {seen}");
    }
    daemon.docker_line("network create own").ok();
    let seen = run_in_container(
        &daemon,
        "--network own --init=false --ulimit nofile=550 --security-opt no-new-privileges=false",
        report,
    )
    .ok();
    for expect in ["init=0 files=550", "NoNewPrivs:\t0", "10.200.1.2/24", "mtu 1400"] {
        assert!(seen.contains(expect), "{expect}: {seen}");
    }
    run_in_container(&daemon, "-d --name web -p 8080:80", "sleep 600").ok();
    assert_eq!(daemon.docker_line("port web 80").ok(), "127.0.0.1:8080");

    daemon.docker_line("swarm init --advertise-addr eth0").ok();
    let hang_up = |message: &str| {
        Output::of(daemon.host().command("busybox").args([
            "kill",
            "-HUP",
            &daemon.pid().to_string(),
        ]))
        .ok();
        wait_until(PATIENCE, message, || daemon.log().contains(message).then_some(()));
    };
    let info = ["info", "--format", "{{.Labels}} {{.Debug}} {{.RegistryConfig.Mirrors}}"];
    (file["labels"], file["debug"], file["default-shm-size"]) =
        (json!(["a=2"]), json!(true), json!("16M"));
    (file["registry-mirrors"], file["default-runtime"]) =
        (json!(["http://127.0.0.1:5000/"]), json!("nope"));
    save(&file);
    hang_up("nothing has changed");
    assert_eq!(daemon.docker(&info).ok(), "[a=1] false []");
    file["default-runtime"] = Value::Null;
    save(&file);
    hang_up("Reloaded configuration");
    assert_eq!(daemon.docker(&info).ok(), "[a=2] true [http://127.0.0.1:5000/]");
    assert!(run_in_container(&daemon, "", "cat /proc/mounts").ok().contains("size=16384k"));
    let format = "{{.HTTPSProxy}} {{.NoProxy}} {{json .RegistryConfig.InsecureRegistryCIDRs}}";
    assert_eq!(
        daemon.docker(&["info", "--format", format]).ok(),
        r#"http://xxxxx:xxxxx@127.0.0.1:3128 *.test ["::1/128","127.0.0.0/8"]"#
    );
    // The new mirror is asked for Docker Hub's images, and the proxy for other registries.
    for (address, image, expect) in [
        ("127.0.0.1:5000", "absent", "GET /v2/"),
        ("127.0.0.1:3128", "registry.invalid/absent", "CONNECT registry.invalid"),
    ] {
        let listener = daemon.host().in_network(|| TcpListener::bind(address)).expect("a port");
        listener.set_nonblocking(true).expect("a listener");
        let mut pull = daemon.docker_command(&["pull", image]);
        let mut pull = pull.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("docker");
        wait_until(PATIENCE, expect, || {
            let line = BufReader::new(listener.accept().ok()?.0).lines().next()?.ok()?;
            line.starts_with(expect).then_some(())
        });
        let _ = pull.kill();
        let _ = pull.wait();
    }
    let labels = ["node", "inspect", "--format", "{{.Description.Engine.Labels.a}}", "self"];
    await_output(&daemon, &labels, |text| text == "2");
}
