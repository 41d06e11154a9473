//! Reads the cache from disk, and removes the entries that a crash has left incomplete.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Deserialize;
use swarm_base::error::{Result, io as io_error};
use swarm_engine::Engine;
use swarm_files::tree_removal::remove_tree;
use swarm_image::Digest;

use super::prune::Prune;
use super::record::{FILE, Kind, Record, VERSION};
use super::{Cache, FILES, Inner, State};

#[derive(Deserialize)]
struct Versioned {
    version: u32,
}

impl Cache {
    /// This blocks.
    pub(crate) fn open(engine: Engine, rules: Vec<Prune>) -> Result<Self> {
        let failed = |error| io_error("reading the build cache")(error);
        let directory = engine.config().builder_directory().join("cache");
        DirBuilder::new().recursive(true).mode(0o700).create(&directory).map_err(failed)?;
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").map_err(failed)?;
        let boot = boot.trim().to_owned();
        let pinned = engine.images().pinned_layers();
        let mut unneeded = pinned.clone();
        let mut records = Vec::new();
        let mut has_newer = false;
        for entry in fs::read_dir(&directory).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            let text = fs::read(path.join(FILE)).unwrap_or_default();
            if serde_json::from_slice::<Versioned>(&text).is_ok_and(|it| it.version > VERSION) {
                tracing::warn!(path = %path.display(), "a newer version wrote this entry of the build cache");
                has_newer = true;
                continue;
            }
            let record = serde_json::from_slice::<Record>(&text).ok();
            let record = record.filter(|record| is_complete(record, &path, &boot, &pinned));
            if let Some(layer) = record.as_ref().and_then(|record| record.layer.as_ref())
                && !path.join(FILES).is_dir()
            {
                unneeded.remove(&layer.chain);
            }
            match (record, path.file_name().and_then(|name| name.to_str())) {
                (Some(record), Some(id)) => records.push((id.to_owned(), record)),
                _ => drop(remove_tree(&path)),
            }
        }
        if !has_newer && !unneeded.is_empty() {
            engine.images().unpin(&Vec::from_iter(unneeded));
        }
        let mut state = State::default();
        records.sort_by_key(|(_, record): &(_, Record)| record.created);
        records.into_iter().for_each(|(id, record)| state.add(id, record));
        let (moving, exporting, maintaining, is_maintenance_due) = Default::default();
        let runtime = tokio::runtime::Handle::current();
        let state = Mutex::new(state);
        Ok(Self(Arc::new(Inner {
            engine,
            directory,
            boot,
            rules,
            runtime,
            state,
            moving,
            exporting,
            maintaining,
            is_maintenance_due,
        })))
    }
}

/// Whether an entry has all its files.
fn is_complete(record: &Record, directory: &Path, boot: &str, pinned: &BTreeSet<Digest>) -> bool {
    if directory.join(FILES).is_dir() {
        return !record.is_retired
            && record.unflushed_in.as_ref().is_none_or(|written| written == boot);
    }
    record.layer.as_ref().is_some_and(|layer| pinned.contains(&layer.chain))
}

/// Returns the size of a new entry's files. Removes the sockets of a snapshot, which a layer can't have.
pub(super) fn prepare(files: &Path, kind: Kind) -> io::Result<u64> {
    measure(files, |path| if kind == Kind::Snapshot { fs::remove_file(path) } else { Ok(()) })
}

/// The bytes in a tree's files, as far as they take space. A file with several names counts once.
pub(super) fn measure(
    files: &Path,
    on_socket: impl Fn(&Path) -> io::Result<()>,
) -> io::Result<u64> {
    let mut bytes = 0;
    let mut linked = HashSet::new();
    let mut directories = vec![files.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            let status = entry.metadata()?;
            if status.is_dir() {
                directories.push(entry.path());
            } else if status.file_type().is_socket() {
                on_socket(&entry.path())?;
            } else if status.nlink() < 2 || linked.insert(status.ino()) {
                bytes += status.len().min(status.blocks() * 512);
            }
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::super::record::Layer;
    use super::*;

    #[test]
    fn only_flushed_files_outlive_a_boot() {
        let directory = tempfile::tempdir().expect("a directory");
        let chain = Digest::of(b"layer");
        let flushed = Record::new(Kind::Snapshot, Digest::of(b"key"), "");
        let unflushed = Record { unflushed_in: Some("first".to_owned()), ..flushed.clone() };
        let layer = Some(Layer { diff_id: chain.clone(), chain: chain.clone() });
        let moved = Record { layer, ..unflushed.clone() };
        let pinned = BTreeSet::from([chain]);
        let check = |record, boot| is_complete(record, directory.path(), boot, &pinned);
        assert!(!check(&flushed, "first"), "it has no files");
        assert!(check(&moved, "second"), "the store has flushed them");
        assert!(
            !is_complete(&moved, directory.path(), "second", &BTreeSet::new()),
            "the layer is gone"
        );
        fs::create_dir(directory.path().join(FILES)).expect("created");
        assert!(check(&flushed, "second") && check(&unflushed, "first"));
        assert!(!check(&unflushed, "second"));
    }
}
