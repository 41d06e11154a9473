//! Counts the files and bytes of a directory, in a way that gives the same result for a faithful copy.

use std::io;
use std::path::Path;
use std::time::Instant;

use crate::frame::Time;
use crate::tree::Tree;
use crate::walk::Walk;

/// What a directory holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Size {
    /// Everything but directories and sockets. A socket holds no data, and backup programs leave it out.
    pub files: u64,
    /// The sum of the lengths of the regular files. Each name of a file counts.
    pub bytes: u64,
    /// When one of those files was last written, in milliseconds since 1970; zero without files.
    pub changed_ms: i64,
}

/// Measures a directory without following links; `None` if the deadline comes first.
///
/// # Errors
/// If the directory, or one within it, can't be read.
pub fn measure(directory: &Path, deadline: Option<Instant>) -> io::Result<Option<Size>> {
    let tree = Tree::new(directory)?;
    let mut walk = Walk::new(&tree);
    let mut size = Size::default();
    while let Some(entry) = walk.next().map_err(io::Error::other)? {
        if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Ok(None);
        }
        if !entry.is_dir() && entry.mode & nix::libc::S_IFMT != nix::libc::S_IFSOCK {
            size.files += 1;
            size.bytes = size.bytes.saturating_add(entry.size);
            size.changed_ms = size.changed_ms.max(milliseconds(entry.modified));
        }
    }
    Ok(Some(size))
}

fn milliseconds(time: Time) -> i64 {
    time.seconds.saturating_mul(1000).saturating_add((time.nanos / 1_000_000).into())
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn counts_files_and_links_but_no_directories_or_sockets() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let root = directory.path();
        fs::create_dir_all(root.join("a/b"))?;
        let _socket = std::os::unix::net::UnixListener::bind(root.join("socket"))?;
        assert_eq!(measure(root, None)?, Some(Size::default()));

        let sparse = File::create(root.join("a/b/sparse"))?;
        sparse.set_len(1 << 30)?;
        sparse.set_modified(UNIX_EPOCH + Duration::from_millis(1500))?;
        assert_eq!(measure(root, None)?, Some(Size { files: 1, bytes: 1 << 30, changed_ms: 1500 }));

        std::os::unix::fs::symlink("/usr", root.join("link"))?;
        assert_eq!(measure(root, None)?.map(|it| (it.files, it.bytes)), Some((2, 1 << 30)));
        assert_eq!(measure(root, Some(Instant::now()))?, None);
        Ok(())
    }
}
