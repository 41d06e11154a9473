//! Moves damaged records out of the daemon's way and keeps them for repair.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::rename;

/// The directory for damaged records in each store's directory.
pub(crate) const DIRECTORY: &str = ".set-aside";

/// Moves a path in a store's directory into that store's [`DIRECTORY`] and returns the new path. Never replaces
/// anything there.
pub fn set_aside(store: &Path, path: &Path) -> io::Result<PathBuf> {
    let directory = store.join(DIRECTORY);
    DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
    let name = path.trim_prefix(store).to_string_lossy().replace('/', "-");
    let mut number = 0;
    loop {
        let place = match number {
            0 => directory.join(&name),
            _ => directory.join(format!("{name}.{number}")),
        };
        match rename::to_free_name(path, &place) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            moved => return moved.map(|()| place),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn never_replaces_an_earlier_record() {
        let store = tempfile::tempdir().expect("a directory");
        let record = store.path().join("a/record");
        std::fs::create_dir(store.path().join("a")).expect("a directory");
        for (content, name) in [("one", "a-record"), ("two", "a-record.1"), ("six", "a-record.2")] {
            std::fs::write(&record, content).expect("written");
            let place = set_aside(store.path(), &record).expect("moved");
            assert_eq!(place, store.path().join(DIRECTORY).join(name));
            assert_eq!(std::fs::read_to_string(place).expect("kept"), content);
            assert!(!record.exists());
        }
    }
}
