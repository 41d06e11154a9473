//! Files of zeros that become segments and snapshots while the disk is full.
//!
//! Whatever has filled the disk would take freed blocks first. So files are only renamed and overwritten: the log takes
//! a snapshot in each segment, and the files that this makes obsolete return to the reserve. That goes on for as long
//! as the state fits into one file.

use std::fs::{self, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use nix::fcntl::posix_fallocate;
use parking_lot::Mutex;
use swarm_files::footprint::Footprint;
use swarm_files::space::Space;

use super::directory::{RESERVE, UNFINISHED, blank_path, sync_directory};
use super::segment::Segment;

/// Enough for the next segment and for two snapshots, with one to spare.
const FILES: usize = 4;
/// The limit with the files that have returned.
const FILES_MAX: usize = 8;
/// A file has the size of a segment, or this fraction of a small disk, but always room for the largest config.
const DISK_DIVISOR: u64 = 32;
const FILE_BYTES_MIN: u64 = 2 << 20;
/// So much is kept for removals, and for the statuses of the tasks that they stop.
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
    /// The last segment that has got half full.
    half_full_segment: AtomicU64,
    wants_snapshot: AtomicBool,
    refilled_at: Mutex<Option<Instant>>,
    /// Held while a file enters or leaves the reserve.
    changing: Mutex<()>,
}

impl Reserve {
    pub(super) fn new(dir: &Path, segment_bytes: u64) -> Self {
        Self {
            dir: dir.to_owned(),
            segment_bytes,
            left_bytes: AtomicU64::new(segment_bytes),
            half_full_segment: AtomicU64::new(0),
            wants_snapshot: AtomicBool::new(false),
            refilled_at: Mutex::default(),
            changing: Mutex::default(),
        }
    }

    /// Whether the log can take an entry of this size, and still has room for removals.
    pub fn has_room_for(&self, bytes: u64) -> bool {
        let wanted = bytes + REMOVALS_BYTES;
        self.left_bytes.load(Ordering::Relaxed) >= wanted
            || self.files(bytes).map(|(length, _)| length).sum::<u64>() >= wanted
            || blank_path(&self.dir).metadata().is_ok_and(|blank| blank.len() >= self.segment_bytes)
            || self.disk_fits(1)
    }

    /// Whether the log needs a snapshot to get its older files back. This is true once for each such need.
    pub(crate) fn take_snapshot_request(&self) -> bool {
        self.wants_snapshot.swap(false, Ordering::Relaxed)
    }

    /// Renames the smallest file that has this many zeros. Returns whether there was one.
    pub(super) fn take(&self, bytes: u64, to: &Path) -> bool {
        let _changing = self.changing.lock();
        // The file must not come back under its old name with anything but zeros.
        let rename = |path| fs::rename(path, to).and_then(|()| sync_directory(&self.dir));
        self.files(bytes).min().is_some_and(|(_, path)| rename(path).is_ok())
    }

    /// Removes an obsolete file of the log. While the disk is full, its blocks go to the reserve.
    pub(super) fn recycle(&self, path: &Path) -> io::Result<()> {
        let status = path.metadata()?;
        // A segment needs a round size. Another link belongs to a copy that was set aside.
        if self.disk_fits(2) || !status.len().is_multiple_of(FILE_BYTES_MIN) || status.nlink() > 1 {
            return fs::remove_file(path);
        }
        let unfinished = self.dir.join(format!("recycled{UNFINISHED}"));
        fs::rename(path, &unfinished)?;
        sync_directory(&self.dir)?;
        let wiped = OpenOptions::new().write(true).open(&unfinished).and_then(|mut file| {
            io::copy(&mut io::repeat(0).take(status.len()), &mut file)?;
            file.sync_all()
        });
        let _changing = self.changing.lock();
        match self.paths().find(|path| !path.exists()) {
            Some(vacant) if wiped.is_ok() => fs::rename(&unfinished, vacant),
            _ => fs::remove_file(&unfinished),
        }
    }

    /// Records a write to the current segment, and replaces the files that were used.
    pub(super) fn note_write(&self, segment: &Segment) {
        self.left_bytes.store(segment.left_bytes(), Ordering::Relaxed);
        if segment.is_half_full()
            && self.half_full_segment.swap(segment.number(), Ordering::Relaxed) != segment.number()
            && !self.disk_fits(2)
        {
            self.wants_snapshot.store(true, Ordering::Relaxed);
        }
        let mut refilled_at = self.refilled_at.lock();
        if refilled_at.is_none_or(|at| at.elapsed() >= REFILL_PAUSE) {
            *refilled_at = Some(Instant::now());
            if let Err(error) = self.refill() {
                tracing::debug!(%error, "cannot complete the reserve of the raft log");
            }
        }
    }

    fn refill(&self) -> io::Result<()> {
        let _changing = self.changing.lock();
        let share = Space::at(&self.dir)?.total_bytes / DISK_DIVISOR;
        let bytes =
            share.min(self.segment_bytes).next_multiple_of(FILE_BYTES_MIN).max(FILE_BYTES_MIN);
        // The reserve must not take all the room that an operator has just made.
        for (index, path) in self.paths().enumerate().take_while(|_| self.disk_fits(2)) {
            let length = path.metadata().map(|file| file.len()).ok();
            if index < FILES && length != Some(bytes) {
                let file = OpenOptions::new()
                    .write(true)
                    .create(true)
                    .truncate(true)
                    .mode(0o600)
                    .open(&path)?;
                let bytes = bytes.try_into().map_err(io::Error::other)?;
                posix_fallocate(&file, 0, bytes).inspect_err(|_| drop(fs::remove_file(&path)))?;
            } else if index >= FILES && length.is_some() {
                fs::remove_file(&path)?;
            }
        }
        Ok(())
    }

    fn paths(&self) -> impl Iterator<Item = PathBuf> {
        (1..=FILES_MAX).map(|number| self.dir.join(format!("{RESERVE}{number}")))
    }

    /// The files that have at least this many bytes, each after its length.
    fn files(&self, bytes: u64) -> impl Iterator<Item = (u64, PathBuf)> {
        let files = self.paths().filter_map(|path| Some((path.metadata().ok()?.len(), path)));
        files.filter(move |(length, _)| *length >= bytes)
    }

    fn disk_fits(&self, segments: u64) -> bool {
        let wanted = Footprint { bytes: segments * self.segment_bytes, inodes: segments };
        Space::at(&self.dir).is_ok_and(|space| space.for_root().fits(wanted))
    }
}
