//! Files of zeros that become segments when the disk is full.
//!
//! A file is renamed, not deleted: whatever has filled the disk would take the freed blocks first.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use nix::fcntl::posix_fallocate;
use parking_lot::Mutex;
use swarm_files::footprint::Footprint;
use swarm_files::space::Space;

use super::directory::{RESERVE, blank_path};

const FILES_MAX: u64 = 4;
/// On a small disk, the reserve takes about this fraction.
const DISK_DIVISOR: u64 = 8;
/// The end of the last segment is kept for removals, and for the statuses of the tasks that they stop.
const REMOVALS_BYTES: u64 = 2 << 20;
/// How often a write checks that the reserve is complete.
const REFILL_PAUSE: Duration = Duration::from_secs(5);

/// The reserve in a log's directory.
#[derive(Debug)]
pub struct Reserve {
    dir: PathBuf,
    segment_bytes: u64,
    /// The room in the current segment.
    left_bytes: AtomicU64,
    refilled_at: Mutex<Option<Instant>>,
}

impl Reserve {
    pub(super) fn new(dir: &Path, segment_bytes: u64) -> Self {
        let left_bytes = AtomicU64::new(segment_bytes);
        Self { dir: dir.to_owned(), segment_bytes, left_bytes, refilled_at: Mutex::default() }
    }

    /// Whether the log can take an entry of this size, and still has room for removals.
    pub fn has_room_for(&self, bytes: u64) -> bool {
        self.left_bytes.load(Ordering::Relaxed) >= bytes + REMOVALS_BYTES
            || self.next().is_some()
            || self.is_whole(&blank_path(&self.dir))
            || Space::at(&self.dir).is_ok_and(|space| space.for_root().fits(self.segments(1)))
    }

    /// A file of zeros that has the size of a segment. The caller renames it.
    pub(super) fn next(&self) -> Option<PathBuf> {
        self.paths(FILES_MAX).find(|path| self.is_whole(path))
    }

    /// Records how much room a write has left in its segment, and replaces the files that were used.
    pub(super) fn note_write(&self, left_bytes: u64) {
        self.left_bytes.store(left_bytes, Ordering::Relaxed);
        let mut refilled_at = self.refilled_at.lock();
        if refilled_at.is_none_or(|at| at.elapsed() >= REFILL_PAUSE) {
            *refilled_at = Some(Instant::now());
            if let Err(error) = self.refill() {
                tracing::debug!(%error, "cannot complete the reserve of the raft log");
            }
        }
    }

    fn refill(&self) -> io::Result<()> {
        let count = Space::at(&self.dir)?.total_bytes / DISK_DIVISOR / self.segment_bytes;
        for path in self.paths(count.clamp(1, FILES_MAX)).filter(|path| !self.is_whole(path)) {
            // The reserve must not take all the room that an operator has just made.
            if !Space::at(&self.dir)?.fits(self.segments(2)) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let file = OpenOptions::new()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&path)?;
            let length = self.segment_bytes.try_into().map_err(io::Error::other)?;
            posix_fallocate(&file, 0, length).inspect_err(|_| drop(fs::remove_file(&path)))?;
        }
        Ok(())
    }

    fn paths(&self, count: u64) -> impl Iterator<Item = PathBuf> {
        (1..=count).map(|number| self.dir.join(format!("{RESERVE}{number}")))
    }

    fn is_whole(&self, path: &Path) -> bool {
        path.metadata().is_ok_and(|file| file.len() == self.segment_bytes)
    }

    fn segments(&self, count: u64) -> Footprint {
        Footprint { bytes: count * self.segment_bytes, inodes: count }
    }
}
