//! When a released address may be given again.
//!
//! Nodes may still send the packets of the last holder to it. So it waits until the followers have applied the version
//! of the tables that released it; the dispatcher limits that wait. With stock engines it also waits for their gossip.
//!
//! A new leader does not know what was released shortly before it took over. It gives no address until the followers
//! have applied its first version. Then it continues after the address that was given last, and gives none before that
//! one until the time for gossip has passed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

/// Stock engines learn of a removal by gossip, whose full synchronisation runs every 30 s. That comes on top of the 2 s
/// that followers get.
const GOSSIP_WAIT: Duration = Duration::from_secs(32);

/// The ID of a network, and an address in it.
pub(crate) type Address = (String, u32);

/// A moment, by the clock and by the tables.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) time: SystemTime,
    pub(crate) version: u64,
}

/// The released addresses that are not free yet.
#[derive(Debug, Default)]
pub(crate) struct Reuse {
    pub(crate) has_stock_nodes: bool,
    /// The followers have applied the removals up to this version.
    pub(crate) followed: u64,
    /// The end of each wait. An address is first in `unapplied`, and then in `gossiping`.
    until: BTreeMap<Address, Moment>,
    unapplied: BTreeSet<(u64, Address)>,
    gossiping: BTreeSet<(SystemTime, Address)>,
    takeover_version: u64,
    takeover_ends: Option<SystemTime>,
}

impl Reuse {
    /// How long a released address waits at least.
    pub(crate) fn wait(&self) -> Duration {
        if self.has_stock_nodes { GOSSIP_WAIT } else { Duration::ZERO }
    }

    /// Starts the wait of a new leader.
    pub(crate) fn take_over(&mut self, now: Moment) {
        self.takeover_version = now.version;
        self.takeover_ends = self.has_stock_nodes.then(|| now.time + GOSSIP_WAIT);
    }

    /// Whether followers may lack removals from before this leader, so that all addresses must wait.
    pub(crate) fn are_followers_behind(&self) -> bool {
        self.followed < self.takeover_version
    }

    /// Whether addresses before the one that was given last must still wait.
    pub(crate) fn is_taking_over(&self) -> bool {
        self.takeover_ends.is_some()
    }

    /// Starts the wait of an address that was released at this moment.
    pub(crate) fn release(&mut self, at: Moment, address: Address) {
        self.wait_until(Moment { time: at.time + self.wait(), ..at }, address);
    }

    /// Ends the waits that are over, and returns their addresses.
    pub(crate) fn expire(&mut self, now: SystemTime) -> Vec<Address> {
        self.takeover_ends.take_if(|end| *end <= now);
        while self.unapplied.first().is_some_and(|(version, _)| *version <= self.followed)
            && let Some((_, address)) = self.unapplied.pop_first()
        {
            self.gossiping.extend(self.until.get(&address).map(|until| (until.time, address)));
        }
        let mut free = Vec::new();
        while self.gossiping.first().is_some_and(|(until, _)| *until <= now)
            && let Some((_, address)) = self.gossiping.pop_first()
        {
            self.until.remove(&address);
            free.push(address);
        }
        free
    }

    /// When the next wait for gossip ends.
    pub(crate) fn wakeup(&self) -> Option<SystemTime> {
        self.gossiping.first().map(|(until, _)| *until).into_iter().chain(self.takeover_ends).min()
    }

    /// Whether any address waits for the followers.
    pub(crate) fn awaits_followers(&self) -> bool {
        self.are_followers_behind() || !self.unapplied.is_empty()
    }

    /// All addresses that wait.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &Address> {
        self.until.keys()
    }

    /// Whether an address of this network waits.
    pub(crate) fn is_waiting_in(&self, network: &str) -> bool {
        let first = self.until.range((network.to_owned(), 0)..).next();
        first.is_some_and(|((id, _), _)| id == network)
    }

    /// Shortens the waits that are too long because the clock was set back.
    pub(crate) fn limit(&mut self, now: SystemTime) {
        let latest = now + self.wait();
        self.takeover_ends = self.takeover_ends.map(|end| end.min(latest));
        let late = self.until.iter().filter(|(_, until)| until.time > latest);
        for (address, until) in late.map(|(it, until)| (it.clone(), *until)).collect::<Vec<_>>() {
            self.wait_until(Moment { time: latest, ..until }, address);
        }
    }

    fn wait_until(&mut self, until: Moment, address: Address) {
        if let Some(earlier) = self.until.insert(address.clone(), until) {
            self.unapplied.remove(&(earlier.version, address.clone()));
            self.gossiping.remove(&(earlier.time, address.clone()));
        }
        self.unapplied.insert((until.version, address));
    }
}
