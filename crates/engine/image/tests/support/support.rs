//! Helpers for the image tests: hand-made archives, and a list of the store's files.
#![allow(dead_code, reason = "every test binary uses its own part")]

pub(crate) mod archive;

use std::ffi::CStr;
use std::path::{Path, PathBuf};

use swarm_base::error::Result;
use swarm_image::{ImageStore, Progress};

/// The modification time of every entry of a test archive.
pub(crate) const MTIME: i64 = 1_000_000_000;

/// Loads an archive; returns what `docker load` would print.
pub(crate) fn load(store: &ImageStore, archive: &[u8]) -> Result<Vec<String>> {
    let (progress, mut lines) = Progress::channel();
    store.load_blocking(archive, &progress)?;
    drop(progress);
    Ok(std::iter::from_fn(|| lines.blocking_recv()).filter_map(|message| message.stream).collect())
}

/// Every path below a store's directory, except the index and its spare, which a failure may rewrite unchanged.
pub(crate) fn store_files(root: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut directories = vec![root.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(&directory).expect("read store") {
            let entry = entry.expect("entry");
            if entry.file_type().expect("type").is_dir() {
                directories.push(entry.path());
            }
            found.push(entry.path());
        }
    }
    found.retain(|path| !path.ends_with("index.json") && !path.ends_with("index.spare"));
    found.sort();
    found
}

/// An extended attribute of the file itself, as the kernel has it.
pub(crate) fn xattr(path: &Path, name: &CStr) -> Option<Vec<u8>> {
    let mut value = vec![0u8; 4096];
    let length = rustix::fs::lgetxattr(path, name, &mut value[..]).ok()?;
    value.truncate(length);
    Some(value)
}
