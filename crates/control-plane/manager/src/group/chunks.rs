//! Splits Raft messages that are too large for one gRPC message, and reassembles them.
//!
//! Snapshots are split as in SwarmKit: every chunk repeats the header and contains a part of the data. An append with
//! several entries becomes several appends, which any Raft member accepts. A single entry that is too large is split
//! like a snapshot if the receiver is one of our managers, which can reassemble it. Others get it whole. They accept
//! gRPC messages of up to 4 MiB, and the log contains no larger entries.

use swarm_proto::raftpb::{Entry, Message, MessageType, Snapshot};
use tonic::Status;

/// The maximum data in one gRPC message. With the header it stays below 1 MiB.
pub(crate) const CHUNK_BYTES_MAX: usize = 768 << 10;
/// The maximum size of a reassembled message. Even a snapshot of an extremely large cluster is smaller.
const MESSAGE_BYTES_MAX: usize = 1 << 30;

/// Splits `message` into the messages to send, each a list of chunks. `joins_entries` tells whether the receiver can
/// reassemble an entry. `bytes_max` limits the data of a chunk.
pub fn split(message: Message, joins_entries: bool, bytes_max: usize) -> Vec<Vec<Message>> {
    match message.r#type() {
        MessageType::MsgSnap => vec![split_snapshot(message, bytes_max)],
        MessageType::MsgApp => split_append(message, joins_entries, bytes_max),
        _ => vec![vec![message]],
    }
}

fn split_snapshot(mut message: Message, bytes_max: usize) -> Vec<Message> {
    let data = message.snapshot.as_mut().and_then(|snapshot| snapshot.data.take());
    let data = data.unwrap_or_default();
    let head = message;
    let chunk = |part: &[u8]| {
        let metadata = head.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.clone());
        Message { snapshot: Some(Snapshot { data: Some(part.to_vec()), metadata }), ..head.clone() }
    };
    if data.is_empty() {
        return vec![chunk(&[])];
    }
    data.chunks(bytes_max).map(chunk).collect()
}

fn split_append(mut message: Message, joins_entries: bool, bytes_max: usize) -> Vec<Vec<Message>> {
    let entries = std::mem::take(&mut message.entries);
    let mut head = message;
    let mut messages = Vec::new();
    let mut batch = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        if !batch.is_empty() && bytes + size(&entry) > bytes_max {
            messages.push(append(&mut head, std::mem::take(&mut batch), joins_entries, bytes_max));
            bytes = 0;
        }
        bytes += size(&entry);
        batch.push(entry);
    }
    messages.push(append(&mut head, batch, joins_entries, bytes_max));
    messages
}

/// An append of these entries after the position in `head`. Moves `head` to the last of them.
fn append(
    head: &mut Message,
    entries: Vec<Entry>,
    joins_entries: bool,
    bytes_max: usize,
) -> Vec<Message> {
    let next = entries.last().map(|last| (last.index, last.term));
    let message = Message { entries, ..head.clone() };
    if let Some((index, term)) = next {
        (head.index, head.log_term) = (index, term);
    }
    match message.entries.as_slice() {
        [entry] if joins_entries && size(entry) > bytes_max => {
            split_entry(&message, entry, bytes_max)
        }
        _ => vec![message],
    }
}

fn split_entry(message: &Message, entry: &Entry, bytes_max: usize) -> Vec<Message> {
    let data = entry.data.as_deref().unwrap_or_default();
    // The header without the entries, which are large.
    let head = head_of(message);
    let chunk = |part: &[u8]| Message {
        entries: vec![Entry {
            data: Some(part.to_vec()),
            term: entry.term,
            index: entry.index,
            r#type: entry.r#type,
        }],
        ..head.clone()
    };
    data.chunks(bytes_max).map(chunk).collect()
}

fn head_of(message: &Message) -> Message {
    Message {
        r#type: message.r#type,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        commit: message.commit,
        ..Message::default()
    }
}

fn size(entry: &Entry) -> usize {
    entry.data.as_ref().map_or(0, Vec::len)
}

/// Reassembles chunks as they arrive.
#[derive(Debug, Default)]
pub struct Assembly {
    message: Option<Message>,
    bytes: usize,
}

