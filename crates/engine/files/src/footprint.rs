//! The room that files take on their disk.

use std::fs::{self, Metadata};
use std::ops::Add;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// An amount of room.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Footprint {
    /// Allocated bytes. The holes of sparse files don't count.
    pub bytes: u64,
    /// Files and directories.
    pub inodes: u64,
}

impl Footprint {
    /// Measures files and whole directories, as far as they are on `device`. Follows no links, skips what can't be read,
    /// and stops after `inodes_max` files.
    pub fn measure(paths: &[PathBuf], device: u64, inodes_max: u64) -> Self {
        let mut total = Self::default();
        let mut directories = Vec::new();
        let mut count = |status: Metadata, path: PathBuf, directories: &mut Vec<PathBuf>| {
            if status.dev() == device {
                total = total + Self::of(&status);
                directories.extend(status.is_dir().then_some(path));
            }
            total.inodes
        };
        for path in paths {
            if let Ok(status) = path.symlink_metadata() {
                count(status, path.clone(), &mut directories);
            }
        }
        'walk: while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
                let Ok(status) = entry.metadata() else { continue };
                if count(status, entry.path(), &mut directories) >= inodes_max {
                    break 'walk;
                }
            }
        }
        total
    }

    /// The hard links of a file share its bytes.
    fn of(status: &Metadata) -> Self {
        let links = if status.is_dir() { 1 } else { status.nlink().max(1) };
        Self { bytes: status.blocks().saturating_mul(BLOCK_BYTES) / links, inodes: 1 }
    }
}

impl Add for Footprint {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            inodes: self.inodes.saturating_add(other.inodes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_links_and_other_devices_take_no_room() {
        let directory = tempfile::tempdir().expect("a directory");
        let root = directory.path();
        fs::File::create(root.join("sparse"))
            .and_then(|file| file.set_len(1 << 30))
            .expect("a file");
        std::os::unix::fs::symlink("/usr", root.join("link")).expect("a link");
        let device = root.metadata().expect("its status").dev();
        let paths = [root.to_owned()];
        let all = Footprint::measure(&paths, device, u64::MAX);
        assert!(all.bytes < 1 << 20 && all.inodes == 3, "{all:?}");
        assert_eq!(Footprint::measure(&paths, device, 2).inodes, 2);
        assert_eq!(Footprint::measure(&paths, device + 1, u64::MAX), Footprint::default());
    }
}
