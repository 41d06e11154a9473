//! Machines that are set up differently from the one that runs the tests. `./dev machines` boots real ones.

use std::fs;
use std::net::UdpSocket;
use std::time::Duration;

use swarm_e2e::{IMAGE, PATIENCE, await_output, can_run, load_image, single, swarm};
use swarm_testkit::{Daemon, Engine, Lab, Output, require_command, swarm_binary, wait_until};

/// Gives a host the files of systemd-resolved.
const RESOLVED: &str = "
mount -n -t tmpfs tmpfs /run
mkdir -p /run/systemd/resolve
printf 'nameserver 127.0.0.53\nsearch corp.test\n' > /run/systemd/resolve/stub-resolv.conf
printf 'nameserver 10.77.0.254\nsearch corp.test\n' > /run/systemd/resolve/resolv.conf
";

#[test]
fn the_default_bridge_gets_the_servers_behind_systemd_resolved() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let host = lab.host("ubuntu");
    host.strict_shell(RESOLVED).ok();
    let daemon = Daemon::start(host, &["--resolv-conf", "/run/systemd/resolve/stub-resolv.conf"]);
    load_image(&daemon);
    for (network, server) in [("bridge", "10.77.0.254"), ("host", "127.0.0.53")] {
        let file = daemon.docker(&["run", "--network", network, IMAGE, "cat", "/etc/resolv.conf"]);
        assert_eq!(file.ok(), format!("nameserver {server}\nsearch corp.test"));
    }
}

#[test]
fn running_containers_follow_the_name_server_of_the_host() {
    if !can_run() {
        return;
    }
    let host = Lab::new().host("node");
    let file = host.directory().join("resolv.conf");
    fs::write(&file, "nameserver 127.0.0.77\nsearch old.test\n").expect("write the file");
    let mut daemon = Daemon::start(host, &["--resolv-conf", &file.to_string_lossy()]);
    load_image(&daemon);
    daemon.docker_line("network create own").ok();
    for (name, network) in [("direct", "host"), ("edited", "host"), ("embedded", "own")] {
        daemon
            .docker_line(&format!("run -d --name {name} --network {network} {IMAGE} sleep 600"))
            .ok();
    }
    daemon.docker(&["exec", "edited", "sh", "-c", "echo '# mine' >/etc/resolv.conf"]).ok();

    let server = daemon.host().in_network(|| UdpSocket::bind("127.0.0.78:53")).expect("bind");
    server.set_read_timeout(Some(Duration::from_millis(500))).expect("set a timeout");
    fs::write(&file, "nameserver 127.0.0.78\nsearch new.test\n").expect("write the file");
    let show = |name| ["exec", name, "cat", "/etc/resolv.conf"];
    await_output(&daemon, &show("direct"), |text| text.contains("127.0.0.78"));
    await_output(&daemon, &show("embedded"), |text| text.contains("new.test"));
    wait_until(PATIENCE, "a query to the new server", || {
        daemon.docker_line("exec -d embedded nslookup mail.example.test").ok();
        server.recv(&mut [0; 512]).ok()
    });
    assert_eq!(daemon.docker(&show("edited")).ok(), "# mine");

    daemon.stop();
    fs::write(&file, "nameserver 127.0.0.79\n").expect("write the file");
    daemon.restart();
    await_output(&daemon, &show("direct"), |text| text.contains("127.0.0.79"));
}

#[test]
fn the_roots_may_be_relative_paths() {
    if !can_run() {
        return;
    }
    let host = Lab::new().host("relative");
    let here = host.strict_shell("pwd").ok();
    let relative = |name: &str| {
        format!(".{}{}/{name}", "/..".repeat(here.matches('/').count()), host.directory().display())
    };
    let flags = ["--data-root", &relative("data"), "--exec-root", &relative("exec")];
    let daemon = Daemon::start(host, &flags);
    load_image(&daemon);
    assert_eq!(daemon.docker(&["run", "--rm", IMAGE, "echo", "hello"]).ok(), "hello");
}

#[test]
fn an_old_kernel_is_refused_before_anything_is_created() {
    if !(can_run() && require_command("setarch")) {
        return;
    }
    let lab = Lab::new();
    let host = lab.host("old");
    let data_root = host.directory().join("data");
    let mut command = host.command("setarch");
    command.arg("--uname-2.6").arg(swarm_binary()).arg("daemon").arg("--data-root").arg(&data_root);
    let refusal = Output::of(&mut command).refused();
    assert!(refusal.contains("Linux 2.6.") && refusal.contains("needs Linux 5.13"), "{refusal}");
    assert!(!data_root.exists());
}

#[test]
fn overlay_networks_work_after_the_data_root_was_erased() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1);
    let daemon = &mut cluster[0];
    run_on_an_overlay(daemon);
    daemon.docker(&["swarm", "leave", "--force"]).ok();
    assert_eq!(daemon.stop(), 0);
    fs::remove_dir_all(daemon.data_root()).expect("erase the data root");

    daemon.restart();
    load_image(daemon);
    daemon
        .docker(&["swarm", "init", "--advertise-addr", &daemon.host().address().to_string()])
        .ok();
    run_on_an_overlay(daemon);
}

fn run_on_an_overlay(daemon: &Daemon) {
    daemon.docker(&["network", "create", "--driver", "overlay", "--attachable", "net"]).ok();
    let host = daemon.host().address().to_string();
    daemon.docker(&["run", "--rm", "--network", "net", IMAGE, "ping", "-c", "1", &host]).ok();
}

#[test]
fn top_finds_processes_in_cgroups_below_the_containers() {
    const NEST: &str = "cd /sys/fs/cgroup; [ ! -d pids ] || cd pids; mkdir inner; echo 1 > inner/cgroup.procs; \
                        echo moved; exec sleep 1000";
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    daemon.docker(&["run", "-d", "--name", "nest", "--privileged", IMAGE, "sh", "-ec", NEST]).ok();
    await_output(daemon, &["logs", "nest"], |log| log.trim() == "moved");
    await_output(daemon, &["top", "nest"], |list| list.trim_end().ends_with("sleep 1000"));
}
