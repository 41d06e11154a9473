//! A member of an archive, and the place of its path below the archive's root.

use std::path::{Component, Path, PathBuf};

use nix::sys::time::TimeSpec;
use tar::EntryType;

use super::sparse::Sparse;

/// A file, a directory, a link or a device of an archive.
#[derive(Debug)]
pub struct Member {
    /// Whether it is a file, a directory, a link or a device.
    pub kind: EntryType,
    /// The path below the archive's root; see [`inside`].
    pub path: PathBuf,
    /// A link's target, as written in the archive.
    pub target: PathBuf,
    /// The ID of its owner.
    pub uid: u32,
    /// The ID of its group.
    pub gid: u32,
    pub(crate) mode: u32,
    pub(crate) modified: TimeSpec,
    /// Major and minor number.
    pub(crate) device: (u64, u64),
    /// Extended attributes.
    pub(crate) xattrs: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) sparse: Option<Sparse>,
}

/// Converts an archive's path to one below its root: drops `.`, stops `..` at the root, and makes absolute paths start
/// there. So archives made with GNU tar's `--absolute-names` do no harm.
pub fn inside(path: &Path) -> PathBuf {
    let mut inside = PathBuf::new();
    for part in path.components() {
        match part {
            Component::Normal(part) => inside.push(part),
            Component::ParentDir => drop(inside.pop()),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    inside
}
