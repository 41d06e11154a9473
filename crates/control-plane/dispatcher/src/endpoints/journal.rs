//! Remembers which keys of a table changed in which round, and shares encoded updates between followers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost::Message as _;
use prost::bytes::Bytes;
use swarm_proto::endpoints::Frame;

/// A journal keeps two changes for each record of its table, and this many more. A follower that is further behind gets
/// the whole table, which is smaller then.
const EXTRA_ENTRIES: usize = 64;

/// The number of encoded updates that are kept. Nearly all followers need either the last round or the whole table.
const UPDATES_MAX: usize = 4;

/// The recent changes of one table.
#[derive(Debug)]
pub(super) struct Journal<K> {
    entries: VecDeque<(u64, K)>,
    /// The entries are complete for the rounds after this one.
    floor: u64,
    /// Encoded updates, by the position of their first entry; `None` for the whole table.
    updates: BTreeMap<Option<usize>, Bytes>,
}

impl<K: Ord> Journal<K> {
    /// A journal for a table that is new, or replaced, in this round.
    pub(super) fn new(sequence: u64) -> Self {
        Self { entries: VecDeque::new(), floor: sequence, updates: BTreeMap::new() }
    }

    /// Notes a change of a table that has this many records.
    pub(super) fn record(&mut self, sequence: u64, key: K, records: usize) {
        self.updates.clear();
        if sequence > self.floor {
            self.entries.push_back((sequence, key));
        }
        let excess = self.entries.len().saturating_sub(2 * records + EXTRA_ENTRIES);
        if let Some((dropped, _)) = self.entries.drain(..excess).next_back() {
            self.floor = dropped;
        }
    }

    /// Whether a follower that has this round can get a difference.
    pub(super) fn reaches(&self, sequence: u64) -> bool {
        sequence >= self.floor
    }

    /// The update for a follower that has the round `known`; `None` if nothing changed. `build` gets the changed keys,
    /// or `None` if the follower needs the whole table.
    pub(super) fn update(
        &mut self,
        known: Option<u64>,
        build: impl FnOnce(Option<BTreeSet<&K>>) -> Frame,
    ) -> Option<Bytes> {
        let known = known.filter(|known| self.reaches(*known));
        let first = known.map(|known| self.entries.partition_point(|(at, _)| *at <= known));
        if first == Some(self.entries.len()) {
            return None;
        }
        if let Some(update) = self.updates.get(&first) {
            return Some(update.clone());
        }
        let keys = first.map(|first| self.entries.range(first..).map(|(_, key)| key).collect());
        let update = Bytes::from(build(keys).encode_to_vec());
        if self.updates.len() >= UPDATES_MAX
            && let Some(oldest) = self.updates.keys().copied().find(Option::is_some)
        {
            self.updates.remove(&oldest);
        }
        self.updates.insert(first, update.clone());
        Some(update)
    }
}
