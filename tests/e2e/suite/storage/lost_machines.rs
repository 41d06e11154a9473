//! A site with a real PostgreSQL on three managers, behind the proxy. Clients add rows while one machine after another fails.
//!
//! `CHAOS_ROUNDS` repeats the faults, and `FAULTS=off,cut` selects some.

#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

mod clients;
mod site;

use std::thread::sleep;
use std::time::{Duration, SystemTime};

use swarm_e2e::can_run;
use swarm_testkit::{Cluster, Conditions, Engine, Software, require_command};

use self::clients::{Clients, Row};
use crate::support::cli_plugins::compose_for_stacks;

const NODES: [usize; 3] = [0, 1, 2];
/// No fault may keep the site from accepting rows for longer.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// A failover may lose the rows that were acknowledged this long before the fault.
const LOSS_MAX: Duration = Duration::from_secs(30);
/// Each fault lasts at least this long, which is less than a lease.
const FAULT_MIN: Duration = Duration::from_secs(15);
/// A database that should have stopped gets this long to accept a row beside its successor.
const OVERLAP: Duration = Duration::from_secs(8);
/// The site must be whole this long after a repair. A returning node does its harm, if any, within that time.
const SETTLING: Duration = Duration::from_secs(10);
const RECOVERY_MAX: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// A machine without the database loses power.
    Other,
    /// The database's machine is drained.
    Drain,
    /// It is off for [`FAULT_MIN`].
    Reboot,
    /// It stays off.
    Off,
    /// It runs on, and only the clients reach it.
    Cut,
}

impl Fault {
    const ALL: [Self; 5] = [Self::Other, Self::Drain, Self::Reboot, Self::Off, Self::Cut];

    fn needs_failover(self) -> bool {
        matches!(self, Self::Off | Self::Cut)
    }

    fn cause(self, cluster: &mut Cluster, victim: usize) {
        match self {
            Self::Drain => set_availability(cluster, victim, "drain"),
            Self::Cut => {
                let address = |node: usize| cluster[node].host().address();
                cluster[victim].host().deafen(&Vec::from_iter(others(victim).map(address)));
                others(victim).for_each(|node| cluster[node].host().deafen(&[address(victim)]));
            }
            Self::Other | Self::Reboot | Self::Off => {
                cluster[victim].host().cut_off();
                cluster[victim].kill_machine();
            }
        }
    }

    fn repair(self, cluster: &mut Cluster, victim: usize) {
        match self {
            Self::Drain => set_availability(cluster, victim, "active"),
            Self::Cut => cluster.daemons().iter().for_each(|node| node.host().deafen(&[])),
            Self::Other | Self::Reboot | Self::Off => {
                cluster[victim].host().reconnect();
                cluster[victim].restart();
            }
        }
    }
}

#[test]
#[ignore = "long: five faults of about a minute each"]
fn the_site_survives_the_loss_of_any_machine() {
    if has_tools() {
        survive(Cluster::swarm_of(3, 0));
    }
}

#[test]
#[ignore = "long: a variant with 20 ms each way on each machine's link"]
fn a_distant_site_survives_the_loss_of_any_machine() {
    if has_tools() {
        survive(Cluster::rough_swarm(Conditions::distant(Duration::from_millis(80)), 3, 0));
    }
}

fn has_tools() -> bool {
    can_run()
        && Software::require_tools()
        && require_command("busybox")
        && compose_for_stacks().is_some()
}

fn survive(mut cluster: Cluster) {
    let rounds = std::env::var("CHAOS_ROUNDS").map_or(1, |it| it.parse().expect("a number"));
    let wanted = std::env::var("FAULTS").unwrap_or_default();
    let is_wanted =
        |fault: &Fault| wanted.is_empty() || wanted.contains(&format!("{fault:?}").to_lowercase());
    site::deploy(&cluster);
    let clients = Clients::start(&cluster);
    clients.await_rows(&NODES, SystemTime::now(), RECOVERY_MAX);
    for fault in (0..rounds).flat_map(|_| Fault::ALL).filter(is_wanted) {
        site::await_protection(&cluster[0]);
        drill(&mut cluster, &clients, fault);
    }
}

fn drill(cluster: &mut Cluster, clients: &Clients, fault: Fault) {
    let home = site::home(cluster);
    let victim = if fault == Fault::Other { (home + 1) % NODES.len() } else { home };
    let survivors = Vec::from_iter(others(victim));
    let began = SystemTime::now();
    fault.cause(cluster, victim);
    sleep(FAULT_MIN);
    if fault == Fault::Reboot {
        fault.repair(cluster, victim);
    }
    clients.await_rows(&survivors, began + FAULT_MIN, OUTAGE_MAX);
    sleep(OVERLAP);
    let missing = fault.needs_failover().then(|| site::missing_span(&cluster[survivors[0]]));
    if fault != Fault::Reboot {
        fault.repair(cluster, victim);
    }
    clients.await_rows(&NODES, SystemTime::now() + SETTLING, RECOVERY_MAX);

    let rows = clients.rows_since(began);
    let outage = longest_gap(began, rows.iter().filter(|row| row.node != victim));
    let lost = clients.take_lost();
    let loss = lost.iter().filter_map(|row| began.duration_since(row.ended).ok()).max();
    println!(
        "{fault:?}: no row for {outage:.1?}; {} rows lost, the oldest from {:.0?} before the fault",
        lost.len(),
        loss.unwrap_or_default()
    );
    assert_eq!(overlap(&rows), None, "{fault:?}: two databases have accepted rows");
    assert!(outage <= OUTAGE_MAX && loss <= Some(LOSS_MAX), "{fault:?}");
    for row in &lost {
        let is_reported =
            missing.as_ref().is_some_and(|span| span.start <= row.ended && row.began <= span.end);
        assert!(is_reported, "{fault:?}: {row:?} is lost, and the status says {missing:?}");
    }
    if fault.needs_failover() {
        site::dispose_of_returned_copy(&cluster[victim], &lost);
    }
}

fn others(node: usize) -> impl Iterator<Item = usize> {
    NODES.into_iter().filter(move |other| *other != node)
}

fn set_availability(cluster: &Cluster, node: usize, value: &str) {
    let name = cluster[node].host().name();
    cluster[node].docker_line(&format!("node update --availability {value} {name}")).ok();
}

fn longest_gap<'a>(began: SystemTime, rows: impl Iterator<Item = &'a Row>) -> Duration {
    let mut times = Vec::from_iter(rows.map(|row| row.ended).chain([began]));
    times.sort();
    let gaps = times.windows(2).filter_map(|pair| pair[1].duration_since(pair[0]).ok());
    gaps.max().unwrap_or_default()
}

/// A row that one database has accepted after a later database had accepted the other row.
fn overlap(rows: &[Row]) -> Option<(&Row, &Row)> {
    let mut pairs = rows.iter().flat_map(|old| rows.iter().map(move |new| (old, new)));
    pairs.find(|(old, new)| old.database < new.database && old.began > new.ended)
}
