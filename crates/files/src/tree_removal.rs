//! Removes a folder whose content a container or an image has chosen.
//!
//! `std::fs::remove_dir_all` takes a stack frame and a descriptor for each level, so a few thousand nested folders would
//! end the daemon. This takes neither.

use std::ffi::CString;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, fstat, openat, unlinkat};
use rustix::io::Errno;

/// A folder above the one that is being emptied.
struct Level {
    identity: (u64, u64),
    /// The name of the folder that was entered.
    entered: CString,
    /// Its other subfolders.
    left: Vec<CString>,
}

/// Removes a folder and everything in it. No link is followed.
pub fn remove_tree(path: impl AsRef<Path>) -> io::Result<()> {
    let path = path.as_ref();
    if path.symlink_metadata()?.is_symlink() {
        return fs::remove_file(path);
    }
    let mut folder = open(CWD, path)?;
    let mut levels = Vec::new();
    let mut left = remove_files(&folder)?;
    loop {
        if let Some(entered) = left.pop() {
            let Some(inner) = unless_gone(open(&folder, &entered))? else { continue };
            levels.push(Level { identity: identity(&folder)?, entered, left });
            (left, folder) = (remove_files(&inner)?, inner);
        } else if let Some(level) = levels.pop() {
            folder = open(&folder, "..")?;
            if identity(&folder)? != level.identity {
                return Err(io::Error::other("a folder was moved while it was being removed"));
            }
            unless_gone(unlinkat(&folder, &level.entered, AtFlags::REMOVEDIR))?;
            left = level.left;
        } else {
            return fs::remove_dir(path);
        }
    }
}

/// Removes all entries but the subfolders, whose names it returns.
fn remove_files(folder: &OwnedFd) -> io::Result<Vec<CString>> {
    let mut subfolders = Vec::new();
    for entry in Dir::read_from(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        let removed = match entry.file_type() {
            _ if name == c"." || name == c".." => continue,
            FileType::Directory => Err(Errno::ISDIR),
            _ => unlinkat(folder, name, AtFlags::empty()),
        };
        match removed {
            Err(Errno::ISDIR) => subfolders.push(name.to_owned()),
            removed => _ = unless_gone(removed)?,
        }
    }
    Ok(subfolders)
}

fn open(folder: impl AsFd, name: impl rustix::path::Arg) -> Result<OwnedFd, Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat(folder, name, flags, Mode::empty())
}

fn identity(folder: &OwnedFd) -> io::Result<(u64, u64)> {
    Ok(fstat(folder).map(|status| (status.st_dev, status.st_ino))?)
}

fn unless_gone<T>(result: Result<T, Errno>) -> io::Result<Option<T>> {
    match result {
        Err(Errno::NOENT) => Ok(None),
        result => Ok(Some(result?)),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn removes_a_deep_tree_and_follows_no_link() {
        let root = tempfile::tempdir().expect("a folder");
        let [tree, kept] = ["tree", "kept"].map(|name| root.path().join(name));
        for folder in [tree.join("one"), tree.join("two"), kept.join("inner")] {
            fs::create_dir_all(folder).expect("a folder");
        }
        symlink(&kept, tree.join("one/link")).expect("a link");
        fs::write(tree.join("two/file"), "").expect("a file");
        let mut folder = open(CWD, &tree).expect("open");
        for _ in 0..20_000 {
            rustix::fs::mkdirat(&folder, "d", Mode::RWXU).expect("a folder");
            folder = open(&folder, "d").expect("open");
        }
        drop(folder);
        remove_tree(&tree).expect("removed");
        assert!(!tree.exists() && kept.join("inner").exists());
        assert_eq!(remove_tree(&tree).map_err(|error| error.kind()), Err(io::ErrorKind::NotFound));
    }
}
