//! Kills two managers at once, or cuts managers off in one direction or in both, while clients write. The majority must
//! continue, the minority must report why it can't, and no acknowledged write may be lost. `bench/` runs longer
//! versions of these tests.
#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use swarm_testkit::{Cluster, Daemon, Engine, require_command, stretched, wait_until};

use crate::operations::managers::leader;
use crate::support::load::Load;
use swarm_e2e::{PATIENCE, can_run, nodes, request};

const CLIENTS: usize = 8;
/// The target is about one second, which the benchmarks measure. Here five unoptimised daemons may share two cores with
/// other tests.
const FAILOVER_MAX: Duration = Duration::from_secs(15);
/// The same for a refusal.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Waits until every manager reports all others as reachable. Returns the leader.
fn await_all_reachable(cluster: &Cluster) -> usize {
    let count = cluster.daemons().len();
    for daemon in cluster.daemons() {
        wait_until(PATIENCE, "all managers in reach", || {
            let named = nodes(daemon).concat();
            let is_complete = named.matches("Ready Reachable").count() == count - 1
                && named.contains("Ready Leader");
            is_complete.then_some(())
        });
    }
    leader(cluster, 0)
}

/// Returns the managers that are not in `lost`.
fn others(cluster: &Cluster, lost: &[usize]) -> Vec<usize> {
    (0..cluster.daemons().len()).filter(|index| !lost.contains(index)).collect()
}

#[test]
#[ignore = "long: many rounds of kills"]
fn five_managers_survive_two_kills_while_clients_write() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(5, 0);
    let mut lead = await_all_reachable(&cluster);
    let load = Load::start(&cluster, "kill", CLIENTS);
    let mut kills = Vec::new();
    for round in 0..2 {
        let lost = [lead, (lead + 1 + round) % 5];
        lost.iter().for_each(|index| cluster[*index].kill());
        kills.push(Instant::now());
        load.await_write_after(kills[round]);
        lost.iter().for_each(|index| cluster[*index].restart());
        lead = await_all_reachable(&cluster);
    }
    let written = load.end();
    let times = written.first_after(&kills);
    println!("{} writes; first accepted after two kills: {times:?}", written.count());
    assert!(times.iter().all(|time| *time < stretched(FAILOVER_MAX)), "{times:?}");
    written.assert_kept(&cluster);
}

/// The packets that are dropped between the isolated managers and the others.
#[derive(Debug, Clone, Copy)]
enum Cut {
    /// Packets from the isolated managers.
    Mute,
    /// Packets to the isolated managers.
    Deaf,
    /// Packets in both directions.
    Silent,
}

impl Cut {
    fn apply(self, cluster: &Cluster, minority: &[usize]) {
        let majority = others(cluster, minority);
        let deafen = |hosts: &[usize], to: &[usize]| {
            let to: Vec<Ipv4Addr> = to.iter().map(|at| cluster[*at].host().address()).collect();
            hosts.iter().for_each(|at| cluster[*at].host().deafen(&to));
        };
        if matches!(self, Self::Deaf | Self::Silent) {
            deafen(minority, &majority);
        }
        if matches!(self, Self::Mute | Self::Silent) {
            deafen(&majority, minority);
        }
    }
}

/// Waits until a manager refuses a write because there is no leader. Each answer must come quickly.
fn await_refusal(daemon: &Daemon) {
    let spec = br#"{"Name":"lost","TaskTemplate":{"ContainerSpec":{"Image":"x"}}}"#;
    wait_until(PATIENCE, "the manager to notice the missing leader", || {
        let start = Instant::now();
        let (status, body) = request(daemon, "POST", "/services/create", spec);
        let elapsed = start.elapsed();
        let message = body["message"].as_str().unwrap_or_default();
        assert!(elapsed < stretched(ANSWER_MAX), "{elapsed:?}: {message}");
        assert!(status >= 500, "{status}: {message}");
        message.contains("The swarm does not have a leader").then_some(())
    });
}

/// Cuts `count` managers off under load, including the leader or not, and reconnects them.
fn cut(cluster: &Cluster, name: &str, cut: Cut, with_leader: bool, count: usize) {
    let lead = await_all_reachable(cluster);
    let load = Load::start(cluster, name, CLIENTS);
    let managers = cluster.daemons().len();
    let first = if with_leader { lead } else { lead + 1 };
    let minority: Vec<usize> = (first..first + count).map(|at| at % managers).collect();
    cut.apply(cluster, &minority);
    let start = Instant::now();
    load.await_write_after(start);
    minority.iter().for_each(|index| await_refusal(&cluster[*index]));
    cluster.daemons().iter().for_each(|daemon| daemon.host().deafen(&[]));
    await_all_reachable(cluster);
    let written = load.end();
    let times = written.first_after(&[start]);
    println!(
        "{cut:?}, {count} cut off, the leader among them: {with_leader}; {} writes, first accepted after {times:?}, \
         longest wait {:?}",
        written.count(),
        written.longest
    );
    assert!(times[0] < stretched(FAILOVER_MAX) && written.longest < stretched(FAILOVER_MAX));
    written.assert_kept(cluster);
}

fn can_cut() -> bool {
    can_run() && require_command("nft")
}

#[test]
fn three_managers_continue_with_one_cut_off() {
    if !can_cut() {
        return;
    }
    let cluster = Cluster::swarm_of(3, 0);
    cut(&cluster, "mute", Cut::Mute, true, 1);
    cut(&cluster, "deaf", Cut::Deaf, true, 1);
    cut(&cluster, "follower", Cut::Silent, false, 1);
}

#[test]
#[ignore = "long: a variant of the test for three managers"]
fn five_managers_continue_with_two_cut_off() {
    if !can_cut() {
        return;
    }
    let cluster = Cluster::swarm_of(5, 0);
    cut(&cluster, "silent", Cut::Silent, true, 2);
}
