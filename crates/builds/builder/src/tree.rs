//! Paths in a tree of files that someone else has made, but that nobody changes meanwhile.
//!
//! [`resolve`] follows links as if the tree were the root. No other code here follows one.

pub(crate) mod digest;
pub(crate) mod walk;

use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use nix::errno::Errno;

/// The kernel's limit.
const LINKS_MAX: usize = 40;

/// The relative path without links that `path` leads to in `root`. Its end need not exist.
pub(crate) fn resolve(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let mut real = PathBuf::new();
    let mut left = Vec::new();
    let mut links = 0;
    push(&mut left, path);
    while let Some(name) = left.pop() {
        if name == ".." {
            real.pop();
            continue;
        }
        real.push(name);
        let target = match fs::read_link(root.join(&real)) {
            Ok(target) => target,
            Err(error) if is_absent(&error) || error.kind() == io::ErrorKind::InvalidInput => {
                continue;
            }
            Err(error) => return Err(error),
        };
        links += 1;
        if links > LINKS_MAX {
            return Err(Errno::ELOOP.into());
        }
        real.pop();
        if target.is_absolute() {
            real.clear();
        }
        push(&mut left, &target);
    }
    Ok(real)
}

/// The status of a path itself, if it exists.
pub(crate) fn status(path: &Path) -> io::Result<Option<fs::Metadata>> {
    match fs::symlink_metadata(path) {
        Err(error) if is_absent(&error) => Ok(None),
        status => status.map(Some),
    }
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Puts the components on a stack, the first one on top.
fn push(stack: &mut Vec<OsString>, path: &Path) {
    let parts = path.components().rev();
    let parts = parts.filter(|part| matches!(part, Component::Normal(_) | Component::ParentDir));
    stack.extend(parts.map(|part| part.as_os_str().to_owned()));
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn no_path_leaves_the_root() {
        let root = tempfile::tempdir().expect("a directory");
        fs::create_dir_all(root.path().join("a/b")).expect("created");
        for (link, target) in
            [("abs", "/etc"), ("a/up", "../../../etc"), ("a/near", "b"), ("loop", "loop")]
        {
            symlink(target, root.path().join(link)).expect("created");
        }
        for (path, expect) in [
            ("/", ""),
            ("../../x", "x"),
            ("abs/passwd", "etc/passwd"),
            ("a/up/passwd", "etc/passwd"),
            ("a/near/../near/c", "a/b/c"),
            ("missing/../abs", "etc"),
        ] {
            assert_eq!(resolve(root.path(), Path::new(path)).expect(path), Path::new(expect));
        }
        assert!(resolve(root.path(), Path::new("loop")).is_err());
    }
}
