//! What nodes learn about their overlay networks, and when a task may be stopped. No I/O.
//!
//! ```text
//!   commit ──> observe ──> publish ──> directory (records) ──> next_frame(cursor) ──> node
//!                             └──> waits <── acknowledge, tick <───────────────────────┘
//!                                    └──> held_tasks ──> assignments
//! ```
//!
//! [`Publisher::publish`] handles all commits since its last call as one *round*, whose number is the sequence of the
//! frames. Nothing is queued for a follower: its [`Cursor`] says what it has, and the next frame is made when it can be
//! sent. SwarmKit has nothing like this, since Docker spreads endpoints by gossip.

mod directory;
mod frame;
mod journal;
mod keys;
mod network;
mod own_name;
mod pace;
mod peers;
mod records;
mod slot_names;
mod stock;
mod touched;
mod waits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_proto::id::{NodeId, TaskId};
use swarm_proto::v1::Task;
use swarm_store::{Commit, Kind, Tables};
use swarm_task_rules::endpoints::is_stopping;

use directory::{Directory, Round};
pub use frame::{Cursor, EncodedFrame};
pub(crate) use pace::Pace;
pub use peers::peer;
use touched::Touched;
use waits::Waits;

/// The longest wait for the followers' acknowledgements on a local network. A slow node delays the stop of a task by
/// this much. The wait is longer by the [`allowance`](swarm_heartbeat::allowance) for the farthest follower.
pub const ACKNOWLEDGEMENT_WAIT_MAX: Duration = Duration::from_secs(2);

/// The tasks that a node must not be told to stop yet, by ID.
pub type HeldTasks = BTreeMap<TaskId, Arc<Task>>;

/// The streams that have something to send.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Wakeups {
    /// The nodes that have a new frame.
    pub followers: BTreeSet<NodeId>,
    /// The nodes that may be told to stop a task that was held.
    pub released: BTreeSet<NodeId>,
}

/// The endpoints of all overlay networks and their followers, during one term.
#[derive(Debug)]
pub struct Publisher {
    directory: Directory,
    waits: Waits,
    /// The tables of the last commit, and what changed since the last round.
    unpublished: Option<(Tables, Touched)>,
    /// The store's version in the last round.
    version: u64,
    /// The nodes with a task that is held because no round has seen its stop yet.
    early: BTreeSet<NodeId>,
}

impl Publisher {
    /// The tables whose commits [`Publisher::observe`] needs. [`Publisher::applied_version`] must reach every version.
    pub const TABLES: &'static [Kind] = Kind::ALL;

    /// Starts a term. Nobody knows what the followers have applied, so every task that is stopping drains again.
    pub fn new(now: Instant, tables: &Tables) -> Self {
        let mut publisher = Self {
            directory: Directory::default(),
            waits: Waits::default(),
            unpublished: None,
            version: 0,
            early: BTreeSet::new(),
        };
        let mut round = publisher.directory.update(tables, Touched::everything());
        publisher.directory.repeat_withdrawals(&mut round);
        publisher.finish(now, tables, round);
        publisher
    }

    /// Notes a commit for the next round.
    pub fn observe(&mut self, commit: &Commit) {
        let mut touched = self.unpublished.take().map_or_default(|(_, touched)| touched);
        touched.add(commit);
        self.unpublished = Some((commit.tables.clone(), touched));
    }

    /// Runs a round, if there were commits since the last one.
    pub fn publish(&mut self, now: Instant) -> Wakeups {
        let Some((tables, touched)) = self.unpublished.take() else { return Wakeups::default() };
        let round = self.directory.update(&tables, touched);
        self.finish(now, &tables, round)
    }

    fn finish(&mut self, now: Instant, tables: &Tables, round: Round) -> Wakeups {
        let Round { mut woken, changed, withdrawals, lost, ended } = round;
        let mut released = std::mem::take(&mut self.early);
        let Self { directory, waits, .. } = self;
        for node_id in &lost {
            waits.acknowledge(now, node_id, u64::MAX, &mut released);
        }
        for task in &ended {
            waits.forget(task);
        }
        for (network_id, tasks) in withdrawals {
            let followers = directory.followers(&network_id);
            let live = followers.filter_map(|node_id| {
                Some((node_id, directory.peers.round_trip_if_live(node_id)?))
            });
            waits.begin(now, directory.sequence, self.version, live, tasks);
        }
        for network_id in &changed {
            for node_id in directory.followers(network_id) {
                if !woken.contains(node_id) {
                    woken.insert(node_id.clone());
                }
            }
        }
        directory.drop_unused(&changed);
        self.version = tables.version();
        Wakeups { followers: woken, released }
    }

    /// The frame that brings a follower up to date; `None` if it already is.
    pub fn next_frame(&mut self, cursor: &mut Cursor) -> Option<EncodedFrame> {
        let awaited = self.waits.last_owed(cursor.node_id());
        cursor.advance(&mut self.directory, awaited)
    }

    /// The number of the last round. No frame has a higher sequence.
    pub fn sequence(&self) -> u64 {
        self.directory.sequence
    }

    /// Records that a node has applied the frame with this sequence.
    pub fn acknowledge(&mut self, now: Instant, node_id: &NodeId, sequence: u64) -> Wakeups {
        let mut wakeups = Wakeups::default();
        self.waits.acknowledge(now, node_id, sequence, &mut wakeups.released);
        wakeups
    }

    /// When the next [`Publisher::tick`] is due; `None` if nothing is awaited.
    pub fn wakeup(&self) -> Option<Instant> {
        self.waits.deadline()
    }

    /// Ends the waits that have taken too long.
    pub fn tick(&mut self, now: Instant) -> Wakeups {
        let mut wakeups = Wakeups::default();
        self.waits.expire(now, &mut wakeups.released);
        wakeups
    }

    /// The store's version up to which every live follower has applied all removals, or has run out of time.
    pub fn applied_version(&self) -> u64 {
        self.waits.version_before().unwrap_or(self.version)
    }

    /// The node's tasks that followers may still send new connections to. `tables` must not be older than the last
    /// observed commit. The node appears in [`Wakeups::released`] when the answer may have changed.
    pub fn held_tasks(&mut self, node_id: &NodeId, tables: &Tables) -> HeldTasks {
        let entry = |task: &Arc<Task>| (task.task_id(), task.clone());
        let is_unseen_stop = |published: &&Arc<Task>| {
            let stops = |task: &Arc<Task>| is_stopping(task) && task.is_running();
            !is_stopping(published) && tables.get::<Task>(&published.id).is_none_or(stops)
        };
        let mut held: HeldTasks =
            self.directory.tasks_of(node_id).filter(is_unseen_stop).map(entry).collect();
        if !held.is_empty() {
            self.early.insert(node_id.clone());
        }
        held.extend(self.waits.tasks_of(node_id).map(entry));
        held
    }
}

#[cfg(test)]
mod tests;
