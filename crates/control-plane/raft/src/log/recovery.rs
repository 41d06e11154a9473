//! Reads a whole log: all segments and frames in order. An incomplete write at the end was never acknowledged.
//!
//! Such a torn write is wiped. Any other error is fatal, because acknowledged data would be missing.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};

use raft::eraftpb::Entry;

use super::batch::{self, Item};
use super::error::{LogError, corrupt, place, storage};
use super::frame::{self, Found};
use super::segment::{self, HEADER_BYTES, Header, Segment};
use super::segment_index::SegmentIndex;
use super::{Recovered, directory, snapshot_file};
use crate::sealer::Sealer;

/// Where the log continues.
#[derive(Debug, Default)]
pub(super) struct Tail {
    pub(super) segment_index: SegmentIndex,
    /// `None` for a log that was never written.
    pub(super) segment: Option<Segment>,
}

/// Reads the log in `dir`. Returns its contents and its end.
pub(super) fn recover(dir: &Path, sealer: &dyn Sealer) -> Result<(Recovered, Tail), LogError> {
    let numbers = segment::numbers(dir).map_err(storage("listing"))?;
    let mut reader =
        Reader { sealer, segment_index: SegmentIndex::default(), entries: VecDeque::new() };
    let mut last: Option<Read> = None;
    for (n, number) in numbers.iter().enumerate() {
        let path = segment::path(dir, *number);
        let bytes = fs::read(&path).map_err(storage("reading"))?;
        let header = Header::read(&path, &bytes, *number)?;
        if let Some(before) = &last {
            before.check_successor(&header)?;
            reader.segment_index.close(before.header.number);
        }
        let is_last = n + 1 == numbers.len();
        last = Some(reader.read(path, &bytes, header, is_last)?);
    }
    let Some(end) = last else {
        return Ok((Recovered::default(), Tail::default()));
    };
    let recovered = reader.finish(dir, &end)?;
    if end.torn > 0 {
        tracing::warn!(
            file = %end.path.display(), at = end.at, bytes = end.torn,
            "wiping an incomplete write at the end of the raft log, which was not acknowledged"
        );
    }
    let segment = Segment::reopen(&end.path, end.header, end.at, end.previous, end.torn)
        .map_err(storage("reopening"))?;
    let segment_index = reader.segment_index;
    directory::sweep(dir, |name| snapshot_file::is_other(name, segment_index.snapshot))
        .map_err(storage("cleaning up"))?;
    Ok((recovered, Tail { segment_index, segment: Some(segment) }))
}

/// Reads a log that consists of a single segment with these bytes. Its snapshot has no file.
#[cfg(any(test, fuzzing))]
pub(super) fn read_only_segment(header: Header, bytes: &[u8]) -> Result<Recovered, LogError> {
    let sealer = &crate::sealer::Plain;
    let mut reader =
        Reader { sealer, segment_index: SegmentIndex::default(), entries: VecDeque::new() };
    let end = reader.read(PathBuf::from("1.wal"), bytes, header, true)?;
    reader.finish(Path::new("/nonexistent"), &end)
}

/// A segment that was read, and its end.
struct Read {
    path: PathBuf,
    header: Header,
    /// The end of its frames.
    at: usize,
    /// The checksum of its last frame.
    previous: u32,
    /// The number of non-zero bytes after `at`.
    torn: usize,
}

impl Read {
    fn check_successor(&self, next: &Header) -> Result<(), LogError> {
        if next.number != self.header.number + 1 {
            let missing = self.header.number + 1;
            return Err(corrupt(&self.path, self.at, format!("segment {missing} is missing")));
        }
        if next.previous != self.previous {
            return Err(corrupt(&self.path, self.at, "the last record is missing"));
        }
        Ok(())
    }
}

/// Reads the log's records in order.
struct Reader<'a> {
    sealer: &'a dyn Sealer,
    segment_index: SegmentIndex,
    entries: VecDeque<Entry>,
}

impl Reader<'_> {
    fn read(
        &mut self,
        path: PathBuf,
        bytes: &[u8],
        header: Header,
        is_last: bool,
    ) -> Result<Read, LogError> {
        let mut at = HEADER_BYTES;
        let mut previous = header.checksum;
        loop {
            match frame::inspect(bytes, at, header.salt, previous) {
                Found::Frame(found) => {
                    self.batch(&path, at, &bytes[found.body])?;
                    (at, previous) = (found.end, found.checksum);
                }
                Found::End => return Ok(Read { path, header, at, previous, torn: 0 }),
                Found::Torn if is_last => {
                    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(at, |last| last + 1);
                    return Ok(Read { path, header, at, previous, torn: end - at });
                }
                Found::Torn => {
                    return Err(corrupt(
                        &path,
                        at,
                        "a record is incomplete, and later ones follow",
                    ));
                }
                Found::Damaged(why) => return Err(corrupt(&path, at, why)),
            }
        }
    }

    fn batch(&mut self, path: &Path, at: usize, sealed: &[u8]) -> Result<(), LogError> {
        let plain = self
            .sealer
            .open(sealed)
            .map_err(|source| LogError::Sealed { place: place(path, at), source })?;
        let items = batch::decode(&plain)
            .ok_or_else(|| corrupt(path, at, "the record has an unknown format"))?;
        items.into_iter().try_for_each(|item| self.item(path, at, item))
    }

    fn item(&mut self, path: &Path, at: usize, item: Item) -> Result<(), LogError> {
        match item {
            Item::HardState(state) => self.segment_index.hard_state = state,
            Item::Snapshot(snapshot) => self.segment_index.snapshot = snapshot,
            Item::Acknowledged(upto) => self.segment_index.acknowledged = upto,
            Item::Compact(compact) => {
                self.segment_index.compact(compact);
                self.entries.retain(|entry| !compact.all && entry.index > compact.to.index);
            }
            Item::Entry(entry) => {
                self.segment_index.entry(entry.index);
                while self.entries.back().is_some_and(|last| last.index >= entry.index) {
                    self.entries.pop_back();
                }
                // The first entry may have any index, because compaction has removed earlier segments.
                if let Some(last) = self.entries.back()
                    && last.index != entry.index - 1
                {
                    return Err(corrupt(path, at, format!("entry {} is missing", last.index + 1)));
                }
                self.entries.push_back(entry);
            }
        }
        Ok(())
    }

    /// Checks that the remaining log is complete.
    fn finish(&mut self, dir: &Path, end: &Read) -> Result<Recovered, LogError> {
        let wrong = |why| Err(corrupt(&end.path, end.at, why));
        let compacted = self.segment_index.compacted;
        let commit = self.segment_index.hard_state.commit;
        // Remove compacted entries from the beginning of the first segment.
        self.entries.retain(|entry| entry.index > compacted.index);
        if let Some(first) = self.entries.front()
            && first.index - 1 != compacted.index
        {
            return wrong(format!("entry {} is missing", compacted.index + 1));
        }
        let last = self.entries.back().map_or(compacted.index, |entry| entry.index);
        if commit > last {
            return wrong(format!("entry {commit} was committed, and the log ends at {last}"));
        }
        if self.segment_index.snapshot.at.index < compacted.index {
            return wrong(format!("no snapshot covers entry {}", compacted.index));
        }
        let snapshot = snapshot_file::read(dir, self.sealer, self.segment_index.snapshot)?;
        Ok(Recovered {
            hard_state: self.segment_index.hard_state.clone(),
            snapshot,
            compacted,
            entries: std::mem::take(&mut self.entries).into(),
            acknowledged: self.segment_index.acknowledged,
        })
    }
}
