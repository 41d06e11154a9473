//! Small files that are replaced as a whole, even on a full disk.
//!
//! Next to each record lies its spare, a file with the previous version. If the disk has no space for a new file, the
//! new version overwrites the spare, and the two files swap names. The spare also replaces a record that was damaged by
//! hand or by a power cut. Records are padded with spaces, so that a slightly longer version fits too.

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};

use crate::rename;

/// The size of a record is a multiple of this, the block size of file systems.
const BLOCK_BYTES: usize = 4096;
/// How much longer the next version may be without needing another block.
const GROWTH_BYTES: usize = 1024;

/// Reads a record in a format up to `version`. A newer format gives [`ErrorClass::NotImplemented`]; any other error
/// means that the record is damaged.
pub fn read<T: DeserializeOwned>(path: &Path, version: u32) -> Result<T> {
    #[derive(Deserialize)]
    struct Format {
        version: u32,
    }
    let damaged = |e| Error::system(format!("{}: {e}", path.display())).with_source(e);
    let text = fs::read(path).map_err(io_error(path.display()))?;
    let format: Format = serde_json::from_slice(&text).map_err(damaged)?;
    if format.version > version {
        let message = format!("{}: written by a newer version", path.display());
        return Err(Error::new(ErrorClass::NotImplemented, message));
    }
    serde_json::from_slice(&text).map_err(damaged)
}

/// Replaces a record atomically: a reader sees either the old version or the new one. `durable` waits for the disk.
/// After an error the old version is still there. A new record needs space for its spare too.
pub fn replace(path: &Path, content: &[u8], durable: bool) -> io::Result<()> {
    if !path.exists() {
        reserve(path, content.len())?;
    }
    let padded = padded(content);
    match write_new(path, &padded, durable) {
        Err(error) if is_full(&error) => write_into_spare(path, padded).map_err(|_| error),
        Err(error) => Err(error),
        Ok(()) => {
            // If the disk has just filled up, the smaller spare with the previous version stays.
            let _ = reserve(path, content.len());
            Ok(())
        }
    }
}

/// Makes a record durable that was replaced without waiting for the disk.
pub fn flush(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()?;
    sync_directory(path)
}

/// Reserves space, so that a record of this many bytes can be written even if the disk fills up.
pub fn reserve(path: &Path, bytes: usize) -> io::Result<()> {
    let spare = spare(path);
    let mut file = private().append(true).create(true).open(&spare)?;
    let length = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    let missing = padded_length(bytes).saturating_sub(length);
    let written = file.write_all(&vec![b' '; missing]);
    if written.is_err() && length == 0 {
        let _ = fs::remove_file(&spare);
    }
    written
}

/// The path of a record's spare.
pub fn spare(path: &Path) -> PathBuf {
    path.with_extension("spare")
}

/// The path where the next version is written first. A file that was left there is garbage.
pub fn temporary(path: &Path) -> PathBuf {
    path.with_extension("tmp")
}

fn write_new(path: &Path, content: &[u8], durable: bool) -> io::Result<()> {
    let temporary = temporary(path);
    let written = write(&temporary, content, durable).and_then(|()| {
        if path.exists() {
            // A file system without hard links keeps no previous version.
            let _ = fs::remove_file(spare(path));
            let _ = fs::hard_link(path, spare(path));
        }
        fs::rename(&temporary, path)
    });
    if written.is_err() {
        let _ = fs::remove_file(&temporary);
        return written;
    }
    if durable { sync_directory(path) } else { Ok(()) }
}

fn write(path: &Path, content: &[u8], durable: bool) -> io::Result<()> {
    let mut file = private().write(true).create(true).truncate(true).open(path)?;
    file.write_all(content)?;
    if durable { file.sync_all() } else { Ok(()) }
}

fn write_into_spare(path: &Path, mut content: Vec<u8>) -> io::Result<()> {
    let spare = spare(path);
    let mut file = private().write(true).open(&spare)?;
    let status = file.metadata()?;
    if fs::metadata(path).is_ok_and(|record| record.ino() == status.ino()) {
        // The last replacement was interrupted, so the spare is still the record itself.
        return Err(io::ErrorKind::StorageFull.into());
    }
    let capacity = usize::try_from(status.len()).unwrap_or(0);
    if content.len() > capacity {
        // Extend the file first, so that the previous version stays intact if there is no space.
        file.seek(SeekFrom::End(0))?;
        file.write_all(&vec![b' '; content.len() - capacity])?;
        file.rewind()?;
    }
    content.resize(content.len().max(capacity), b' ');
    file.write_all(&content)?;
    // Data written in place reaches the disk in any order, so sync it before the swap makes it current.
    file.sync_all()?;
    rename::swap_or_replace(&spare, path)?;
    sync_directory(path)
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Options for files that only root can read, since records contain the containers' environment variables.
fn private() -> fs::OpenOptions {
    let mut options = File::options();
    options.mode(0o600);
    options
}

fn padded(content: &[u8]) -> Vec<u8> {
    let mut padded = content.to_vec();
    padded.resize(padded_length(content.len()), b' ');
    padded
}

fn padded_length(bytes: usize) -> usize {
    (bytes + GROWTH_BYTES).next_multiple_of(BLOCK_BYTES)
}

fn sync_directory(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(path: &Path) -> String {
        fs::read_to_string(path).expect("a record").trim_end().to_owned()
    }

    #[test]
    fn the_spare_keeps_the_previous_version() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("record.json");
        for (version, before) in [("one", ""), ("two", "one"), ("three", "two")] {
            replace(&path, version.as_bytes(), true).expect("written");
            assert_eq!((text(&path), text(&spare(&path))), (version.to_owned(), before.to_owned()));
        }
        assert!(!temporary(&path).exists());
        let sizes = [&path, &spare(&path)].map(|file| file.metadata().expect("a file").len());
        assert_eq!(sizes, [BLOCK_BYTES as u64; 2]);
    }

    #[test]
    fn on_a_full_disk_the_spare_takes_the_next_version() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("record.json");
        replace(&path, b"one", true).expect("written");
        for (version, before) in [("two", "one"), ("three", "two")] {
            write_into_spare(&path, padded(version.as_bytes())).expect("written");
            assert_eq!((text(&path), text(&spare(&path))), (version.to_owned(), before.to_owned()));
        }
    }

    #[test]
    fn a_spare_that_is_the_record_itself_is_not_overwritten() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("record.json");
        replace(&path, b"one", true).expect("written");
        fs::remove_file(spare(&path)).expect("removed");
        fs::hard_link(&path, spare(&path)).expect("linked");
        let refused = write_into_spare(&path, padded(b"two")).map_err(|error| error.kind());
        assert_eq!(refused, Err(io::ErrorKind::StorageFull));
        assert_eq!(text(&path), "one");
    }
}
