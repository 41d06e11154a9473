//! etcd's write-ahead log.
//!
//! A file is a sequence of frames, and then zeros. A frame has eight bytes with the lengths of its record and of its
//! padding. A record's checksum covers the data of all records so far.

use prost::Message;
use swarm_ca::SecretKey;
use swarm_proto::raftpb::{Entry, HardState, Snapshot};
use swarm_proto::v1::RaftMember;
use swarm_raft::PortableLog;

use crate::{sealed, snapshot};

pub(crate) const EXTENSION: &str = "wal";
/// The name of a log's first file: its number, and the index at which it begins.
pub(crate) const FIRST_FILE: &str = "0000000000000000-0000000000000000.wal";

/// The kinds of records.
const MEMBER: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT_MARK: i64 = 5;

const ALIGNMENT: usize = 8;
/// In the last byte of a frame's header, beside the length of the padding.
const HAS_PADDING: u8 = 0x80;

#[derive(Message)]
struct Record {
    #[prost(int64, optional, tag = "1")]
    kind: Option<i64>,
    #[prost(uint32, optional, tag = "2")]
    checksum: Option<u32>,
    #[prost(bytes = "vec", optional, tag = "3")]
    data: Option<Vec<u8>>,
}

/// etcd opens a log only at a snapshot that the log mentions.
#[derive(Message)]
struct SnapshotMark {
    #[prost(uint64, optional, tag = "1")]
    index: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    term: Option<u64>,
}

/// Collects the files of a log, in the order of their names.
pub(crate) struct Reader<'a> {
    keys: &'a [SecretKey],
    raft_id: u64,
    log: PortableLog,
    /// The index of the snapshot. Earlier entries may need a key that is gone.
    start: u64,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(snapshot: Option<Snapshot>, keys: &'a [SecretKey]) -> Self {
        let (start, _) = snapshot::position(snapshot.as_ref());
        Self { keys, raft_id: 0, log: PortableLog { snapshot, ..PortableLog::default() }, start }
    }

    /// `None` if the file is damaged. That includes a torn last record, which only dockerd may discard.
    pub(crate) fn add_file(&mut self, mut bytes: &[u8]) -> Option<()> {
        let mut checksum = 0;
        while bytes.iter().any(|byte| *byte != 0) {
            let (header, rest) = bytes.split_first_chunk::<ALIGNMENT>()?;
            let length = usize::try_from(u64::from_le_bytes(*header) << 8 >> 8)
                .ok()
                .filter(|length| *length > 0)?;
            let padding = usize::from(header[ALIGNMENT - 1] & !HAS_PADDING);
            let record = Record::decode(rest.get(..length)?).ok()?;
            bytes = rest.get(length + padding..)?;
            checksum = match record.kind() {
                CHECKSUM => record.checksum(),
                _ => crc32c::crc32c_append(checksum, record.data()),
            };
            (checksum == record.checksum()).then(|| self.add_record(&record))??;
        }
        Some(())
    }

    fn add_record(&mut self, record: &Record) -> Option<()> {
        match record.kind() {
            MEMBER => self.raft_id = RaftMember::decode(record.data()).ok()?.raft_id,
            HARD_STATE => self.log.hard_state = HardState::decode(record.data()).ok()?,
            ENTRY => self.add_entry(Entry::decode(record.data()).ok()?)?,
            CHECKSUM | SNAPSHOT_MARK => {}
            _ => return None,
        }
        Some(())
    }

    /// An entry replaces those from its index on.
    fn add_entry(&mut self, entry: Entry) -> Option<()> {
        let entries = &mut self.log.entries;
        let Some(kept) = entry.index().checked_sub(self.start + 1) else {
            entries.clear();
            return Some(());
        };
        entries.truncate(usize::try_from(kept).ok().filter(|kept| *kept <= entries.len())?);
        entries.push(Entry { data: Some(sealed::open(entry.data(), self.keys)?), ..entry });
        Some(())
    }

    /// The member's Raft ID and its log; `None` if a part is missing.
    pub(crate) fn finish(self) -> Option<(u64, PortableLog)> {
        let last = self.log.entries.last().map_or(self.start, Entry::index);
        (self.raft_id != 0 && self.log.hard_state.commit() <= last)
            .then_some((self.raft_id, self.log))
    }
}

/// The only file of a new log.
pub(crate) fn encode(member: &RaftMember, log: &PortableLog, key: &SecretKey) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut checksum = 0;
    let mut add = |kind, data: Vec<u8>| {
        checksum = crc32c::crc32c_append(checksum, &data);
        let record =
            Record { kind: Some(kind), checksum: Some(checksum), data: Some(data) }.encode_to_vec();
        let padding = record.len().next_multiple_of(ALIGNMENT) - record.len();
        let mut header = (record.len() as u64).to_le_bytes();
        if padding > 0 {
            header[ALIGNMENT - 1] = HAS_PADDING | padding.to_le_bytes()[0];
        }
        bytes.extend(header.into_iter().chain(record).chain(std::iter::repeat_n(0, padding)));
    };
    add(CHECKSUM, Vec::new());
    add(MEMBER, member.encode_to_vec());
    let (index, term) = snapshot::position(log.snapshot.as_ref());
    add(SNAPSHOT_MARK, SnapshotMark { index: Some(index), term: Some(term) }.encode_to_vec());
    for entry in &log.entries {
        let data = Some(sealed::seal(entry.data(), Some(key)));
        add(ENTRY, Entry { data, ..*entry }.encode_to_vec());
    }
    add(HARD_STATE, log.hard_state.encode_to_vec());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index: Some(index), term: Some(term), data: Some(b"data".to_vec()), r#type: None }
    }

    fn file(entries: &[Entry], key: &SecretKey) -> Vec<u8> {
        let hard_state = HardState { term: Some(2), vote: Some(7), commit: Some(1) };
        let log = PortableLog { hard_state, snapshot: None, entries: entries.to_vec() };
        encode(&RaftMember { raft_id: 7, ..RaftMember::default() }, &log, key)
    }

    fn read(bytes: &[u8], key: &SecretKey) -> Option<Vec<Entry>> {
        let mut reader = Reader::new(None, std::slice::from_ref(key));
        reader.add_file(bytes)?;
        Some(reader.finish()?.1.entries)
    }

    #[test]
    fn later_entries_replace_earlier_ones_but_leave_no_gap() {
        let key = SecretKey::generate();
        let mut bytes = file(&[entry(1, 1), entry(2, 1), entry(3, 1), entry(2, 2)], &key);
        bytes.resize(bytes.len() + 4096, 0);
        assert_eq!(read(&bytes, &key), Some(vec![entry(1, 1), entry(2, 2)]));
        assert_eq!(read(&bytes, &SecretKey::generate()), None);
        assert_eq!(read(&file(&[entry(1, 1), entry(3, 1)], &key), &key), None);
        assert_eq!(read(&file(&[], &key), &key), None, "a committed entry is missing");
    }

    #[test]
    fn a_changed_byte_never_yields_other_entries() {
        let key = SecretKey::generate();
        let entries = vec![entry(1, 1), entry(2, 1)];
        let intact = file(&entries, &key);
        for position in 0..intact.len() {
            let mut bytes = intact.clone();
            bytes[position] ^= 0x10;
            assert!(read(&bytes, &key).is_none_or(|found| found == entries), "{position}");
        }
    }
}
