//! How full the disk of the data root is.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use swarm_files::space::Space;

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
        let now = Space::at(&self.path).map_or(before, |disk| disk.used_percent() >= limit);
        self.was_nearly_full.store(now, Ordering::Relaxed);
        now
    }
}
