//! Checks that followers learn of a withdrawal before it takes effect, unless they take too long: no task is stopped
//! while it is a backend, and no address is given again while it leads to its last holder.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_dispatcher::ACKNOWLEDGEMENT_WAIT_MAX;
use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::v1::Task;
use swarm_store::{Object as _, Tables};

use super::overlay::{Address, addresses, endpoint_state, followers, holds_addresses, show};
use crate::follower::FollowerView;
use crate::violation::{Violation, violation};

/// The drains and the freed addresses.
#[derive(Debug, Default)]
pub(crate) struct Withdrawn {
    /// The tasks that have served, each with the version at which it began.
    served: BTreeMap<String, u64>,
    /// The first drain of each task.
    drains: BTreeMap<String, Withdrawal>,
    /// The addresses of unfinished tasks.
    holders: BTreeMap<Address, String>,
    freed: BTreeMap<Address, Withdrawal>,
    /// The numbers of stops and of reused addresses that came sooner than the time limit.
    pub(crate) early: (usize, usize),
}

#[derive(Debug)]
struct Withdrawal {
    at: Duration,
    version: u64,
    /// The (node, network) pairs that have followed without a break since then.
    followers: BTreeSet<(String, String)>,
}

impl Withdrawal {
    fn is_recent(&self, now: Duration) -> bool {
        now < self.at + ACKNOWLEDGEMENT_WAIT_MAX
    }

    /// The views of the nodes that the managers have to wait for.
    fn views<'a>(
        &'a self,
        network: &'a str,
        views: &'a BTreeMap<String, FollowerView>,
    ) -> impl Iterator<Item = (&'a String, &'a FollowerView)> {
        let nodes = self.followers.iter().filter(move |(_, followed)| followed == network);
        nodes.filter_map(|(node, _)| views.get_key_value(node))
    }
}

impl Withdrawn {
    /// Sees the newest committed tables.
    pub(super) fn see(
        &mut self,
        now: Duration,
        tables: &Tables,
        views: &BTreeMap<String, FollowerView>,
    ) -> Result<(), Violation> {
        let followers = followers(tables);
        self.freed.retain(|_, freed| freed.is_recent(now));
        for withdrawal in self.drains.values_mut().chain(self.freed.values_mut()) {
            let is_recent = withdrawal.is_recent(now);
            withdrawal.followers.retain(|follower| is_recent && followers.contains(follower));
        }
        let version = tables.version();
        let withdrawal = || Withdrawal { at: now, version, followers: followers.clone() };
        let mut holders = BTreeMap::new();
        for task in tables.iter::<Task>().filter(|task| !task.networks.is_empty()) {
            if holds_addresses(task) {
                holders.extend(addresses(task).map(|address| (address, task.id.clone())));
            }
            match endpoint_state(tables, task) {
                Some(State::Serving) => {
                    self.served.entry(task.id.clone()).or_insert(task.version());
                }
                Some(State::Draining) if self.served.contains_key(&task.id) => {
                    self.drains.entry(task.id.clone()).or_insert_with(withdrawal);
                }
                _ => drop(self.drains.remove(&task.id)),
            }
        }
        let before = std::mem::replace(&mut self.holders, holders);
        for (address, task) in before {
            if self.holders.get(&address) != Some(&task) && self.served.contains_key(&task) {
                self.freed.insert(address, withdrawal());
            }
        }
        for (address, freed) in self.freed.extract_if(.., |it, _| self.holders.contains_key(it)) {
            self.early.1 += 1;
            let is_stale = |(_, view): &(&String, &FollowerView)| {
                view.sequence < freed.version && view.endpoint(&address.0, address.1).is_some()
            };
            if let Some((node, _)) = freed.views(&address.0, views).find(is_stale) {
                let address = show(&address);
                return Err(violation!(
                    "an address is reused after its removal: {node} has {address}"
                ));
            }
        }
        Ok(())
    }

    /// Checks the moment at which a node is told to stop a task.
    pub(crate) fn check_stop(
        &mut self,
        now: Duration,
        task: &Task,
        views: &BTreeMap<String, FollowerView>,
    ) -> Result<(), Violation> {
        let drain = self.drains.get(&task.id).filter(|drain| drain.is_recent(now));
        let Some((drain, since)) = drain.zip(self.served.get(&task.id)) else { return Ok(()) };
        self.early.0 += 1;
        for address in addresses(task) {
            // An older view may know the address from another task.
            let serves = |(_, view): &(&String, &FollowerView)| {
                let record = view.endpoint(&address.0, address.1);
                view.sequence >= *since && record.is_some_and(|it| it.state() == State::Serving)
            };
            if let Some((node, _)) = drain.views(&address.0, views).find(serves) {
                let task = &task.id;
                let address = show(&address);
                return Err(violation!(
                    "no backend after its drain: {node} uses {task}, {address}"
                ));
            }
        }
        Ok(())
    }
}
