//! `examples/patroni`, with Debian's Patroni, etcd and PostgreSQL: its primary is lost while a client writes.

#![expect(clippy::print_stdout, reason = "the guide states these times")]

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use swarm_testkit::Software;

use super::*;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/patroni");
const WRITER: &str = include_str!("../../../data/write-rows.py");
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A former primary replays its log and is rewound before it follows the new one.
const RECOVERY_MAX: Duration = Duration::from_secs(180);

fn swarm_command(daemon: &Daemon, line: &str) -> Output {
    let swarm = swarm_binary();
    let socket = daemon.socket();
    daemon.host().shell(&format!("{} {line} -H unix://{}", swarm.display(), socket.display()))
}

/// Runs a command in the node's member of the database.
fn in_member(node: &Daemon, command: &[&str]) -> Output {
    let member = node.docker_line("ps --quiet --latest --filter name=^shop_db[.]").ok();
    node.docker_line_with(&format!("exec {member} with-password"), command)
}

fn sql(node: &Daemon, statement: &str) -> Output {
    in_member(node, &["psql", "-h", "db", "-U", "postgres", "-Atc", statement])
}

/// Waits until two replicas follow the primary, one of them synchronously. Returns the index of the primary's node.
fn await_members(cluster: &Cluster) -> usize {
    wait_until(RECOVERY_MAX, "a primary with two replicas", || {
        let states = sql(&cluster[0], "SELECT sync_state FROM pg_stat_replication ORDER BY 1");
        (states.stdout.split_whitespace().eq(["async", "sync"])).then_some(())?;
        let list = in_member(&cluster[0], &["patronictl", "list"]).stdout;
        list.contains("Sync Standby").then_some(())?;
        let rows = swarm_command(&cluster[0], "ps -p shop --format json").stdout;
        let rows: Vec<Value> = rows.lines().flat_map(serde_json::from_str).collect();
        (rows.iter().filter(|row| row["Health"] == "healthy").count() == 6).then_some(())?;
        let primary = rows.iter().find(|row| row["Primary"] == true)?;
        cluster.daemons().iter().position(|node| primary["Node"] == node.host().name())
    })
}

/// A client on one node.
struct Writer {
    node: usize,
    container: String,
}

impl Writer {
    fn start(cluster: &Cluster, node: usize, name: &str) -> Self {
        let daemon = &cluster[node];
        let create = format!(
            "service create --detach --no-resolve-image --name {name} --network shop_default --stop-signal KILL \
             --constraint node.hostname=={} --env PGPASSWORD=secret {} python3 -c",
            daemon.host().name(),
            Software::Patroni.image()
        );
        daemon.docker_line_with(&create, &[WRITER, name]).ok();
        let container = wait_until(PATIENCE, "the writer", || {
            let id = daemon.docker_line(&format!("ps --quiet --filter name=^{name}[.]")).ok();
            (!id.is_empty()).then_some(id)
        });
        let writer = Self { node, container };
        writer.await_rows(cluster);
        writer
    }

    /// The keys of the acknowledged rows, each with its time in seconds.
    fn rows(&self, cluster: &Cluster) -> Vec<(String, f64)> {
        let log = cluster[self.node].docker(&["logs", &self.container]).stdout;
        let rows = log.lines().filter_map(|line| line.split_once(' '));
        rows.map(|(key, time)| (key.to_owned(), time.parse().expect("a time"))).collect()
    }

    fn await_rows(&self, cluster: &Cluster) {
        let wanted = self.rows(cluster).len() + 50;
        wait_until(RECOVERY_MAX, "more rows", || {
            (self.rows(cluster).len() >= wanted).then_some(())
        });
    }

    fn check_and_stop(self, cluster: &Cluster, name: &str) {
        self.await_rows(cluster);
        let node = &cluster[self.node];
        let rows = self.rows(cluster);
        let pause =
            rows.array_windows().map(|[previous, next]| next.1 - previous.1).fold(0.0, f64::max);
        let stored = sql(node, "SELECT key FROM rows").ok();
        let stored: BTreeSet<&str> = stored.lines().collect();
        let lost = Vec::from_iter(rows.iter().filter(|(key, _)| !stored.contains(key.as_str())));
        println!("{name}: {pause:.1} s without writes, {} of {} rows lost", lost.len(), rows.len());
        assert!(lost.is_empty(), "{lost:?}");
        let errors = node.docker(&["logs", &self.container]).stderr;
        let members = node.docker_line("service logs --timestamps --tail 80 shop_db");
        assert!(pause <= PAUSE_MAX.as_secs_f64(), "{errors}\n{members}");
        node.docker(&["service", "rm", name]).ok();
    }
}

fn deploy(cluster: &Cluster) {
    cluster.daemons().iter().for_each(|node| Software::Patroni.load_into(node));
    let project = Project::on(&cluster[0]);
    project.write(".env", "DB_PASSWORD=secret");
    // The machines reach no mirror, so the base image has the packages already.
    let base = Software::Patroni.image();
    let edit = format!("-e 's|^FROM .*|FROM {base}|' -e '/apt-get/d'");
    project.run(&format!("cp -R {EXAMPLE}/. .; sed -i {edit} image/Dockerfile")).ok();
    project.run("swarm deploy -p shop").ok();
}

#[test]
#[ignore = "long: Patroni waits 20 s for each lost primary"]
fn the_primary_is_lost_under_writes() {
    if !(can_deploy() && Software::require_tools()) {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    deploy(&cluster);
    await_members(&cluster);
    sql(&cluster[0], "CREATE TABLE rows (key text PRIMARY KEY)").ok();

    let rounds = std::env::var("CHAOS_ROUNDS").map_or(1, |it| it.parse().expect("a number"));
    for (fault, round) in (1..=rounds).flat_map(|it| [("killed", it), ("cut-off", it)]) {
        let name = format!("{fault}-{round}");
        let primary = await_members(&cluster);
        let writer = Writer::start(&cluster, (primary + 1) % 3, &name);
        if fault == "killed" {
            cluster[primary].kill_machine();
            writer.await_rows(&cluster);
            cluster[primary].restart();
        } else {
            cluster[primary].host().cut_off();
            writer.await_rows(&cluster);
            cluster[primary].host().reconnect();
        }
        assert_ne!(await_members(&cluster), primary, "another member has taken over");
        writer.check_and_stop(&cluster, &name);
    }

    let writer = Writer::start(&cluster, 0, "updated");
    let timeline = || {
        let file = "pg_walfile_name(pg_current_wal_lsn())";
        let hex = sql(&cluster[0], &format!("SELECT left({file}, 8)")).ok();
        u32::from_str_radix(&hex, 16).expect("a timeline")
    };
    let before = timeline();
    cluster[0].docker_line("service update --quiet --force shop_db").ok();
    await_members(&cluster);
    assert_eq!(timeline(), before + 1, "an update causes one failover");
    writer.check_and_stop(&cluster, "updated");
}
