//! Visits a tree in the order of its names, without recursion and without following links.

use std::ffi::OsString;
use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

use swarm_dockerfile::Patterns;

/// An entry below the directory that is walked.
pub(crate) enum Visit<'a> {
    /// Any entry, by its relative path. The content of a directory follows.
    Entry(&'a Path, &'a Metadata),
    /// The content of this directory has ended.
    End(&'a Path, &'a Metadata),
}

/// A directory that is being read.
struct Level {
    /// The names that are left, the last one first.
    names: Vec<OsString>,
    status: Option<Metadata>,
    /// False while the directory is excluded and no exception in it has been found.
    is_visited: bool,
}

/// Visits what `exclude` does not match. An error names its relative path.
pub(crate) fn walk(
    directory: &Path,
    exclude: &Patterns,
    mut visit: impl FnMut(Visit<'_>) -> io::Result<()>,
) -> Result<(), (PathBuf, io::Error)> {
    let mut path = PathBuf::new();
    let mut run = || {
        let mut levels = vec![Level { names: names(directory)?, status: None, is_visited: true }];
        while let Some(level) = levels.last_mut() {
            let Some(name) = level.names.pop() else {
                if let Some(status) = level.status.as_ref().filter(|_| level.is_visited) {
                    visit(Visit::End(&path, status))?;
                }
                levels.pop();
                path.pop();
                continue;
            };
            path.push(name);
            let full = directory.join(&path);
            let is_visited = !exclude.matches(&path);
            let status = fs::symlink_metadata(&full)?;
            if is_visited {
                visit_parents(&mut levels, &path, &mut visit)?;
                visit(Visit::Entry(&path, &status))?;
            }
            if status.is_dir() && (is_visited || exclude.has_exceptions()) {
                levels.push(Level { names: names(&full)?, status: Some(status), is_visited });
            } else {
                path.pop();
            }
        }
        Ok(())
    };
    run().map_err(|error| (path, error))
}

/// Visits the excluded directories above an exception.
fn visit_parents(
    levels: &mut [Level],
    path: &Path,
    visit: &mut impl FnMut(Visit<'_>) -> io::Result<()>,
) -> io::Result<()> {
    for (depth, level) in levels.iter_mut().enumerate().filter(|(_, level)| !level.is_visited) {
        level.is_visited = true;
        if let Some(status) = &level.status {
            visit(Visit::Entry(&path.iter().take(depth).collect::<PathBuf>(), status))?;
        }
    }
    Ok(())
}

/// The names in a directory, the last one first.
pub(crate) fn names(directory: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name()));
    let mut names: Vec<OsString> = names.collect::<io::Result<_>>()?;
    names.sort_unstable_by(|a, b| b.cmp(a));
    Ok(names)
}
