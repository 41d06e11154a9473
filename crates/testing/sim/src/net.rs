//! Simulates the network: which machines can communicate, how long messages take, and which ones are lost.
//!
//! Raft's messages are datagrams: they can be lost, duplicated and reordered. An agent's session is a connection:
//! messages arrive in order until it breaks, which each side notices at a different time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::random::Random;

/// A machine on the network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Host {
    Manager(u64),
    Worker(u64),
}

/// Identifies a connection, and for the dispatcher also the session stream on it.
pub(crate) type ConnId = u64;

/// The current quality of the network.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NetworkConditions {
    pub(crate) loss_per_mille: usize,
    pub(crate) double_per_mille: usize,
    pub(crate) delay_max_ms: u64,
}

impl NetworkConditions {
    pub(crate) const NORMAL: Self =
        Self { loss_per_mille: 0, double_per_mille: 0, delay_max_ms: 5 };
}

/// A connection between an agent and a manager.
#[derive(Debug, Clone)]
pub(crate) struct Conn {
    pub(crate) worker: u64,
    pub(crate) worker_boot: u64,
    pub(crate) manager: u64,
    pub(crate) manager_boot: u64,
    /// When the last messages to the manager and to the worker arrive.
    last: [Duration; 2],
}

/// Links that are cut temporarily, each in one direction.
#[derive(Debug)]
struct Cut {
    links: BTreeSet<(Host, Host)>,
    until: Duration,
}

/// The network.
#[derive(Debug)]
pub(crate) struct Net {
    cuts: Vec<Cut>,
    pub(crate) conditions: NetworkConditions,
    conns: BTreeMap<ConnId, Conn>,
    conn_last: ConnId,
}

impl Net {
    pub(crate) fn new() -> Self {
        Self {
            cuts: Vec::new(),
            conditions: NetworkConditions::NORMAL,
            conns: BTreeMap::new(),
            conn_last: 0,
        }
    }

    pub(crate) fn cut(&mut self, links: BTreeSet<(Host, Host)>, until: Duration) {
        self.cuts.push(Cut { links, until });
    }

    /// Removes all cuts and restores normal conditions.
    pub(crate) fn restore(&mut self) {
        self.cuts.clear();
        self.conditions = NetworkConditions::NORMAL;
    }

    fn is_cut(&self, now: Duration, from: Host, to: Host) -> bool {
        self.cuts.iter().any(|cut| cut.until > now && cut.links.contains(&(from, to)))
    }

    fn delay(&self, random: &mut Random) -> Duration {
        // Occasionally a message takes much longer than the others, and is overtaken.
        let factor = if random.chance(20) { 20 } else { 1 };
        Duration::from_micros(100) + random.millis(0, self.conditions.delay_max_ms * factor)
    }

    /// When the copies of a datagram arrive; empty if it is lost.
    pub(crate) fn datagram(
        &mut self,
        now: Duration,
        random: &mut Random,
        from: Host,
        to: Host,
    ) -> Vec<Duration> {
        self.cuts.retain(|cut| cut.until > now);
        if self.is_cut(now, from, to) || random.chance(self.conditions.loss_per_mille) {
            return Vec::new();
        }
        let copies = if random.chance(self.conditions.double_per_mille) { 2 } else { 1 };
        (0..copies).map(|_| now + self.delay(random)).collect()
    }

    pub(crate) fn connect(&mut self, worker: (u64, u64), manager: (u64, u64)) -> ConnId {
        self.conn_last += 1;
        let conn = Conn {
            worker: worker.0,
            worker_boot: worker.1,
            manager: manager.0,
            manager_boot: manager.1,
            last: [Duration::ZERO; 2],
        };
        self.conns.insert(self.conn_last, conn);
        self.conn_last
    }

    pub(crate) fn conn(&self, id: ConnId) -> Option<&Conn> {
        self.conns.get(&id)
    }

    /// When a message on a connection arrives; `None` if the connection is or becomes broken. `transit` is the time
    /// that a rough network adds.
    pub(crate) fn stream(
        &mut self,
        now: Duration,
        random: &mut Random,
        id: ConnId,
        to_manager: bool,
        transit: Duration,
    ) -> Option<Duration> {
        let conn = self.conns.get(&id)?;
        let worker = Host::Worker(conn.worker);
        let manager = Host::Manager(conn.manager);
        let (from, to) = if to_manager { (worker, manager) } else { (manager, worker) };
        // TCP repeats lost packets, so a cut breaks a connection, while single losses only delay it.
        if self.is_cut(now, from, to) || self.is_cut(now, to, from) {
            return None;
        }
        let lost = if random.chance(self.conditions.loss_per_mille) { 200 } else { 0 };
        let at = now + transit + self.delay(random) + Duration::from_millis(lost);
        let last = &mut self.conns.get_mut(&id)?.last[usize::from(to_manager)];
        *last = (*last + Duration::from_micros(1)).max(at);
        Some(*last)
    }

    pub(crate) fn drop_conn(&mut self, id: ConnId) -> Option<Conn> {
        self.conns.remove(&id)
    }

    /// The connections of a machine.
    pub(crate) fn conns_of(&self, host: Host) -> Vec<ConnId> {
        let of = |conn: &Conn| match host {
            Host::Manager(id) => conn.manager == id,
            Host::Worker(id) => conn.worker == id,
        };
        self.conns.iter().filter(|(_, conn)| of(conn)).map(|(id, _)| *id).collect()
    }
}
