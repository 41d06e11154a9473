//! The log's metadata without its entries: what each new segment starts with, and which segments are still needed.

use std::collections::VecDeque;

use raft::eraftpb::HardState;

use super::batch::{Encoder, SnapshotRef};
use super::{Compact, Position};

/// A segment that is no longer written to.
#[derive(Debug, Clone, Copy)]
struct Closed {
    number: u64,
    /// The highest index in it; 0 if it contains no relevant entry.
    last: u64,
}

/// The latest value of everything but entries, and the list of segments.
#[derive(Debug, Default)]
pub(super) struct SegmentIndex {
    pub(super) hard_state: HardState,
    pub(super) snapshot: SnapshotRef,
    pub(super) compacted: Position,
    pub(super) acknowledged: Position,
    closed: VecDeque<Closed>,
    /// The highest index in the current segment.
    last: u64,
}

impl SegmentIndex {
    /// Records that an entry was written.
    pub(super) fn entry(&mut self, index: u64) {
        self.last = self.last.max(index);
    }

    /// Records that the beginning of the log was dropped.
    pub(super) fn compact(&mut self, compact: Compact) {
        self.compacted = compact.to;
        if compact.all {
            self.last = 0;
            self.closed.iter_mut().for_each(|segment| segment.last = 0);
        }
    }

    /// Records that the segment with this number is full.
    pub(super) fn close(&mut self, number: u64) {
        self.closed.push_back(Closed { number, last: std::mem::take(&mut self.last) });
    }

    /// Records that the current segment contains everything that is still needed.
    pub(super) fn supersede(&mut self) {
        self.closed.iter_mut().for_each(|segment| segment.last = 0);
    }

    /// Removes the oldest segments that are no longer needed from the list, and returns their numbers.
    pub(super) fn freed(&mut self) -> Vec<u64> {
        let mut freed = Vec::new();
        while let Some(oldest) = self.closed.front()
            && oldest.last <= self.compacted.index
        {
            freed.push(oldest.number);
            self.closed.pop_front();
        }
        freed
    }

    /// Writes all metadata again, so that it no longer depends on earlier segments.
    pub(super) fn checkpoint(&self, encoder: &mut Encoder) {
        if self.hard_state != HardState::default() {
            encoder.hard_state(&self.hard_state);
        }
        if self.acknowledged != Position::default() {
            encoder.acknowledged(self.acknowledged);
        }
        if self.snapshot != SnapshotRef::default() {
            encoder.snapshot(self.snapshot);
        }
        if self.compacted != Position::default() {
            encoder.compact(Compact { to: self.compacted, all: false });
        }
    }
}
