//! Renames that use the flags of `renameat2` where the file system has them. NFS, CephFS, many FUSE file systems and
//! OpenZFS before 2.2 do not.

use std::fs;
use std::io;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};

/// Gives a file or a directory a name that is free. A name that is taken gives [`io::ErrorKind::AlreadyExists`].
///
/// Without the flag, the check and the rename are two steps. No directory with content is replaced even then, but
/// callers must not move two files to the same name at once.
pub fn to_free_name(from: &Path, to: &Path) -> io::Result<()> {
    let renamed = match renameat2(AT_FDCWD, from, AT_FDCWD, to, RenameFlags::RENAME_NOREPLACE) {
        Err(errno) if is_refusal_of_flags(errno) => check_and_rename(from, to),
        renamed => renamed.map_err(io::Error::from),
    };
    renamed.map_err(|error| match error.kind() {
        io::ErrorKind::DirectoryNotEmpty => Errno::EEXIST.into(),
        _ => error,
    })
}

/// Gives a file the name `to`. A file that had this name gets the name `from` if the file system can swap names, and is
/// removed otherwise.
pub(crate) fn swap_or_replace(from: &Path, to: &Path) -> io::Result<()> {
    match renameat2(AT_FDCWD, from, AT_FDCWD, to, RenameFlags::RENAME_EXCHANGE) {
        Err(errno) if errno == Errno::ENOENT || is_refusal_of_flags(errno) => fs::rename(from, to),
        swapped => Ok(swapped?),
    }
}

/// File systems answer `EINVAL`. The others come from sandboxes and emulators that lack the call.
fn is_refusal_of_flags(errno: Errno) -> bool {
    matches!(errno, Errno::EINVAL | Errno::ENOSYS | Errno::EOPNOTSUPP)
}

fn check_and_rename(from: &Path, to: &Path) -> io::Result<()> {
    match fs::symlink_metadata(to) {
        Ok(_) => Err(Errno::EEXIST.into()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => fs::rename(from, to),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_is_taken_stays_with_and_without_the_flag() {
        for rename in [to_free_name, check_and_rename] {
            let directory = tempfile::tempdir().expect("a directory");
            let path = |name: &str| directory.path().join(name);
            for name in ["file", "other file"] {
                fs::write(path(name), name).expect("a file");
            }
            for name in ["directory", "empty"] {
                fs::create_dir(path(name)).expect("a directory");
            }
            std::os::unix::fs::symlink("nothing", path("link")).expect("a link");
            for (from, to) in [("file", "other file"), ("file", "link"), ("directory", "empty")] {
                let refused = rename(&path(from), &path(to)).map_err(|error| error.kind());
                assert_eq!(refused, Err(io::ErrorKind::AlreadyExists), "{from} to {to}");
            }
            for (from, to) in [("file", "new file"), ("directory", "new directory")] {
                rename(&path(from), &path(to)).expect("renamed");
                assert!(!path(from).exists() && path(to).exists());
            }
        }
    }
}
