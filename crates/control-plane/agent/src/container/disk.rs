//! How full the disk of the data root is.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// Each change takes a new session, so a disk stays nearly full until it is well below the first limit.
const FULL_FROM_PERCENT: u64 = 95;
const FULL_UNTIL_PERCENT: u64 = 90;

pub(super) struct Disk {
    path: PathBuf,
    was_nearly_full: AtomicBool,
}

impl Disk {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, was_nearly_full: AtomicBool::new(false) }
    }

    pub(super) fn is_nearly_full(&self) -> bool {
        let before = self.was_nearly_full.load(Ordering::Relaxed);
        let limit = if before { FULL_UNTIL_PERCENT } else { FULL_FROM_PERCENT };
        let now = used_percent(&self.path).map_or(before, |used| used >= limit);
        self.was_nearly_full.store(now, Ordering::Relaxed);
        now
    }
}

/// The share of a file system that is in use, as `df` computes it, but rounded down.
pub(super) fn used_percent(path: &Path) -> io::Result<u64> {
    let status = nix::sys::statvfs::statvfs(path)?;
    let used = status.blocks().saturating_sub(status.blocks_free());
    Ok((used * 100).checked_div(used + status.blocks_available()).unwrap_or(0))
}
