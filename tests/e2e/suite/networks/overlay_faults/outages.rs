//! Nodes that lose their managers, or their power.

use std::fs;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_e2e::{await_nodes, can_run};
use swarm_testkit::{Daemon, Engine};

use super::load::{Load, PAUSE, Route};
use super::site::{Site, create_probes, ensure, eventually, start_caller};
use super::truth::Service;

const THIRD_IS_DOWN: [&str; 3] = ["node1: Ready Leader", "node2: Ready", "node3: Down"];

#[test]
#[ignore = "long: the test of suspensions runs without managers too"]
fn a_node_without_managers_works_with_what_it_knows() {
    if !can_run() {
        return;
    }
    let mut site = Site::start(1, 2, "");
    let flags = "--mode global --constraint node.role==worker -p 8080:80 -p 8080:80/udp";
    create_probes(&site.cluster[0], "web", flags);
    let mut web = site.await_service("web", 2);
    let mut packets = Load::new(PAUSE);
    let mut names = Load::new(PAUSE);
    for route in Route::through(&site, 2, &web) {
        packets.connections(&route);
        packets.datagrams(&route);
    }
    names.name(&site, 2, "web", &[web.vip]);
    names.name(&site, 2, "tasks.web", &web.addresses());

    site.separate(2, &[0]);
    await_nodes(&site.cluster[0], &THIRD_IS_DOWN);
    packets.assert_clean("the partition");
    site.cluster[2].kill();
    site.cluster[2].restart();
    eventually(|| web.compare(&site, 2));
    names.finish("names on a node without managers");

    kill(dns_process(&site.cluster[2]), Signal::SIGKILL).expect("kill the DNS server");
    eventually(|| web.compare(&site, 2));
    let dns = dns_process(&site.cluster[2]);
    site.cluster[2].kill();
    kill(dns, Signal::SIGKILL).expect("kill the DNS server");
    site.cluster[2].restart();
    eventually(|| web.compare(&site, 2));
    packets.finish("packets on a node without managers");

    let node = &site.cluster[2];
    let task = node.docker_line("ps --quiet --filter name=^web\\.").ok();
    web.tasks.remove(
        &node.docker_line(&format!("inspect --format {{{{.Config.Hostname}}}} {task}")).ok(),
    );
    node.docker_line(&format!("stop {task}")).ok();
    eventually(|| web.compare(&site, 2));

    site.separate(2, &[]);
    site.await_service("web", 2);
    site.await_agreement();
}

#[test]
fn a_task_that_became_healthy_without_managers_keeps_its_name() {
    if !can_run() {
        return;
    }
    let mut site = Site::start(1, 1, "");
    let health = "--health-cmd=test\t-e\t/tmp/ready --health-interval 1s --health-retries 1000";
    create_probes(&site.cluster[0], "web", &format!("--constraint node.role==worker {health}"));
    let task = eventually(|| {
        let task = site.cluster[1].docker_line("ps --quiet --filter name=^web\\.").ok();
        ensure(!task.is_empty(), || "no container yet".to_owned()).map(|()| task)
    });
    site.separate(1, &[0]);
    site.cluster[1].docker_line(&format!("exec {task} touch /tmp/ready")).ok();
    eventually(|| {
        let found = site.callers[1].resolve("tasks.web");
        ensure(found.as_ref().is_ok_and(|found| found.len() == 1), || format!("{found:?}"))
    });
    let mut load = Load::new(PAUSE);
    load.name(&site, 1, "tasks.web", &[]);
    site.cluster[1].kill();
    site.cluster[1].restart();
    // The API answers when the daemon has restored its networks.
    site.cluster[1].docker_line("ps").ok();
    load.finish("the name of a task that no manager has seen running");
}

#[test]
fn a_dead_node_leaves_names_and_virtual_ips_until_it_has_rebooted() {
    if !can_run() {
        return;
    }
    let mut site = Site::start(1, 2, "--opt encrypted");
    create_probes(&site.cluster[0], "web", "--mode global -p 8080:80");
    site.await_service("web", 3);

    site.cluster[2].kill_machine();
    site.cluster[2].host().cut_off();
    await_nodes(&site.cluster[0], &THIRD_IS_DOWN);
    eventually(|| {
        let web = Service::read(&site.cluster[0], "web")?;
        ensure(web.tasks.len() == 2, || format!("{web:?}"))?;
        (0..2).try_for_each(|node| web.compare(&site, node))
    });
    site.cluster[2].host().reconnect();

    // The worker is dead already. The manager's reboot is over before anyone misses it.
    for node in [2, 0] {
        reboot(&mut site.cluster[node]);
        site.cluster[node].docker_line("rm caller").ok();
        site.callers[node] = start_caller(&site.cluster[node]);
        site.await_service("web", 3);
        site.await_agreement();
    }
}

/// Kills all processes of a host, removes what a kernel would forget, and starts the daemon.
fn reboot(node: &mut Daemon) {
    node.kill_machine();
    let directory = node.host().directory().display();
    let script = format!(
        "grep -o ' {directory}/\\(exec\\|data\\)[^ ]*' /proc/self/mounts | sort -r | xargs -r -n 1 umount --lazy
        rm -rf --one-file-system {directory}/exec
        nft flush ruleset
        for link in $(ip -brief link | cut -d ' ' -f 1 | cut -d @ -f 1 | grep -vx 'lo\\|eth0'); do
            ip link delete $link || true
        done"
    );
    node.host().strict_shell(&script).ok();
    node.restart();
}

/// The DNS server among the processes of a node's host.
fn dns_process(node: &Daemon) -> Pid {
    let namespace = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/mnt")).ok();
    let host = namespace(&node.pid().to_string()).expect("the daemon runs");
    let is_server = |pid: &String| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        namespace(pid).as_ref() == Some(&host) && line.split(|byte| *byte == 0).any(|w| w == b"dns")
    };
    let entries = fs::read_dir("/proc").expect("the processes").flatten();
    let pid = entries.filter_map(|entry| entry.file_name().into_string().ok()).find(is_server);
    Pid::from_raw(pid.and_then(|pid| pid.parse().ok()).expect("a DNS server"))
}
