//! Writes that survive a power cut whole or not at all: temporary file, fsync, rename, fsync of the directory.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use nix::unistd::syncfs;

use crate::rename;
use crate::tree_removal::remove_tree;

/// Writes `bytes` to `dest` atomically; `scratch` is a directory on the same file system.
pub fn write(scratch: &Path, dest: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = scratch_path(scratch);
    let outcome = write_synced(&temporary, bytes).and_then(|()| fs::rename(&temporary, dest));
    if outcome.is_err() {
        let _ = fs::remove_file(&temporary);
        return outcome;
    }
    sync_directory(dest.parent().unwrap_or(dest))
}

/// Waits until everything on the file system of `path` has reached the disk.
pub fn flush_file_system(path: &Path) -> io::Result<()> {
    Ok(syncfs(File::open(path)?)?)
}

/// Moves a finished directory to `dest`; see [`move_directory`].
pub fn publish_directory(from: &Path, dest: &Path) -> io::Result<bool> {
    flush_file_system(from)?;
    move_directory(from, dest)
}

/// Moves a directory whose content has reached the disk to `dest`. Returns whether `dest` was free: an existing
/// directory stays, as both have the same content.
pub fn move_directory(from: &Path, dest: &Path) -> io::Result<bool> {
    match rename::to_free_name(from, dest) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            remove_tree(from)?;
            return Ok(false);
        }
        Err(error) => return Err(error),
    }
    sync_directory(dest.parent().unwrap_or(dest))?;
    Ok(true)
}

/// Removes a directory atomically: a crash midway leaves only scratch files. After an error the directory is still
/// complete.
pub fn remove_directory(scratch: &Path, directory: &Path) -> io::Result<()> {
    move_to_scratch(scratch, directory).map(drop)
}

/// The quick half of [`remove_directory`]. Dropping the result deletes the files, which the caller can do without its locks.
pub fn move_to_scratch(scratch: &Path, directory: &Path) -> io::Result<Option<ScratchDirectory>> {
    let removed = scratch_path(scratch);
    match fs::rename(directory, &removed) {
        Ok(()) => Ok(Some(ScratchDirectory(removed))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns an unused path in the scratch directory.
pub fn scratch_path(scratch: &Path) -> PathBuf {
    scratch.join(hex::encode(rand::random::<[u8; 16]>()))
}

/// A directory in scratch that is removed on drop, unless it was moved away.
pub struct ScratchDirectory(PathBuf);

impl ScratchDirectory {
    /// Creates an empty directory in `scratch`.
    pub fn new(scratch: &Path) -> io::Result<Self> {
        let path = scratch_path(scratch);
        fs::create_dir(&path)?;
        Ok(Self(path))
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        if let Err(error) = remove_tree(&self.0)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %self.0.display(), %error, "can't remove scratch folder before the next start");
        }
    }
}

/// Whether this machine caused the error (disk full, no permission), not the data being stored.
pub fn is_host_error(error: &io::Error) -> bool {
    use io::ErrorKind::{
        FileTooLarge, PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull,
    };
    matches!(
        error.kind(),
        StorageFull | QuotaExceeded | ReadOnlyFilesystem | PermissionDenied | FileTooLarge
    )
}

/// Creates the scratch directory, or empties it of what a crash left. The directory itself is never removed, as a full
/// disk might not allow it to be created again.
pub fn fresh_scratch(scratch: &Path) -> io::Result<()> {
    fs::create_dir_all(scratch)?;
    for entry in fs::read_dir(scratch)?.flatten() {
        let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
        let path = entry.path();
        let removed = if is_directory { remove_tree(&path) } else { fs::remove_file(&path) };
        if let Err(error) = removed {
            tracing::warn!(path = %path.display(), %error, "can't remove scratch file before the next start");
        }
    }
    Ok(())
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
