//! Finds the copy of a file that has several names. For the length of a pass, a small file in a directory of the
//! receiver holds its first path, so the table takes no memory. One more name for the copy would change its ctime.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use nix::fcntl::AtFlags;
use nix::sys::stat::fstatat;
use nix::unistd::linkat;
use swarm_files::tree_removal::remove_tree;

use crate::frame::{Entry, Time, Version};
use crate::receive::Changes;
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
    pub(crate) fn add(&self, entry: &Entry) -> io::Result<()> {
        fs::write(self.path(entry), &entry.path)
    }

    /// Makes the entry's path a name of the recorded copy.
    pub(crate) fn link(&self, tree: &Tree, entry: &Entry) -> io::Result<Changes> {
        let first_path = fs::read(self.path(entry))?;
        let (first_directory, first_name) = tree.place(&first_path)?;
        let inode = fstatat(&first_directory, first_name, AtFlags::AT_SYMLINK_NOFOLLOW)?.st_ino;
        let (directory, name) = tree.place(&entry.path)?;
        if fstatat(&directory, name, AtFlags::AT_SYMLINK_NOFOLLOW)
            .is_ok_and(|it| it.st_ino == inode)
        {
            return Ok(Changes::None);
        }
        tree.remove(&entry.path)?;
        linkat(first_directory, first_name, directory, name, AtFlags::empty())?;
        Ok(Changes::Some)
    }

    pub(crate) fn finish(self) -> io::Result<()> {
        remove_tree(&self.directory)
    }

    fn path(&self, entry: &Entry) -> PathBuf {
        let Version { file_system, inode, changed: Time { seconds, nanos } } = entry.version;
        self.directory.join(format!("{file_system}-{inode}-{seconds}-{nanos}"))
    }
}
