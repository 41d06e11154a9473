//! The log on disk: a write-ahead log in segments, with separate snapshot files.
//!
//! A batch is one frame. One system call writes it to the end of the latest segment, and another one flushes it. The
//! entries, hard state, compaction and snapshot reference in a batch take effect atomically. Once compaction has made
//! the oldest segments obsolete, they are removed. docs/decisions/0001-log-storage.md explains why we have our own log.
//! [`super::frame`] and [`super::batch`] define the format, and [`super::recovery`] detects damage.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft::eraftpb::Snapshot;

use super::background::Background;
use super::batch::{Encoder, SnapshotRef};
use super::directory::Lock;
use super::error::{LogError, storage};
use super::frame::frame_bytes;
use super::recovery::{self, Tail};
use super::segment::{self, HEADER_BYTES, Segment};
use super::{
    Compact, LogBatch, LogStore, Position, Recovered, Reserve, SnapshotWriter, directory, position,
    snapshot_file,
};
use crate::sealer::Sealer;

/// The size of a segment: half of what a member writes between two snapshots.
const SEGMENT_BYTES: u64 = 8 << 20;

/// A log in its own directory.
pub struct DiskLog {
    dir: PathBuf,
    sealer: Arc<dyn Sealer>,
    segment_bytes: u64,
    /// `None` until the log was read, and after a failed write, when the state of the disk is unknown.
    tail: Option<Tail>,
    failed: bool,
    /// A snapshot that was written but is not referenced by a record yet.
    unreferenced: Arc<Mutex<Option<SnapshotRef>>>,
    background: Background,
    reserve: Option<Arc<Reserve>>,
    /// Held as long as the log is open. Must be dropped last.
    _lock: Lock,
}

impl DiskLog {
    /// Opens the log in `dir`, or creates an empty one.
    ///
    /// # Errors
    /// [`LogError`] if the directory cannot be used or the log has an unknown format.
    pub fn open(dir: &Path, sealer: Arc<dyn Sealer>) -> Result<Self, LogError> {
        Self::with_segments(dir, sealer, SEGMENT_BYTES)
    }

    /// As [`DiskLog::open`], with segments of this size in bytes.
    ///
    /// # Errors
    /// As [`DiskLog::open`].
    pub fn with_segments(
        dir: &Path,
        sealer: Arc<dyn Sealer>,
        segment_bytes: u64,
    ) -> Result<Self, LogError> {
        let lock = directory::lock(dir)?;
        Ok(Self {
            dir: dir.to_owned(),
            sealer,
            segment_bytes,
            tail: None,
            failed: false,
            unreferenced: Arc::default(),
            background: Background::new(dir),
            reserve: None,
            _lock: lock,
        })
    }

    /// Keeps a reserve for a full disk, from the first write on.
    #[must_use]
    pub fn with_reserve(self) -> Self {
        Self { reserve: Some(Arc::new(Reserve::new(&self.dir, self.segment_bytes))), ..self }
    }

    /// A file of at least this many zeros: a new one, or else one of the reserve.
    fn blank(&mut self, bytes: u64) -> io::Result<PathBuf> {
        self.background.blank(bytes.max(self.segment_bytes)).or_else(|error| {
            // Obsolete files may be on their way into the reserve.
            let _ = self.background.settle();
            let path = directory::blank_path(&self.dir);
            if !self.reserve.as_ref().is_some_and(|reserve| reserve.take(bytes, &path)) {
                return Err(error);
            }
            tracing::warn!(%error, "the raft log continues in its reserve");
            Ok(path)
        })
    }

    /// The reference to the batch's snapshot. Writes the file, unless that was done in advance.
    fn snapshot(&self, snapshot: &Snapshot) -> Result<SnapshotRef, LogError> {
        let written = lock(&self.unreferenced).take_if(|written| written.at == position(snapshot));
        written.map_or_else(
            || {
                snapshot_file::write(
                    &self.dir,
                    self.sealer.as_ref(),
                    self.reserve.as_deref(),
                    snapshot,
                )
            },
            Ok,
        )
    }

    fn append(&mut self, tail: &mut Tail, mut batch: LogBatch<'_>) -> Result<(), LogError> {
        let mut snapshot = batch.snapshot.map(|snapshot| self.snapshot(snapshot)).transpose()?;
        if batch.reset.is_some() {
            // The default refers to no snapshot.
            snapshot = Some(SnapshotRef::default());
            batch.compact = Some(Compact { to: Position::default(), all: true });
            batch.is_whole = true;
            batch.acknowledged = batch.reset;
        }
        let mut body = self.body(tail, batch, snapshot);
        if body.is_empty() {
            return Ok(());
        }
        let fits = tail.segment.as_ref().is_some_and(|segment| segment.fits(body.len()));
        if !fits || batch.is_whole {
            self.roll(tail, body.len())?;
            body = self.body(tail, batch, snapshot);
        }
        let segment = tail.segment.as_mut().expect("created above if there was none");
        segment.append(&body).map_err(storage("writing"))?;
        self.reserve.iter().for_each(|reserve| reserve.note_write(segment));
        let is_half_full = segment.is_half_full();
        self.note(tail, batch, snapshot);
        if batch.is_whole {
            self.background.settle().map_err(storage("removing old parts of"))?;
        }
        if is_half_full {
            self.background.prepare(self.segment_bytes);
        }
        Ok(())
    }

