//! The machines, the log, the network between them, and the queue of events.

use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::time::Duration;

use swarm_proto::standby::{Fence, RenewResponse, SlotStandby};
use swarm_slot_copies::lease::Question;
use swarm_slot_copies::lease::leader::Slot;

use super::manager::Manager;
use super::node::{Node, Time};
use super::{Bug, Options, Report};
use crate::random::Random;
use crate::trace::Trace;

pub(super) const SLOT: &str = "db.1";
/// The first machines are nodes, and the others managers.
pub(super) const NODES: usize = 3;
pub(super) const MACHINES: usize = NODES + 3;

/// The ID of a machine is its number.
pub(super) fn number(id: &str) -> usize {
    id.parse().unwrap_or_default()
}

/// A message, or a step that a machine takes later.
#[derive(Debug)]
pub(super) enum Event {
    Tick,
    Request {
        question: Question<Time>,
        is_release: bool,
    },
    /// A request whose leader has been confirmed.
    Confirmed {
        question: Question<Time>,
        is_release: bool,
    },
    LeaderAnswer(Question<Time>, RenewResponse),
    WitnessRequest(Question<Time>),
    WitnessAnswer(Question<Time>, RenewResponse),
    Assignment {
        is_assigned: bool,
        sent: Duration,
    },
    Witness(Fence),
    Snapshot(Fence),
    Fenced {
        term: u64,
    },
    /// The rest of a pass has ended.
    Fetched {
        term: u64,
    },
    Revoke(Fence),
    Revoked {
        term: u64,
        left: Duration,
    },
    /// The standby is staged.
    Staged {
        term: u64,
    },
}

/// What nodes and managers have in common.
#[derive(Debug, Default)]
pub(super) struct Machine {
    /// The speed of its clock, in thousandths.
    pub(super) rate: u32,
    /// Its daemon does nothing before this time. Its containers and its clocks go on.
    pub(super) paused_until: Duration,
    /// Messages to and from it may take very long before this time.
    pub(super) slow_until: Duration,
    /// It reaches each other machine only from these times on.
    pub(super) cut_until: [Duration; MACHINES],
}

pub(super) struct World {
    pub(super) now: Duration,
    pub(super) random: Random,
    pub(super) options: Options,
    pub(super) machines: Vec<Machine>,
    pub(super) nodes: Vec<Node>,
    /// By their machines.
    pub(super) managers: BTreeMap<usize, Manager>,
    /// The committed state.
    pub(super) log: Slot,
    /// The manager that a quorum follows.
    pub(super) leader: Option<usize>,
    pub(super) election_at: Duration,
    /// `None` while there are no faults.
    pub(super) next_fault: Option<Duration>,
    pub(super) report: Report,
    pub(super) trace: Trace,
    /// The sender, the receiver and the event, by its time and a serial number.
    queue: BTreeMap<(Duration, u64), (usize, usize, Event)>,
    serial: u64,
}

impl World {
    pub(super) fn new(seed: u64, options: Options) -> Self {
        let mut random = Random::new(seed);
        let machine = |_| Machine {
            rate: random.pick(&[970, 1000, 1030]).unwrap_or(1000),
            ..Machine::default()
        };
        let standby = SlotStandby {
            slot: SLOT.to_owned(),
            source_node_id: "0".to_owned(),
            node_id: "1".to_owned(),
            term: 1,
            ..SlotStandby::default()
        };
        let mut world = Self {
            now: Duration::ZERO,
            machines: (0..MACHINES).map(machine).collect(),
            random,
            options,
            nodes: (0..NODES).map(|_| Node::default()).collect(),
            managers: BTreeMap::new(),
            log: Slot { node_id: Some("0".to_owned()), standby: Some(standby) },
            leader: None,
            election_at: Duration::ZERO,
            next_fault: None,
            report: Report::default(),
            trace: Trace::new(options.is_verbose),
            queue: BTreeMap::new(),
            serial: 0,
        };
        (0..MACHINES).for_each(|machine| world.later(machine, Duration::ZERO, Event::Tick));
        world
    }

    pub(super) fn has(&self, bug: Bug) -> bool {
        self.options.bug == Some(bug)
    }

    pub(super) fn note(&mut self, what: Arguments<'_>) {
        self.trace.note(self.now, what);
    }

    /// The time on a machine's clock that nobody can set.
    pub(super) fn uptime(&self, machine: usize) -> Duration {
        self.now * self.machines[machine].rate / 1000
    }

    pub(super) fn later(&mut self, machine: usize, delay: Duration, event: Event) {
        self.schedule(self.now + delay, machine, machine, event);
    }

    pub(super) fn send(&mut self, from: usize, to: usize, event: Event) {
        if self.now < self.machines[from].cut_until[to] {
            return;
        }
        let is_slow = [from, to].iter().any(|&it| self.now < self.machines[it].slow_until);
        let delay = self.random.millis(1, if is_slow { 50_000 } else { 200 });
        self.schedule(self.now + delay, from, to, event);
    }

    pub(super) fn schedule(&mut self, at: Duration, from: usize, to: usize, event: Event) {
        self.serial += 1;
        self.queue.insert((at, self.serial), (from, to, event));
    }

    /// The nodes on which the slot accepts writes.
    pub(super) fn writers(&self) -> Vec<usize> {
        (0..NODES).filter(|&node| self.is_writing(node)).collect()
    }

    pub(super) fn run_for(&mut self, time: Duration) -> Result<(), &'static str> {
        let end = self.now + time;
        while let Some(entry) = self.queue.first_entry().filter(|entry| entry.key().0 < end) {
            let ((at, _), (from, to, event)) = entry.remove_entry();
            self.now = at;
            self.inject_faults();
            self.handle(from, to, event);
            let writers = self.writers();
            if writers.len() > 1 {
                return Err("two copies accept writes");
            }
            if self.options.loses_only_quorum && self.next_fault.is_some() && writers != [0] {
                return Err("a lost quorum has stopped the slot");
            }
        }
        Ok(())
    }

    fn handle(&mut self, from: usize, to: usize, event: Event) {
        let paused_until = self.machines[to].paused_until;
        if self.now < paused_until {
            return self.schedule(paused_until, from, to, event);
        }
        if matches!(event, Event::Tick) {
            let delay = self.random.millis(400, 600);
            self.later(to, delay, Event::Tick);
        }
        if to < NODES { self.on_node(from, to, event) } else { self.on_manager(from, to, event) }
    }
}
