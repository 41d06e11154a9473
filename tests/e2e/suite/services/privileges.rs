//! The labels `swarm.privileged` and `swarm.devices`, on nodes that allow them and on others.

use swarm_e2e::{IMAGE, await_output, await_spread, can_run, load_image, swarm};
use swarm_testkit::{Daemon, Engine};

#[test]
fn tasks_get_what_their_node_allows() {
    if !can_run() {
        return;
    }
    let cluster = swarm(1);
    let manager = &cluster[0];
    let token = manager.docker_line("swarm join-token --quiet worker").ok();
    let join = |name: &str, flag: &str| {
        let daemon = Daemon::start(cluster.lab().host(name), &[flag]);
        load_image(&daemon);
        let address = format!("{}:2377", manager.host().address());
        daemon.docker(&["swarm", "join", "--token", &token, &address]).ok();
        daemon
    };
    let create = |name: &str, label: &str| {
        manager.docker_line(&format!(
            "service create -d --no-resolve-image --init --name {name} -l {label} {IMAGE} sleep 1d"
        ))
    };
    let await_reason = |name: &str, reason: &str| {
        await_output(manager, &["service", "ps", "--no-trunc", name], |text| text.contains(reason));
    };
    assert!(
        create("bad", "swarm.devices=/dev/net/../mem").refused().contains("label swarm.devices=")
    );
    assert!(create("bad", "swarm.gpus=reserved").refused().contains("reserves no GPUs"));
    create("root", "swarm.privileged=true").ok();
    create("vpn", "swarm.devices=/dev/net/tun:/dev/vpn:r").ok();
    await_reason("vpn", "no suitable node (device /dev/net/tun not allowed on 1 node)");

    let _some = join("some", "--allow-service-devices=/dev/fuse,/dev/net/*");
    await_spread(manager, "vpn", &[("some", 1)]);
    manager.docker_line("exec vpn.1 dd if=/dev/vpn count=0").ok();
    manager.docker_line("exec vpn.1 ls /dev/net/tun").refused();
    await_reason("root", "no suitable node (privileged mode not allowed on 2 nodes)");

    let _all = join("all", "--allow-service-privileged");
    await_spread(manager, "root", &[("all", 1)]);
    manager.docker_line("exec root.1 mount -t tmpfs none /bin").ok();
    manager.docker_line("exec vpn.1 mount -t tmpfs none /bin").refused();

    // The label belongs to the task: without it the task is replaced, and a rollback brings it back.
    let is_privileged =
        ["inspect", "--format", "{{.State.Running}} {{.HostConfig.Privileged}}", "root.1"];
    manager.docker_line("service update --detach --label-rm swarm.privileged root").ok();
    await_output(manager, &is_privileged, |text| text.trim() == "true false");
    manager.docker_line("service rollback --detach root").ok();
    await_output(manager, &is_privileged, |text| text.trim() == "true true");
}
