//! A member's whole log in etcd's messages, for a manager that changes between our daemon and dockerd.

use std::path::Path;
use std::sync::Arc;

use raft::eraftpb;
use swarm_proto::raftpb::{Entry, HardState, Snapshot};

use super::{Compact, DiskLog, LogBatch, LogError, LogStore as _, position};
use crate::change::restore_voters;
use crate::sealer::Sealer;

/// A batch is one record on the disk, whose size is limited.
const ENTRIES_IN_BATCH: usize = 64;

/// All that a member must remember. With it, another program can be the same member.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PortableLog {
    /// The term, the vote, and the last entry that is known to be committed.
    pub hard_state: HardState,
    /// The newest snapshot, if the log has one.
    pub snapshot: Option<Snapshot>,
    /// The entries after the snapshot.
    pub entries: Vec<Entry>,
}

/// Why a log can't be carried over.
#[derive(Debug, thiserror::Error)]
pub enum PortableLogError {
    /// It can't be read or written.
    #[error(transparent)]
    Log(#[from] LogError),
    /// One library can't read a message of the other.
    #[error("the Raft log has an invalid record")]
    Invalid,
    /// The member has promised entries that it no longer has, and only we remember that.
    #[error("the Raft log is being filled again; let the manager catch up first")]
    Incomplete,
}

impl PortableLog {
    /// Reads the log in a directory that no member uses.
    pub fn read(directory: &Path, sealer: Arc<dyn Sealer>) -> Result<Self, PortableLogError> {
        let mut log = DiskLog::open(directory, sealer)?.recover()?;
        let start = position(&log.snapshot).index;
        if log.entries.last().map_or(start, |entry| entry.index) < log.acknowledged.index {
            return Err(PortableLogError::Incomplete);
        }
        restore_voters(log.snapshot.mut_metadata().mut_conf_state());
        log.hard_state.commit = log.hard_state.commit.max(start);
        let entries = log.entries.iter().filter(|entry| entry.index > start);
        Ok(Self {
            hard_state: exported(&log.hard_state)?,
            snapshot: (start > 0).then(|| exported(&log.snapshot)).transpose()?,
            entries: entries.map(exported).collect::<Result<_, _>>()?,
        })
    }

    /// Writes the log to a directory that has none.
    pub fn write(&self, directory: &Path, sealer: Arc<dyn Sealer>) -> Result<(), PortableLogError> {
        let snapshot: Option<eraftpb::Snapshot> =
            self.snapshot.as_ref().map(imported).transpose()?;
        let start = snapshot.as_ref().map(position);
        let mut hard_state: eraftpb::HardState = imported(&self.hard_state)?;
        hard_state.commit = hard_state.commit.max(start.map_or(0, |at| at.index));
        let entries: Vec<_> = self.entries.iter().map(imported).collect::<Result<_, _>>()?;
        let mut log = DiskLog::open(directory, sealer)?;
        log.recover()?;
        if let Some(to) = start {
            let compact = Some(Compact { to, all: true });
            log.write(LogBatch { snapshot: snapshot.as_ref(), compact, ..LogBatch::default() })?;
        }
        for entries in entries.chunks(ENTRIES_IN_BATCH) {
            log.write(LogBatch { entries, ..LogBatch::default() })?;
        }
        Ok(log.write(LogBatch { hard_state: Some(&hard_state), ..LogBatch::default() })?)
    }
}

/// Both libraries have the same encoding.
fn exported<T: prost::Message + Default>(
    message: &impl protobuf::Message,
) -> Result<T, PortableLogError> {
    let bytes = message.write_to_bytes().map_err(|_| PortableLogError::Invalid)?;
    T::decode(bytes.as_slice()).map_err(|_| PortableLogError::Invalid)
}

fn imported<T: protobuf::Message>(message: &impl prost::Message) -> Result<T, PortableLogError> {
    T::parse_from_bytes(&message.encode_to_vec()).map_err(|_| PortableLogError::Invalid)
}
