//! Compatibility with SwarmKit's protocol: a stock Docker Engine works as our worker, and our daemon works as a stock
//! manager's worker.

use swarm_testkit::{
    Cluster, Daemon, Engine, Lab, StockEngine, busybox_image_tar, require_command, wait_until,
};

use swarm_e2e::{
    IMAGE, PATIENCE, await_nodes, await_output, await_running, await_spread, can_run, spread,
};

const EXIT_ON_SIGTERM: &str = "trap exit TERM; echo hello; while :; do sleep 0.1; done";

#[test]
fn a_stock_engine_can_be_our_worker() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    let cluster = Cluster::swarm(2);
    cluster.load(&busybox_image_tar(IMAGE));
    let manager = &cluster[0];
    let stock = StockEngine::start(cluster.lab().host("stock"), &[]);
    stock.docker(&["load", "--input", &image(cluster.lab())]).ok();
    share_work(manager, &stock, "stock", &["node1", "node2"]);
}

#[test]
fn we_can_be_a_stock_managers_worker() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    let lab = Lab::new();
    let stock = StockEngine::start(lab.host("stock"), &[]);
    stock.docker(&["swarm", "init", "--advertise-addr", "10.77.0.1"]).ok();
    let ours = Daemon::start(lab.host("ours"), &[]);
    for engine in [&stock as &dyn Load, &ours] {
        engine.load(&image(&lab));
    }
    share_work(&stock, &ours, "ours", &["stock"]);
}

#[test]
#[ignore = "long: a stock manager hands the swarm over"]
fn a_label_replaces_no_task_that_a_stock_manager_has_created() {
    if !(can_run() && require_command("dockerd")) {
        return;
    }
    let lab = Lab::new();
    let stock = StockEngine::start(lab.host("stock"), &[]);
    stock.load(&image(&lab));
    stock.docker(&["swarm", "init", "--advertise-addr", "10.77.0.1"]).ok();
    stock.docker_line("network create --driver overlay net").ok();
    stock.docker_given(&["secret", "create", "key", "-"], "text").ok();
    stock.docker_given(&["config", "create", "file", "-"], "text").ok();
    let services = [
        ("plain", ""),
        ("healthy", "--health-cmd true --health-interval 1s"),
        (
            "mounts",
            "--mount source=data,target=/data --mount type=tmpfs,target=/t --mount type=bind,source=/etc,target=/e,ro",
        ),
        ("files", "--secret key --config file --env A=b --user 1 --init --read-only"),
        ("limits", "--limit-memory 64M --reserve-cpu 0.01 --ulimit nofile=99 --cap-add NET_ADMIN"),
        (
            "network",
            "--network name=net,alias=a --endpoint-mode dnsrr --dns 127.0.0.1 --host a:10.0.0.1",
        ),
        (
            "policies",
            "--restart-max-attempts 3 --placement-pref spread=node.labels.a --log-opt max-size=1m",
        ),
    ];
    for (name, flags) in services {
        let create = format!("service create --detach --no-resolve-image --name {name} {flags}");
        stock.docker_line(&format!("{create} {IMAGE} sleep 999")).ok();
    }
    services.iter().for_each(|(name, _)| await_running(&stock, name, 1));
    let ours = Daemon::start(lab.host("ours"), &[]);
    let token = stock.docker_line("swarm join-token --quiet manager").ok();
    ours.docker_line(&format!("swarm join --token {token} 10.77.0.1:2377")).ok();
    await_nodes(&ours, &["ours: Ready Reachable", "stock: Ready Leader"]);
    stock.docker_line("node demote stock").ok();
    await_nodes(&ours, &["ours: Ready Leader", "stock: Ready"]);
    for (name, _) in services {
        let tasks = || ours.docker_line(&format!("service ps --quiet {name}")).ok();
        let before = tasks();
        ours.docker_line(&format!(
            "service update --detach --no-resolve-image --label-add a=b {name}"
        ))
        .ok();
        assert_eq!(tasks(), before, "{name}");
    }
}

/// A worker joins, gets secrets, runs its share of the tasks, shows their logs, is drained, is used again,
/// leaves and is removed.
fn share_work(manager: &impl Engine, worker: &impl Engine, name: &str, others: &[&str]) {
    let token = manager.docker(&["swarm", "join-token", "--quiet", "worker"]).ok();
    let address = format!("{}:2377", manager.host().address());
    let output = worker.docker(&["swarm", "join", "--token", &token, &address]).ok();
    assert_eq!(output, "This node joined a swarm as a worker.");
    crate::services::secrets::serve_files(manager, worker);
    manager.docker(&["service", "rm", "files"]).ok();
    await_output(worker, &["ps", "--all", "--quiet"], str::is_empty);
    let create = ["service", "create", "--detach", "--name", "mixed", "--no-resolve-image"];
    let replicas = (2 * (others.len() + 1)).to_string();
    let flags = ["--replicas", &replicas, "--stop-grace-period", "2s"];
    manager.docker(&[&create[..], &flags, &[IMAGE, "sh", "-c", EXIT_ON_SIGTERM]].concat()).ok();
    let shares: Vec<(&str, usize)> =
        others.iter().copied().chain([name]).map(|node| (node, 2)).collect();
    await_spread(manager, "mixed", &shares);
    assert_eq!(worker.docker(&["ps", "--quiet"]).ok().lines().count(), 2);

    let of_worker = format!("@{name}");
    await_output(manager, &["service", "logs", "mixed"], |text| {
        let lines =
            text.lines().filter(|line| line.contains(&of_worker) && line.ends_with("hello"));
        lines.count() == 2
    });

    manager.docker(&["node", "update", "--availability", "drain", name]).ok();
    let all = 2 * (others.len() + 1);
    await_running(manager, "mixed", all);
    await_output(worker, &["ps", "--quiet"], str::is_empty);
    assert!(!spread(manager, "mixed").contains_key(name));
    manager.docker(&["node", "update", "--availability", "active", name]).ok();
    manager.docker(&["service", "scale", "--detach", &format!("mixed={}", all + 2)]).ok();
    await_running(manager, "mixed", all + 2);
    assert_eq!(spread(manager, "mixed").get(name), Some(&2));

    assert_eq!(worker.docker(&["swarm", "leave"]).ok(), "Node left the swarm.");
    wait_until(PATIENCE, "all tasks to run on other nodes", || {
        let spread = spread(manager, "mixed");
        (!spread.contains_key(name) && spread.values().sum::<usize>() == all + 2).then_some(())
    });
    await_output(manager, &["node", "rm", name], |output| output == name);
    manager.docker(&["service", "rm", "mixed"]).ok();
}

trait Load {
    fn load(&self, path: &str);
}

impl<E: Engine> Load for E {
    fn load(&self, path: &str) {
        self.docker(&["load", "--input", path]).ok();
    }
}

fn image(lab: &Lab) -> String {
    let path = lab.directory().join("busybox.tar");
    std::fs::write(&path, busybox_image_tar(IMAGE)).expect("write the image");
    path.to_str().expect("a plain path").to_owned()
}
