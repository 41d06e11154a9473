//! Finds the copy of a file that has several names. For the length of a pass, each such copy has one more name in a
//! directory of the receiver, so the table takes no memory.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::sys::stat::fstatat;
use nix::unistd::linkat;
use swarm_files::tree_removal::remove_tree;

use crate::frame::{Entry, Time, Version};
use crate::tree::Tree;

/// The copies of files with several names, by their versions on the sender.
pub(crate) struct Links {
    directory: PathBuf,
}

impl Links {
    pub(crate) fn open(work: &Path) -> io::Result<Self> {
        let directory = work.join("links");
        // A pass that has failed leaves its directory behind.
        if directory.exists() {
            remove_tree(&directory)?;
        }
        fs::create_dir(&directory)?;
        Ok(Self { directory })
    }

    pub(crate) fn has(&self, entry: &Entry) -> bool {
        self.path(entry).symlink_metadata().is_ok()
    }

    /// Records the copy that is at the entry's path.
    pub(crate) fn add(&self, tree: &Tree, entry: &Entry) -> io::Result<()> {
        let (directory, name) = tree.place(&entry.path)?;
        Ok(linkat(directory, name, AT_FDCWD, &self.path(entry), AtFlags::empty())?)
    }

    /// Makes the entry's path a name of the recorded copy.
    pub(crate) fn link(&self, tree: &Tree, entry: &Entry) -> io::Result<()> {
        let recorded = self.path(entry);
        let inode = recorded.symlink_metadata()?.ino();
        let (directory, name) = tree.place(&entry.path)?;
        if fstatat(&directory, name, AtFlags::AT_SYMLINK_NOFOLLOW)
            .is_ok_and(|it| it.st_ino == inode)
        {
            return Ok(());
        }
        tree.remove(&entry.path)?;
        Ok(linkat(AT_FDCWD, &recorded, directory, name, AtFlags::empty())?)
    }

    pub(crate) fn finish(self) -> io::Result<()> {
        remove_tree(&self.directory)
    }

    fn path(&self, entry: &Entry) -> PathBuf {
        let Version { file_system, inode, changed: Time { seconds, nanos } } = entry.version;
        self.directory.join(format!("{file_system}-{inode}-{seconds}-{nanos}"))
    }
}
