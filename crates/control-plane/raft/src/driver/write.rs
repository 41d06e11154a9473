//! A write to the log, and how writes that wait for the disk are merged to share a flush. Pure.

use raft::eraftpb::{Entry, HardState, Snapshot};

use crate::core::Persist;
use crate::log::{Compact, LogBatch};

/// Writes are merged up to this size, which is half of a segment.
const MERGED_BYTES_MAX: usize = 4 << 20;

/// An atomic write that owns its data. See [`LogBatch`] for the fields.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Write {
    pub(super) purpose: Purpose,
    pub(super) entries: Vec<Entry>,
    pub(super) hard_state: Option<HardState>,
    pub(super) snapshot: Option<Box<Snapshot>>,
    pub(super) compact: Option<Compact>,
    pub(super) is_whole: bool,
}

/// What the end of a write means.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The core's batches up to this number are on disk.
    Batch(u64),
    /// The log refers to this member's own snapshot at this index.
    Compaction(u64),
    /// Nothing waits for the write.
    #[default]
    Other,
}

impl From<Persist> for Write {
    fn from(persist: Persist) -> Self {
        Self {
            purpose: Purpose::Batch(persist.number),
            compact: persist.batch().compact,
            entries: persist.entries,
            hard_state: persist.hard_state,
            snapshot: persist.snapshot,
            is_whole: false,
        }
    }
}

impl Write {
    pub(super) fn batch(&self) -> LogBatch<'_> {
        LogBatch {
            entries: &self.entries,
            hard_state: self.hard_state.as_ref(),
            snapshot: self.snapshot.as_deref(),
            compact: self.compact,
            is_whole: self.is_whole,
            reset: None,
            acknowledged: None,
        }
    }

    /// Whether one write can do the work of this one and the next.
    pub(super) fn can_merge(&self, next: &Self) -> bool {
        self.is_plain() && next.is_plain() && self.bytes() + next.bytes() <= MERGED_BYTES_MAX
    }

    /// Adds the next write to this one.
    pub(super) fn merge(&mut self, next: Self) {
        if let Some(first) = next.entries.first() {
            // A new leader's entries replace those from the same index on.
            self.entries.truncate(self.entries.partition_point(|own| own.index < first.index));
        }
        self.entries.extend(next.entries);
        self.hard_state = next.hard_state.or(self.hard_state.take());
        self.purpose = next.purpose;
    }

    fn is_plain(&self) -> bool {
        matches!(self.purpose, Purpose::Batch(_)) && self.snapshot.is_none()
    }

    fn bytes(&self) -> usize {
        self.entries.iter().map(|entry| entry.data.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn write(number: u64, indexes: Range<u64>, commit: Option<u64>) -> Write {
        let entry = |index| Entry { index, term: number, ..Entry::default() };
        Write {
            purpose: Purpose::Batch(number),
            entries: indexes.map(entry).collect(),
            hard_state: commit.map(|commit| HardState { commit, ..HardState::default() }),
            ..Write::default()
        }
    }

    #[test]
    fn a_merged_write_has_the_effect_of_both() {
        for (next, entries, commit) in [
            (write(2, 7..8, None), vec![(5, 1), (6, 1), (7, 2)], 3),
            (write(2, 6..7, Some(4)), vec![(5, 1), (6, 2)], 4),
            (write(2, 4..5, None), vec![(4, 2)], 3),
            (write(2, 0..0, Some(6)), vec![(5, 1), (6, 1)], 6),
        ] {
            let mut merged = write(1, 5..7, Some(3));
            assert!(merged.can_merge(&next));
            merged.merge(next);
            let got: Vec<_> = merged.entries.iter().map(|it| (it.index, it.term)).collect();
            assert_eq!(got, entries);
            assert_eq!(merged.hard_state.map(|state| state.commit), Some(commit));
            assert_eq!(merged.purpose, Purpose::Batch(2));
        }
    }

    #[test]
    fn snapshots_and_large_writes_stay_apart() {
        let plain = write(1, 5..7, None);
        let large = Entry { data: vec![0; MERGED_BYTES_MAX + 1].into(), ..Entry::default() };
        for other in [
            Write { snapshot: Some(Box::default()), ..write(2, 0..0, None) },
            Write { purpose: Purpose::Compaction(4), ..Write::default() },
            Write { entries: vec![large], ..write(2, 0..0, None) },
        ] {
            assert!(!plain.can_merge(&other) && !other.can_merge(&plain));
        }
    }
}
