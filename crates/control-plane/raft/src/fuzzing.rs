//! Fuzz targets for the Raft files on a manager's disk.

use crate::log::Recovered;
use crate::log::fuzzing::{records, segment, snapshot};

/// Panics if an invariant does not hold for these bytes.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] =
    &[("raft_segment", raft_segment), ("raft_records", raft_records), ("raft_snapshot", snapshot)];

/// A segment file is either refused or contains a complete log.
fn raft_segment(data: &[u8]) {
    if let Ok(recovered) = segment(data) {
        check_complete(&recovered);
    }
}

/// The same for records with valid checksums. Each is preceded by its length in two bytes.
fn raft_records(data: &[u8]) {
    let mut all = Vec::new();
    let mut rest = data;
    while let Some((length, after)) = rest.split_first_chunk() {
        let length = usize::from(u16::from_le_bytes(*length)).min(after.len());
        let (record, after) = after.split_at(length);
        all.push(record);
        rest = after;
    }
    if let Ok(recovered) = records(all) {
        check_complete(&recovered);
    }
}

fn check_complete(recovered: &Recovered) {
    let mut last = recovered.compacted.index;
    for entry in &recovered.entries {
        assert_eq!(Some(entry.index), last.checked_add(1), "entries are consecutive");
        last = entry.index;
    }
    assert!(recovered.hard_state.commit <= last, "committed entries are present");
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