impl Assembly {
    /// Adds the next chunk.
    ///
    /// # Errors
    /// If it does not match the previous ones, or the message is too large.
    pub fn add(&mut self, chunk: Message) -> Result<(), Status> {
        self.bytes += body(&chunk);
        if self.bytes > MESSAGE_BYTES_MAX {
            return Err(Status::invalid_argument("the Raft message is too large"));
        }
        let Some(message) = &mut self.message else {
            self.message = Some(chunk);
            return Ok(());
        };
        if message.index != chunk.index {
            return Err(Status::invalid_argument(format!(
                "Raft message chunk with index {} is different from the previously received raft message index {}",
                chunk.index(),
                message.index()
            )));
        }
        match (&mut message.snapshot, chunk.snapshot, message.entries.as_mut_slice()) {
            (Some(snapshot), Some(part), _) if message.r#type == chunk.r#type => {
                let data = snapshot.data.get_or_insert_default();
                data.extend_from_slice(part.data.as_deref().unwrap_or_default());
                Ok(())
            }
            (None, None, [entry]) if chunk.entries.len() == 1 => {
                let data = entry.data.get_or_insert_default();
                data.extend_from_slice(chunk.entries[0].data.as_deref().unwrap_or_default());
                Ok(())
            }
            _ => Err(Status::invalid_argument("Raft message chunk is not of type MsgSnap")),
        }
    }

    /// The whole message. None if there were no chunks.
    pub fn finish(self) -> Option<Message> {
        self.message
    }
}

fn body(message: &Message) -> usize {
    let snapshot = message.snapshot.as_ref().and_then(|snapshot| snapshot.data.as_ref());
    snapshot.map_or(0, Vec::len) + message.entries.iter().map(size).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use swarm_proto::raftpb::SnapshotMetadata;

    use super::*;

    fn entry(index: u64, bytes: usize) -> Entry {
        Entry { index: Some(index), term: Some(3), r#type: None, data: Some(vec![7; bytes]) }
    }

    fn assembled(chunks: Vec<Message>) -> Message {
        let mut assembly = Assembly::default();
        for chunk in chunks {
            assembly.add(chunk).expect("it fits");
        }
        assembly.finish().expect("something came")
    }

    #[test]
    fn splits_appends_between_entries_and_within_large_ones() {
        let head = Message {
            r#type: Some(MessageType::MsgApp as i32),
            index: Some(9),
            log_term: Some(2),
            ..Message::default()
        };
        for (sizes, joins_entries, expect) in [
            (vec![], true, vec![1]),
            (vec![10, 10], true, vec![1]),
            (vec![500 << 10, 500 << 10, 10], true, vec![1, 1]),
            (vec![10, 2 << 20, 10], true, vec![1, 3, 1]),
            (vec![10, 2 << 20, 10], false, vec![1, 1, 1]),
        ] {
            let entries: Vec<Entry> = (10..).zip(&sizes).map(|(i, size)| entry(i, *size)).collect();
            let message = Message { entries: entries.clone(), ..head.clone() };
            let messages = split(message, joins_entries, CHUNK_BYTES_MAX);
            let chunks: Vec<usize> = messages.iter().map(Vec::len).collect();
            assert_eq!(chunks, expect, "{sizes:?}");
            let largest = messages.iter().flatten().map(Message::encoded_len).max();
            assert!(largest.is_some_and(|bytes| bytes < 1 << 20 || !joins_entries));
            let mut got: Vec<Entry> = Vec::new();
            for message in messages.into_iter().map(assembled) {
                assert_eq!(message.index(), 9 + got.len() as u64);
                assert_eq!(message.log_term(), if got.is_empty() { 2 } else { 3 });
                got.extend(message.entries);
            }
            assert!(got == entries);
        }
    }

    #[test]
    fn splits_snapshots_and_refuses_unrelated_chunks() {
        let metadata = SnapshotMetadata { index: Some(5), ..SnapshotMetadata::default() };
        let snapshot = |bytes| Message {
            r#type: Some(MessageType::MsgSnap as i32),
            snapshot: Some(Snapshot {
                data: Some(vec![1; bytes]),
                metadata: Some(metadata.clone()),
            }),
            ..Message::default()
        };
        for (bytes, expect) in [(0, 1), (10, 1), (2 << 20, 3)] {
            let chunks = split(snapshot(bytes), false, CHUNK_BYTES_MAX).remove(0);
            assert_eq!(chunks.len(), expect);
            assert!(assembled(chunks) == snapshot(bytes));
        }
        let mut assembly = Assembly::default();
        assembly.add(snapshot(3)).expect("the first");
        assert!(assembly.add(Message { index: Some(8), ..snapshot(3) }).is_err());
        assert!(assembly.add(Message::default()).is_err());
    }
}