    /// The encrypted items of a batch. In a new segment, they follow a checkpoint of the log's metadata.
    fn body(&self, tail: &Tail, batch: LogBatch<'_>, snapshot: Option<SnapshotRef>) -> Vec<u8> {
        let mut encoder = Encoder::default();
        if tail.segment.as_ref().is_some_and(Segment::is_fresh) {
            tail.segment_index.checkpoint(&mut encoder);
        }
        if let Some(state) = batch.hard_state {
            encoder.hard_state(state);
        }
        if let Some(acknowledged) = batch.acknowledged {
            encoder.acknowledged(acknowledged);
        }
        if let Some(snapshot) = snapshot {
            encoder.snapshot(snapshot);
        }
        if let Some(compact) = batch.compact {
            encoder.compact(compact);
        }
        batch.entries.iter().for_each(|entry| encoder.entry(entry));
        let plain = encoder.finish();
        if plain.is_empty() { plain } else { self.sealer.seal(plain) }
    }

    /// Continues in a new segment with enough space for a checkpoint and a body of this length.
    fn roll(&mut self, tail: &mut Tail, body: usize) -> Result<(), LogError> {
        let needed = (HEADER_BYTES + frame_bytes(body + CHECKPOINT_BYTES)) as u64;
        let (number, previous) = tail
            .segment
            .as_ref()
            .map_or((1, 0), |segment| (segment.number() + 1, segment.previous()));
        let blank = self.blank(needed).map_err(storage("allocating space for"))?;
        let next = Segment::create(&self.dir, &blank, number, previous)
            .map_err(storage("creating a new segment of"))?;
        if tail.segment.replace(next).is_some() {
            tail.segment_index.close(number - 1);
        }
        Ok(())
    }

    /// Updates the metadata after a write, and removes files that are no longer needed.
    fn note(&mut self, tail: &mut Tail, batch: LogBatch<'_>, snapshot: Option<SnapshotRef>) {
        let segment_index = &mut tail.segment_index;
        let mut freed = Vec::new();
        if let Some(state) = batch.hard_state {
            segment_index.hard_state = state.clone();
        }
        if let Some(acknowledged) = batch.acknowledged {
            segment_index.acknowledged = acknowledged;
        }
        if let Some(snapshot) = snapshot {
            let before = std::mem::replace(&mut segment_index.snapshot, snapshot);
            if before != snapshot && before != SnapshotRef::default() {
                freed.push(snapshot_file::path(&self.dir, before));
            }
        }
        if let Some(compact) = batch.compact {
            segment_index.compact(compact);
            if batch.is_whole {
                segment_index.supersede();
            }
            let segments = segment_index.freed().into_iter();
            freed.extend(segments.map(|number| segment::path(&self.dir, number)));
        }
        batch.entries.iter().for_each(|entry| segment_index.entry(entry.index));
        if !freed.is_empty() {
            self.background.remove(freed, self.reserve.clone());
        }
    }
}

/// An upper limit for the size of a checkpoint, encrypted or not.
const CHECKPOINT_BYTES: usize = 256;

impl LogStore for DiskLog {
    fn recover(&mut self) -> Result<Recovered, LogError> {
        let (recovered, tail) = recovery::recover(&self.dir, self.sealer.as_ref())?;
        self.tail = Some(tail);
        Ok(recovered)
    }

    fn write(&mut self, batch: LogBatch<'_>) -> Result<(), LogError> {
        if self.failed {
            let source =
                io::Error::other("an earlier write failed, and the state of the disk is unknown");
            return Err(LogError::Storage { action: "writing", source });
        }
        let mut tail = match self.tail.take() {
            Some(tail) => tail,
            None => recovery::recover(&self.dir, self.sealer.as_ref())?.1,
        };
        self.append(&mut tail, batch).inspect_err(|_| self.failed = true)?;
        self.tail = Some(tail);
        Ok(())
    }

    fn back_up(&mut self) -> Result<Option<PathBuf>, LogError> {
        // No file may be removed while the directory is copied.
        self.background.settle().map_err(storage("removing old parts of"))?;
        directory::back_up(&self.dir).map(Some).map_err(storage("copying"))
    }

    fn reserve(&self) -> Option<Arc<Reserve>> {
        self.reserve.clone()
    }

    fn snapshot_writer(&self) -> SnapshotWriter {
        let dir = self.dir.clone();
        let sealer = self.sealer.clone();
        let reserve = self.reserve.clone();
        let unreferenced = self.unreferenced.clone();
        Arc::new(move |snapshot| {
            let written =
                snapshot_file::write(&dir, sealer.as_ref(), reserve.as_deref(), snapshot)?;
            *lock(&unreferenced) = Some(written);
            Ok(())
        })
    }
}

fn lock(reference: &Mutex<Option<SnapshotRef>>) -> MutexGuard<'_, Option<SnapshotRef>> {
    reference.lock()
}
