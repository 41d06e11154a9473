//! Networks that put containers on the LAN of their hosts.

use swarm_e2e::{
    IMAGE, await_output, await_running, await_spread, can_run, load_image, run_in_container,
};
use swarm_testkit::{Daemon, Engine, Lab, Output};

#[test]
fn containers_and_tasks_are_on_the_lan() {
    if !can_run() {
        return;
    }
    let lab = Lab::new();
    let mut daemon = Daemon::start(lab.host("node"), &[]);
    let neighbour = lab.host("neighbour");
    load_image(&daemon);
    let is_reached = |address| {
        // One answer is enough, since the link may lose packets.
        Output::of(neighbour.command("busybox").args(["ping", "-c3", "-i0.1", "-W10", address]))
            .success()
    };
    let settings =
        "-o parent=eth0 --subnet 10.77.0.0/24 --ip-range 10.77.0.128/28 --gateway 10.77.0.2";
    daemon.docker_line(&format!("network create -d macvlan {settings} lan")).ok();
    daemon.docker_line(&format!("run -d --name web --network lan -p 80 {IMAGE} sleep 600")).ok();
    assert!(is_reached("10.77.0.128"));
    daemon.kill();
    daemon.restart();
    let seen = run_in_container(
        &daemon,
        "--network lan",
        "ping -c1 -w10 web >/dev/null && hostname -i && ip route",
    )
    .ok();
    assert!(seen.starts_with("10.77.0.129\ndefault via 10.77.0.2 "), "{seen}");
    assert!(
        run_in_container(&daemon, "--network lan --ip 10.77.0.128", "true")
            .refused()
            .contains("already in use")
    );
    assert!(daemon.docker_line("network rm lan").refused().contains("active endpoints"));

    // The default route moves between the drivers.
    for (line, route) in [
        ("network connect bridge web", "via 10.77.0.2"),
        ("network disconnect lan web", "via 172."),
        ("network connect lan web", "via 172."),
        ("network disconnect bridge web", "via 10.77.0.2"),
    ] {
        daemon.docker_line(line).ok();
        assert!(daemon.docker_line("exec web ip route").ok().contains(route), "{line}");
    }

    // Without a parent, containers only reach each other.
    daemon.docker_line("network create -d macvlan --ipv6 closed").ok();
    daemon.docker_line("network connect closed web").ok();
    run_in_container(
        &daemon,
        "--network closed",
        "ping -4 -c1 -w10 web && ping -6 -c1 -w10 web && ! ip route | grep default",
    )
    .ok();
    for line in ["rm -f web", "network rm lan closed"] {
        daemon.docker_line(line).ok();
    }

    for (flags, expect) in [
        ("-d macvlan -o parent=nope", "invalid subinterface vlan name nope"),
        ("--subnet 10.1.0.0/24 --subnet 10.2.0.0/24", "doesn't support multiple subnets"),
        ("-d macvlan -o parent=lo", "loopback interface"),
        ("-d macvlan -o macvlan_mode=x", "macvlan mode 'x' is not valid"),
        ("-d macvlan --config-from nope", "configuration network \"nope\" does not exist"),
    ] {
        assert!(
            daemon.docker_line(&format!("network create {flags} x")).refused().contains(expect),
            "{flags}"
        );
    }
    // These depend on the kernel.
    for (flags, lack) in [
        ("-d ipvlan -o parent=eth0", "support ipvlan links"),
        ("-d macvlan -o parent=eth0.10", "support VLAN"),
    ] {
        let created = daemon.docker_line(&format!("network create {flags} x"));
        if created.success() {
            run_in_container(&daemon, "--network x", "ip address show eth0").ok();
            daemon.docker_line("network rm x").ok();
        } else {
            assert!(created.stderr.contains(lack), "{created}");
        }
    }
    let links = Output::of(daemon.host().command("busybox").args(["ip", "link"])).ok();
    assert!(!links.contains("dm-") && !links.contains("eth0.10"), "{links}");

    daemon.docker_line(&format!("network create --config-only {settings} here")).ok();
    assert!(
        run_in_container(&daemon, "--network here", "true")
            .refused()
            .contains("configuration-only")
    );
    daemon.docker_line("swarm init --advertise-addr eth0").ok();
    daemon
        .docker_line("network create -d macvlan --scope swarm --attachable --config-from here lan")
        .ok();
    assert_eq!(run_in_container(&daemon, "--network lan", "hostname -i").ok(), "10.77.0.128");
    daemon.docker_line(&format!("service create -d --no-resolve-image --name s --replicas 2 --network lan {IMAGE} sleep 600")).ok();
    await_running(&daemon, "s", 2);
    assert!(is_reached("10.77.0.128") && is_reached("10.77.0.129"));
    assert!(daemon.docker_line("network rm here").refused().contains("is in use"));
}

#[test]
fn a_network_of_the_swarm_has_the_settings_of_each_node() {
    if !can_run() {
        return;
    }
    let cluster = swarm_e2e::swarm(2);
    let manager = &cluster[0];
    let worker = &cluster[1];
    let configure = |node: &Daemon, range: &str| {
        let settings = format!("-o parent=eth0 --subnet 10.77.0.0/24 --ip-range {range}/28");
        node.docker_line(&format!(
            "network create --config-only {settings} --gateway 10.77.0.254 here"
        ))
        .ok();
    };
    configure(manager, "10.77.0.128");
    manager
        .docker_line("network create -d macvlan --scope swarm --attachable --config-from here lan")
        .ok();
    let flags = "-d --no-resolve-image --mode global --restart-delay 100ms --stop-signal KILL";
    manager
        .docker_line(&format!("service create {flags} --name s --network lan {IMAGE} sleep 600"))
        .ok();
    await_output(manager, &["service", "ps", "--no-trunc", "s"], |tasks| {
        tasks.contains("configuration network") && tasks.contains("does not exist")
    });
    configure(worker, "10.77.0.160");
    await_spread(manager, "s", &[("node1", 1), ("node2", 1)]);
    for (node, own, other) in
        [(manager, "10.77.0.128", "10.77.0.160"), (worker, "10.77.0.160", "10.77.0.128")]
    {
        let task = node.docker_line("ps -q").ok();
        assert_eq!(node.docker_line(&format!("exec {task} hostname -i")).ok(), own);
        node.docker_line(&format!("exec {task} ping -c3 -i0.1 -W10 {other}")).ok();
    }
    manager.docker_line("service rm s").ok();
    await_output(worker, &["network", "rm", "here"], |said| said == "here");
    assert!(
        run_in_container(worker, "--network lan", "true")
            .refused()
            .contains("configuration network")
    );
    // The managers learn a moment later that the container is gone.
    await_output(manager, &["network", "rm", "lan"], |said| said == "lan");
}
