//! The objects that could not be allocated, by what they wait for. They cost nothing until that changes.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::id::{NodeId, ServiceId, TaskId};

/// An object by its ID. Services come first, because their tasks wait for them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Waiter {
    Service(ServiceId),
    Node(NodeId),
    Task(TaskId),
}

/// What an object waits for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// A free address in the network with this ID.
    Address(String),
    /// A network that does not exist, or has no subnet.
    Network,
    /// A published port.
    Port,
    /// The endpoint of the service with this ID.
    Service(String),
    /// Nothing: the request itself is wrong.
    Request,
}

/// Why an object cannot be allocated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Obstacle {
    pub(crate) cause: Cause,
    /// The text for users.
    pub(crate) reason: String,
}

impl Obstacle {
    pub(crate) fn new(cause: Cause, reason: String) -> Self {
        Self { cause, reason }
    }
}

/// All objects that wait.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    by_cause: BTreeMap<Cause, BTreeSet<Waiter>>,
    causes: BTreeMap<Waiter, Cause>,
}

impl Waiting {
    pub(crate) fn insert(&mut self, waiter: Waiter, cause: Cause) {
        self.remove(&waiter);
        self.by_cause.entry(cause.clone()).or_default().insert(waiter.clone());
        self.causes.insert(waiter, cause);
    }

    pub(crate) fn remove(&mut self, waiter: &Waiter) {
        let Some(cause) = self.causes.remove(waiter) else { return };
        let Some(waiters) = self.by_cause.get_mut(&cause) else { return };
        waiters.remove(waiter);
        if waiters.is_empty() {
            self.by_cause.remove(&cause);
        }
    }

    /// Removes and returns at most `max` of the objects that wait for `cause`.
    pub(crate) fn wake(&mut self, cause: &Cause, max: usize) -> Vec<Waiter> {
        let waiters = self.by_cause.get(cause).into_iter().flatten();
        let woken: Vec<Waiter> = waiters.take(max).cloned().collect();
        woken.iter().for_each(|waiter| self.remove(waiter));
        woken
    }

    /// The IDs of the networks in which objects wait for an address.
    pub(crate) fn full_networks(&self) -> impl Iterator<Item = &str> {
        self.by_cause.keys().map_while(|cause| match cause {
            Cause::Address(network) => Some(network.as_str()),
            _ => None,
        })
    }
}
