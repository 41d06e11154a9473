//! The upgrade of a swarm with users, a moved volume and a stock engine, whose operator turns features on meanwhile.

use swarm_e2e::{PATIENCE, await_output, await_spread};
use swarm_testkit::{Cluster, Daemon, Engine, Output, StockEngine, require_command, wait_until};

use super::{SERVICES, release, released_swarm, upgrade_under_requests};
use crate::networks::mixed::site::{join_stock, stock};
use crate::support::laptop::{Laptop, refused};
use crate::support::probe::{IMAGE, Place};
use crate::support::traffic::Traffic;

/// The node that is upgraded last.
const WORKER: &str = "node4";

/// A feature that the leader must have. The release has them all, and must find that our nodes do too.
#[derive(Clone, Copy, Debug)]
enum Feature {
    Alerts,
    Proxy,
    Backups,
    StateBackups,
    Domains,
    ViewerOfStack,
}

impl Feature {
    fn enable(self, laptop: &Laptop, manager: &Daemon) -> Output {
        match self {
            Self::Alerts => {
                let file = laptop.0.directory().join("url");
                std::fs::write(file, "http://127.0.0.1:9/").expect("write the URL");
                laptop.as_root(manager, "alert add ops --format text --url-file url")
            }
            Self::Proxy => laptop.as_root(manager, "proxy enable"),
            Self::Backups => manager.docker_line(&format!(
                "service create --detach --name backup --mode replicated-job \
                 --label swarm.volumes.backup=shop_db {IMAGE} cat /backup/shop_data/nodes"
            )),
            Self::StateBackups => manager.docker_line(&format!(
                "service create --detach --name state --mode replicated-job \
                 --label swarm.api=backup {IMAGE} ls /backup"
            )),
            Self::Domains => laptop
                .as_root(manager, "user add site --role deployer --stack site --domain site.test"),
            Self::ViewerOfStack => {
                laptop.as_root(manager, "user add bob --role viewer --stack shop")
            }
        }
    }
}

/// Creates `shop_db`, each of whose tasks appends its node's name to a file in a volume.
fn create_database(manager: &Daemon, node: &str) {
    let create = format!(
        "service create --detach --name shop_db --label swarm.volumes=move --stop-signal KILL \
         --mount source=shop_data,target=/data --hostname {{{{.Node.Hostname}}}} \
         --constraint node.hostname=={node} {IMAGE} sh -c"
    );
    let script = "printf '%s;' $(hostname) >>/data/nodes; echo $(cat /data/nodes); exec sleep 1d";
    manager.docker_line_with(&create, &[script]).ok();
    await_logs(manager, "shop_db", &format!("{node};"));
}

fn move_database(manager: &Daemon, from: &str, to: &str) {
    let flags =
        format!("--constraint-rm node.hostname=={from} --constraint-add node.hostname=={to}");
    manager.docker_line(&format!("service update --detach {flags} shop_db")).ok();
    await_spread(manager, "shop_db", &[(to, 1)]);
}

#[track_caller]
fn await_logs(manager: &Daemon, service: &str, text: &str) {
    await_output(manager, &["service", "logs", "--raw", service], |logs| logs.contains(text));
}

/// Starts a task on the stock engine, and a client of it on each of our nodes.
fn start_clients_of_stock(cluster: &Cluster) -> Vec<Traffic> {
    cluster[0].docker_line("network create -d overlay --attachable shared").ok();
    // Without a virtual IP, a stock engine needs no IPVS.
    let create = "service create --detach --name old --network shared --endpoint-mode dnsrr";
    cluster[0]
        .docker_line(&format!("{create} --constraint node.hostname==stock {IMAGE} probe --tcp 80"))
        .ok();
    let start = |node: &Daemon| {
        node.docker_line(&format!("run -d --name client --network shared {IMAGE} sleep 1d")).ok();
        let from = Place::container(node, "client");
        let to = (wait_until(PATIENCE, "the name", || from.resolve("old").ok()?.pop()), 80);
        from.await_answer(to);
        Traffic::start(move || from.ask(to).map(drop))
    };
    cluster.daemons().iter().map(start).collect()
}

fn assert_users_keep_their_rights(laptop: &Laptop, step: usize) {
    laptop.awaits("alice", "service ls", "plain");
    refused(laptop.run("alice", "service rm plain"), "access denied");
    laptop.run("ci", &format!("network create -d overlay shop_step{step}")).ok();
    assert_eq!(laptop.run("ci", "service ls --format {{.Name}}").ok(), "shop_db");
}

fn containers(engine: &StockEngine) -> String {
    engine.docker_line("ps --quiet").ok()
}

#[test]
#[ignore = "long: needs the executable of a release"]
fn users_data_and_stock_engines_outlast_it_and_features_work_during_it() {
    let Some(release) = release() else { return };
    if !require_command("dockerd") {
        return;
    }
    let mut cluster = released_swarm(&release);
    let stock = stock(cluster.lab(), "stock");
    join_stock(&stock, &cluster[0], "worker");
    let laptop = Laptop::new(&cluster);
    laptop.add(&cluster[0], "alice", "--role viewer");
    laptop.add(&cluster[1], "ci", "--role deployer --stack shop");
    create_database(&cluster[0], "node2");
    move_database(&cluster[0], "node2", WORKER);
    let clients = start_clients_of_stock(&cluster);
    let stock_containers = containers(&stock);

    let features = [
        Feature::Alerts,
        Feature::Proxy,
        Feature::Backups,
        Feature::StateBackups,
        Feature::Domains,
        Feature::ViewerOfStack,
    ];
    let mut upgraded = 0;
    upgrade_under_requests(&mut cluster, SERVICES, |cluster, node| {
        upgraded += 1;
        assert_users_keep_their_rights(&laptop, upgraded);
        // The leader is upgraded last, so it still runs the release.
        if upgraded == 1 {
            for feature in features {
                let output = feature.enable(&laptop, &cluster[node]);
                assert!(output.success(), "{feature:?}: {output}");
            }
        }
    });

    let manager = &cluster[0];
    await_logs(manager, "backup", "node2;node4;");
    await_spread(manager, "swarm-proxy", &[("node1", 1), ("node2", 1), ("node3", 1), (WORKER, 1)]);
    await_logs(manager, "state", "swarm.backup");
    assert!(laptop.as_root(manager, "user ls").ok().contains("site.test"));
    assert!(laptop.as_root(manager, "alert ls").ok().contains("ops"));
    move_database(manager, WORKER, "node2");
    await_logs(manager, "shop_db", "node2;node4;node2;");
    assert_eq!(containers(&stock), stock_containers);
    let requests: usize = clients.into_iter().map(Traffic::end).sum();
    println!("none of {requests} requests to the stock engine failed");
}
