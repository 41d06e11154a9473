//! Removes a directory whose content a container or an image has chosen.
//!
//! `std::fs::remove_dir_all` takes a stack frame and a descriptor for each level, so a few thousand nested directories
//! would end the daemon. This takes neither.

use std::ffi::CString;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::{fs, io};

use nix::NixPath;
use nix::dir::{Dir, Type};
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, openat};
use nix::sys::stat::{Mode, fstat};
use nix::unistd::{UnlinkatFlags, unlinkat};

/// A directory above the one that is being emptied.
struct Level {
    identity: (u64, u64),
    /// The name of the directory that was entered.
    entered: CString,
    /// Its other subdirectories.
    left: Vec<CString>,
}

/// Removes a directory and everything in it. No link is followed.
pub fn remove_tree(path: impl AsRef<Path>) -> io::Result<()> {
    let path = path.as_ref();
    if path.symlink_metadata()?.is_symlink() {
        return fs::remove_file(path);
    }

    let mut directory = open(AT_FDCWD, path)?;
    let mut levels = Vec::new();
    let mut left = remove_files(&directory)?;
    loop {
        if let Some(entered) = left.pop() {
            let Some(inner) = unless_gone(open(&directory, &*entered))? else { continue };
            levels.push(Level { identity: identity(&directory)?, entered, left });
            (left, directory) = (remove_files(&inner)?, inner);
        } else if let Some(level) = levels.pop() {
            // Only the current directory is open, so the way back is `..`, which leads elsewhere after a move.
            directory = open(&directory, "..")?;
            if identity(&directory)? != level.identity {
                return Err(io::Error::other("a folder was moved while it was being removed"));
            }
            unless_gone(unlinkat(&directory, &*level.entered, UnlinkatFlags::RemoveDir))?;
            left = level.left;
        } else {
            return fs::remove_dir(path);
        }
    }
}

/// Removes all entries but the subdirectories, whose names it returns.
fn remove_files(directory: &OwnedFd) -> io::Result<Vec<CString>> {
    let mut subdirectories = Vec::new();
    for entry in Dir::from_fd(open(directory, ".")?)? {
        let entry = entry?;
        let name = entry.file_name();
        let removed = match entry.file_type() {
            _ if name == c"." || name == c".." => continue,
            Some(Type::Directory) => Err(Errno::EISDIR),
            _ => unlinkat(directory, name, UnlinkatFlags::NoRemoveDir),
        };
        match removed {
            Err(Errno::EISDIR) => subdirectories.push(name.to_owned()),
            removed => _ = unless_gone(removed)?,
        }
    }
    Ok(subdirectories)
}

fn open(directory: impl AsFd, name: &(impl NixPath + ?Sized)) -> Result<OwnedFd, Errno> {
    let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    openat(directory, name, flags, Mode::empty())
}

fn identity(directory: &OwnedFd) -> io::Result<(u64, u64)> {
    Ok(fstat(directory).map(|status| (status.st_dev, status.st_ino))?)
}

fn unless_gone<T>(result: Result<T, Errno>) -> io::Result<Option<T>> {
    match result {
        Err(Errno::ENOENT) => Ok(None),
        result => Ok(Some(result?)),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn removes_a_deep_tree_and_follows_no_link() {
        let root = tempfile::tempdir().expect("a directory");
        let [tree, kept] = ["tree", "kept"].map(|name| root.path().join(name));
        for directory in [tree.join("one"), tree.join("two"), kept.join("inner")] {
            fs::create_dir_all(directory).expect("a directory");
        }
        symlink(&kept, tree.join("one/link")).expect("a link");
        fs::write(tree.join("two/file"), "").expect("a file");
        let mut directory = open(AT_FDCWD, &tree).expect("open");
        for _ in 0..20_000 {
            nix::sys::stat::mkdirat(&directory, "d", Mode::S_IRWXU).expect("a directory");
            directory = open(&directory, "d").expect("open");
        }
        drop(directory);
        remove_tree(&tree).expect("removed");
        assert!(!tree.exists() && kept.join("inner").exists());
        assert_eq!(remove_tree(&tree).map_err(|error| error.kind()), Err(io::ErrorKind::NotFound));
    }
}
