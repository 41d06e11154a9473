//! Holds back the messages and entries that must wait for a flush, so that nothing else has to.

use std::collections::VecDeque;

use raft::eraftpb::{Entry, EntryType, Message, MessageType};

/// What waits for the disk. The numbers are those of [`super::Persist`].
#[derive(Debug, Default)]
pub(super) struct Held {
    /// The last batch that needs a flush.
    last_flush: u64,
    /// The last batch that is on disk.
    persisted: u64,
    messages: VecDeque<(u64, Vec<Message>)>,
    committed: VecDeque<(u64, Vec<Entry>)>,
}

impl Held {
    /// Records that a batch needs a flush.
    pub(super) fn flush_begins(&mut self, number: u64) {
        self.last_flush = number;
    }

    /// Records that a batch and all earlier ones are on disk.
    pub(super) fn flush_ends(&mut self, number: u64) {
        self.persisted = self.persisted.max(number);
    }

    /// Whether something is not on disk yet.
    pub(super) fn is_flushing(&self) -> bool {
        self.persisted < self.last_flush
    }

    /// Holds the messages that promise something of the disk, and returns the others.
    pub(super) fn hold_promises(&mut self, messages: Vec<Message>) -> Vec<Message> {
        let (free, promises): (Vec<_>, Vec<_>) = messages.into_iter().partition(promises_nothing);
        if !promises.is_empty() {
            self.messages.push_back((self.last_flush, promises));
        }
        free
    }

    /// Queues committed entries. They are on disk already, but a membership change is applied only after its commit is
    /// on disk too. Otherwise a restarted member could start an election with the old membership.
    pub(super) fn hold_committed(&mut self, entries: Vec<Entry>) {
        let awaited = if entries.iter().any(is_change) { self.last_flush } else { 0 };
        if !entries.is_empty() {
            self.committed.push_back((awaited, entries));
        }
    }

    /// Drops the committed entries, since a snapshot contains them.
    pub(super) fn drop_committed(&mut self) {
        self.committed.clear();
    }

    /// Takes the messages that may be sent now.
    pub(super) fn release_messages(&mut self) -> Vec<Message> {
        release(&mut self.messages, self.persisted)
    }

    /// Takes the entries that may be applied now.
    pub(super) fn release_committed(&mut self) -> Vec<Entry> {
        release(&mut self.committed, self.persisted)
    }
}

fn release<T>(queue: &mut VecDeque<(u64, Vec<T>)>, persisted: u64) -> Vec<T> {
    // Items leave in order, so entries that await no flush still wait behind a membership change.
    let count = queue.iter().take_while(|(awaited, _)| *awaited <= persisted).count();
    queue.drain(..count).flat_map(|(_, items)| items).collect()
}

/// Whether the message stays true if this member crashes and forgets what it has not flushed. A heartbeat's response
/// says that the member has voted in no later term, and a pre-vote binds nobody.
fn promises_nothing(message: &Message) -> bool {
    matches!(
        message.get_msg_type(),
        MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgReadIndex
            | MessageType::MsgTimeoutNow
    )
}

/// Whether the entry changes the membership.
pub(super) fn is_change(entry: &Entry) -> bool {
    entry.get_entry_type() == EntryType::EntryConfChange
}
