//! `docker diff`: what a container has changed in its file system, compared with its image.
//!
//! Mirrors moby's `archive.OverlayChanges`: the upper layer of the overlay has a whiteout for each removed file, and every
//! directory above a change.

use std::collections::HashSet;
use std::fs::{self, Metadata};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use bollard_stubs::models::{ChangeType, FilesystemChange};
use swarm_base::error::{Result, io as io_error};

use crate::engine::Engine;

const MODIFIED: ChangeType = ChangeType::_0;
const ADDED: ChangeType = ChangeType::_1;
const DELETED: ChangeType = ChangeType::_2;

impl Engine {
    /// The changed paths, sorted.
    pub fn changes(&self, reference: &str) -> Result<Vec<FilesystemChange>> {
        let container = self.container(reference)?;
        let image = container.read(|record| record.image_id.clone());
        let layers = self.inner.mounts.lower_dirs(&image)?;
        let upper = container.overlay.upper();
        let mut found = Found { layers, changes: Vec::new(), directories: HashSet::new() };
        found.walk(&upper).map_err(io_error(upper.display()))?;
        found.changes.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(found.changes)
    }
}

struct Found {
    /// The image's layers, the top one first.
    layers: Vec<PathBuf>,
    changes: Vec<FilesystemChange>,
    /// The directories among the changes.
    directories: HashSet<PathBuf>,
}

impl Found {
    fn walk(&mut self, upper: &Path) -> std::io::Result<()> {
        let mut left = vec![(upper.to_owned(), PathBuf::from("/"))];
        while let Some((directory, path)) = left.pop() {
            left.extend(self.compare(&directory, &path)?);
        }
        Ok(())
    }

    /// Compares the files in a directory, whose path in the container is `path`. Returns both paths of each
    /// subdirectory.
    fn compare(
        &mut self,
        directory: &Path,
        path: &Path,
    ) -> std::io::Result<Vec<(PathBuf, PathBuf)>> {
        let mut subdirectories = Vec::new();
        for entry in unless_gone(fs::read_dir(directory))?.into_iter().flatten() {
            let entry = entry?;
            let Some(status) = unless_gone(entry.metadata())? else { continue };
            let path = path.join(entry.file_name());
            let kind = self.kind(&path, &status);
            if let Some(kind) = kind {
                for parent in path.ancestors().skip(1) {
                    if parent == Path::new("/") || !self.directories.insert(parent.to_owned()) {
                        break;
                    }
                    self.add(parent, MODIFIED);
                }
                if status.is_dir() {
                    self.directories.insert(path.clone());
                }
                self.add(&path, kind);
            }
            if status.is_dir() {
                subdirectories.push((entry.path(), path));
            }
        }
        Ok(subdirectories)
    }

    fn add(&mut self, path: &Path, kind: ChangeType) {
        self.changes.push(FilesystemChange { path: path.to_string_lossy().into_owned(), kind });
    }

    /// How a file differs from the image; `None` for a directory that is only there because of what is in it.
    fn kind(&self, path: &Path, status: &Metadata) -> Option<ChangeType> {
        if status.file_type().is_char_device() && status.rdev() == 0 {
            return Some(DELETED);
        }
        let relative = path.trim_prefix("/");
        for layer in &self.layers {
            let Ok(before) = layer.join(relative).symlink_metadata() else { continue };
            if before.file_type().is_char_device() && before.rdev() == 0 {
                return Some(ADDED);
            }
            let is_same = before.is_dir()
                && status.is_dir()
                && (before.mode(), before.mtime()) == (status.mode(), status.mtime());
            return (!is_same).then_some(MODIFIED);
        }
        Some(ADDED)
    }
}

/// A running container may remove or replace a file between two looks at it.
fn unless_gone<T>(result: std::io::Result<T>) -> std::io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENOTDIR)) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}
