//! The log's directory: its lock, its files, and their removal.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use super::error::{FORMAT, LogError};

/// Locked while the log is open.
const LOCK: &str = "lock";
/// The suffix of unfinished files.
pub(super) const UNFINISHED: &str = ".tmp";
/// The prefix of the files of the reserve.
pub(super) const RESERVE: &str = "reserve-";
/// The only file of a log of format 1.
const FORMAT_1: &str = "raft.redb";

/// Locks the directory until it is dropped.
#[derive(Debug)]
pub(super) struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Unlock explicitly: a child process that is being started may have inherited the file, and would keep the
        // lock. Closing follows anyway.
        let _ = self.0.unlock();
    }
}

/// Creates the directory if it is missing, and locks it for this log until the returned value is dropped.
pub(super) fn lock(dir: &Path) -> Result<Lock, LogError> {
    let failed = |source| LogError::Open { path: dir.to_owned(), source };
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(failed)?;
    if dir.join(FORMAT_1).exists() {
        return Err(LogError::Format { found: 1, known: FORMAT });
    }
    let lock = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(dir.join(LOCK))
        .map_err(failed)?;
    lock.try_lock().map_err(|error| failed(error.into()))?;
    let lock = Lock(lock);
    sweep(dir, |name| name.ends_with(UNFINISHED)).map_err(failed)?;
    Ok(lock)
}

/// Copies `dir` to a new directory next to it and returns the copy's path, or that of an earlier copy with the same
/// files. The copy consists of hard links, so later writes must go to new files.
pub(super) fn back_up(dir: &Path) -> io::Result<PathBuf> {
    let mut names = names(dir)?;
    names.retain(|name| name != LOCK && !name.starts_with(RESERVE) && !name.ends_with(UNFINISHED));
    let mut number = 1;
    let backup = loop {
        let path = dir.with_extension(format!("aside-{number}"));
        match DirBuilder::new().mode(0o700).create(&path) {
            Ok(()) => break path,
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            // Nothing was written since the last copy.
            Err(_) if has_same_files(dir, &path, &names) => return Ok(path),
            Err(_) => number += 1,
        }
    };
    for name in &names {
        let from = dir.join(name);
        let to = backup.join(name);
        // Some file systems do not support hard links.
        fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop))?;
    }
    sync_directory(&backup)?;
    dir.parent().map_or(Ok(()), sync_directory)?;
    Ok(backup)
}

/// Whether these names refer to the same files in both directories, not just to files with equal content.
fn has_same_files(one: &Path, other: &Path, names: &[String]) -> bool {
    let file = |dir: &Path, name: &String| {
        fs::metadata(dir.join(name)).map(|file| (file.dev(), file.ino())).ok()
    };
    names.iter().all(|name| file(one, name).is_some_and(|it| file(other, name) == Some(it)))
}

/// The file in which the next segment is prepared.
pub(super) fn blank_path(dir: &Path) -> PathBuf {
    dir.join(format!("next{UNFINISHED}"))
}

/// Removes the selected files. If a power cut brings any back, the next start removes them.
pub(super) fn sweep(dir: &Path, is_selected: impl Fn(&str) -> bool) -> io::Result<()> {
    names(dir)?
        .iter()
        .filter(|name| is_selected(name))
        .try_for_each(|name| fs::remove_file(dir.join(name)))
}

/// The names of the log's files.
pub(super) fn names(dir: &Path) -> io::Result<Vec<String>> {
    // The log's own names are all valid UTF-8.
    fs::read_dir(dir)?
        .filter_map(|entry| entry.map(|entry| entry.file_name().into_string().ok()).transpose())
        .collect()
}

/// Makes the names in a directory durable.
pub(super) fn sync_directory(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
