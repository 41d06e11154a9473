//! The changes that the control loops have not seen yet, in the order of the transactions that proposed them.
//!
//! Loops receive *proposed* changes, so that the writes that follow from a change can be planned, logged and synced
//! together with it. If the commit fails, leadership is lost and the loops restart from the tables.

use crate::change::Change;

/// With more pending changes than this, they are dropped and the loops restart from the tables, which is cheaper.
const WAITING_MAX: usize = 200_000;

/// The changes that a driver takes at a time.
#[derive(Debug, Default)]
pub struct FeedBatch {
    /// The loops must restart through [`crate::Store::begin_feed`]; `changes` is then empty.
    pub resync: bool,
    /// The changes since the last batch, oldest first.
    pub changes: Vec<Change>,
}

/// The queue of changes; inactive until a driver attaches.
#[derive(Debug, Default)]
pub(crate) struct Feed {
    attached: bool,
    waiting: FeedBatch,
}

impl Feed {
    /// Starts collecting, beginning with a resync.
    pub(crate) fn attach(&mut self) {
        self.attached = true;
        self.restart();
    }

    pub(crate) fn detach(&mut self) {
        *self = Self::default();
    }

    /// Drops the pending changes: the loops have to read the tables.
    pub(crate) fn restart(&mut self) {
        self.waiting = FeedBatch { resync: true, changes: Vec::new() };
    }

    pub(crate) fn push(&mut self, changes: &[Change]) {
        if !self.attached || self.waiting.resync {
            return;
        }
        if self.waiting.changes.len() + changes.len() > WAITING_MAX {
            return self.restart();
        }
        self.waiting.changes.extend_from_slice(changes);
    }

    /// Drops the pending changes and collects from here on. The caller takes the tables at the same time, which contain
    /// all earlier changes.
    pub(crate) fn begin(&mut self) {
        self.waiting = FeedBatch::default();
    }

    pub(crate) fn needs_resync(&self) -> bool {
        self.waiting.resync
    }

    pub(crate) fn drain(&mut self) -> FeedBatch {
        std::mem::take(&mut self.waiting)
    }
}
