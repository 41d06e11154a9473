//! Background work for the log's writer: fills the next segment with zeros, and removes files that are no longer
//! needed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::directory::{blank_path, sync_directory};
use super::{Reserve, segment};

/// The work in progress. Dropping it waits for the end, so that nothing changes in the directory of a closed log.
#[derive(Debug)]
pub(super) struct Background {
    dir: PathBuf,
    blank: Option<(u64, JoinHandle<io::Result<()>>)>,
    removal: Option<JoinHandle<io::Result<()>>>,
}

impl Background {
    pub(super) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), blank: None, removal: None }
    }

    /// Starts to fill the next segment with `size` zeros, unless that was done.
    pub(super) fn prepare(&mut self, size: u64) {
        if self.blank.is_none() {
            let path = blank_path(&self.dir);
            // If no thread can be started, the segment is filled when it is needed.
            let thread = thread::Builder::new().name("raft-log".to_owned());
            let filling = thread.spawn(move || segment::fill(&path, size)).ok();
            self.blank = filling.map(|filling| (size, filling));
        }
    }

    /// The path of a file of at least `size` zeros, prepared earlier or created now.
    pub(super) fn blank(&mut self, size: u64) -> io::Result<PathBuf> {
        let path = blank_path(&self.dir);
        // Retry a failed preparation: the disk may have free space now.
        let prepared = self
            .blank
            .take()
            .is_some_and(|(has, filling)| matches!(filling.join(), Ok(Ok(()))) && has >= size);
        if !prepared {
            segment::fill(&path, size)?;
        }
        Ok(path)
    }

    /// Removes files in order: each removal is durable before the next one starts.
    pub(super) fn remove(&mut self, paths: Vec<PathBuf>, reserve: Option<Arc<Reserve>>) {
        // A failure was logged, and is no worse than a removal that never started.
        let _ = self.settle();
        let dir = self.dir.clone();
        let remove = move || {
            paths.iter().try_for_each(|path| {
                let removed = reserve.as_ref().map_or_else(|| fs::remove_file(path), |reserve| reserve.recycle(path));
                removed.and_then(|()| sync_directory(&dir)).inspect_err(|error| {
                    tracing::warn!(file = %path.display(), %error, "cannot remove an old file of the raft log");
                })
            })
        };
        // If no thread can be started, the files remain until the next start, which is harmless.
        self.removal = thread::Builder::new().name("raft-log".to_owned()).spawn(remove).ok();
    }

    /// Waits until all removals are complete and durable.
    pub(super) fn settle(&mut self) -> io::Result<()> {
        let Some(removal) = self.removal.take() else { return Ok(()) };
        let panicked = |_| Err(io::Error::other("removing old files of the raft log panicked"));
        removal.join().unwrap_or_else(panicked)
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // The next start removes what is left.
        let _ = self.settle();
        if let Some((_, filling)) = self.blank.take() {
            // The next start removes the file, complete or not.
            let _ = filling.join();
        }
    }
}
