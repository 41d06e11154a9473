//! Finds out from the leader's messages that a member's log has lost entries, or has entries that the group lacks.

use raft::eraftpb::{Entry, Message, MessageType};

use super::Member;
use crate::error::RaftError;
use crate::log::{Position, position};

impl Member {
    /// Checks that the log still has everything that this member acknowledged, since the leader only commits what its
    /// followers have on disk. Otherwise an older copy of the log was restored, or the disk lost flushed data.
    ///
    /// # Errors
    /// [`RaftError::MissingEntries`].
    pub fn check_commit(&self, message: &Message) -> Result<(), RaftError> {
        let last = self.last().index;
        let lacks_entries = message.get_msg_type() == MessageType::MsgHeartbeat
            && message.term >= self.term()
            && message.commit > last
            && !self.is_catching_up();
        if lacks_entries {
            Err(RaftError::MissingEntries { acknowledged: message.commit, last })
        } else {
            Ok(())
        }
    }

    /// Repeats the error of [`Member::check_commit`] from before a restart.
    ///
    /// # Errors
    /// [`RaftError::MissingEntries`].
    pub fn check_earlier_loss(&self) -> Result<(), RaftError> {
        if !self.acknowledged.is_lost() {
            return Ok(());
        }
        Err(RaftError::MissingEntries {
            acknowledged: self.acknowledged.index,
            last: self.last().index,
        })
    }

    /// If the leader's message contradicts a committed entry, returns the last entry on which both may agree.
    ///
    /// A majority elected the leader, so its log has all committed entries. It can still differ from what was committed
    /// here if members were rolled back to different points in time.
    pub fn find_divergence(&self, message: &Message) -> Option<Position> {
        // A deposed leader may still send entries that were never committed, so a difference proves nothing.
        if message.term < self.term() {
            return None;
        }
        let log = &self.raw.raft.raft_log;
        // The term of the last compacted entry is still known. Entries beyond the commit may differ in any group.
        let known = log.first_index() - 1..=log.committed;
        let term = |index| log.term(index).unwrap_or_default();
        let differs = |index: u64, other: u64| known.contains(&index) && term(index) != other;
        let first = match message.get_msg_type() {
            MessageType::MsgAppend if differs(message.index, message.log_term) => message.index,
            MessageType::MsgAppend => {
                // A group that was rolled back may have used a term twice, if the leader's machine was restored
                // including its memory, or if a stock manager led.
                let has_other_data = |entry: &Entry| {
                    // Until the next `ready`, the window still has entries of other terms that were just replaced.
                    let own = self.raw.store().entry(entry.index);
                    let own = own.filter(|own| own.term == entry.term);
                    own.is_some_and(|own| own.index <= log.committed && own.data != entry.data)
                };
                let mut entries = message.entries.iter();
                entries
                    .find(|entry| differs(entry.index, entry.term) || has_other_data(entry))?
                    .index
            }
            MessageType::MsgSnapshot => {
                let at = position(message.get_snapshot());
                differs(at.index, at.term).then_some(at.index)?
            }
            _ => return None,
        };
        let index = first.saturating_sub(1);
        Some(Position { index, term: term(index) })
    }
}
