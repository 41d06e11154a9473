//! An image that is in no registry can't be sent to a stock engine, which may have one of its own under that name.

use swarm_e2e::{await_output, await_spread, await_task_error, can_run};
use swarm_testkit::{Cluster, Engine, StockEngine, busybox_image_tar, require_command};

/// A name whose registry refuses connections.
const SHOP: &str = "127.0.0.1:9/shop:latest";

fn load(engine: &impl Engine) {
    let path = engine.host().directory().join("shop.tar");
    std::fs::write(&path, busybox_image_tar(SHOP)).expect("write the image");
    engine.docker(&["load", "--input", &path.to_string_lossy()]).ok();
}

#[test]
fn a_stock_engine_gets_tasks_only_if_it_has_the_image() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    let cluster = Cluster::swarm(2);
    let manager = &cluster[0];
    load(manager);
    let stock = StockEngine::start(cluster.lab().host("stock"), &[]);
    let token = manager.docker_line("swarm join-token --quiet worker").ok();
    stock
        .docker_line(&format!("swarm join --token {token} {}:2377", manager.host().address()))
        .ok();
    let statuses = ["node", "ls", "--format", "{{.Status}}"];
    await_output(manager, &statuses, |text| text.lines().eq(["Ready"; 3]));
    let create = "service create --detach --restart-delay 100ms --stop-grace-period 0s --name";
    let errors = |service: &str| {
        manager
            .docker_line(&format!("service ps --no-trunc --format {{{{.Error}}}} {service}"))
            .ok()
    };

    manager.docker_line(&format!("{create} web --replicas 4 {SHOP} sleep 600")).ok();
    await_spread(manager, "web", &[("node1", 2), ("node2", 2)]);
    assert!(!errors("web").contains("No such image"), "{}", errors("web"));

    // A task that can run nowhere else says why it waits.
    let reason = format!(
        "image {SHOP} is in no registry and can't be sent to 1 node: Docker Engine or older version"
    );
    for (name, flags) in [("all", "--mode global"), ("there", "--constraint node.hostname==stock")]
    {
        manager.docker_line(&format!("{create} {name} {flags} {SHOP} sleep 600")).ok();
        await_task_error(manager, name, &reason);
        assert!(!errors(name).contains("No such image"), "{}", errors(name));
    }
    await_spread(manager, "all", &[("node1", 1), ("node2", 1)]);

    // With an image of its own it counts like the other nodes, and keeps nothing of the probes.
    manager.docker_line("service rm all there").ok();
    load(&stock);
    manager.docker_line(&format!("{create} spread --replicas 3 {SHOP} sleep 600")).ok();
    await_spread(manager, "spread", &[("node1", 1), ("node2", 1), ("stock", 1)]);
    await_task_error(manager, "spread", "uses its node's image of that name");
    assert_eq!(errors("spread").matches("uses its node's image").count(), 1);
    await_output(&stock, &["ps", "--all", "--format", "{{.Names}}"], |names| {
        names.starts_with("spread.") && names.lines().count() == 1
    });
}
