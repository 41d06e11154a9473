//! Finds the files that a source of a copy means: expands wildcards, and follows links within the tree.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

use swarm_base::error::{Error, Result, io as io_error};
use swarm_dockerfile::graph::CopySource;
use swarm_dockerfile::{Patterns, wildcard};

use crate::tree::walk::names;
use crate::tree::{resolve, status};

/// A file or a directory to copy.
pub(super) struct Item {
    /// Its name in the source, which a link keeps; empty for the root.
    pub(super) name: PathBuf,
    /// Where it is on this machine.
    pub(super) path: PathBuf,
    pub(super) status: Metadata,
    /// The names and paths of the directories above it that are copied too, outermost first.
    pub(super) parents: Vec<(PathBuf, PathBuf)>,
    /// What is left out of a directory.
    pub(super) exclude: Patterns,
}

/// The items of a source, sorted by path. A wildcard may match nothing; a plain path must exist.
pub(super) fn select<'a>(
    root: &'a Path,
    source: &'a CopySource,
    keeps_parents: bool,
    exclude: &'a Patterns,
) -> Result<Vec<Item>> {
    let text = source.source.path.as_str();
    let failed = |error| io_error(format!("{text:?}"))(error);
    let is_pattern = |part: &str| !source.is_literal && wildcard::is_pattern(part);
    let parts: Vec<&str> = text.split('/').filter(|part| !["", "."].contains(part)).collect();
    let dropped = text.split_once("/./").map_or("", |(dropped, _)| dropped);
    let dropped = dropped.split('/').filter(|part| !part.is_empty()).count();

    let has_wildcards = parts.iter().any(|part| is_pattern(part));
    let mut items = Vec::new();
    let mut is_found = false;
    for path in expand(root, &parts, &is_pattern, keeps_parents).map_err(failed)? {
        let name = PathBuf::from(path.file_name().unwrap_or_default());
        let directory = resolve(root, path.parent().unwrap_or(&path)).map_err(failed)?;
        // With its parents, a link is copied as a link.
        let real = if keeps_parents {
            directory.join(&name)
        } else {
            resolve(root, &path).map_err(failed)?
        };
        let Some(status) = status(&root.join(&real)).map_err(failed)? else { continue };
        let kept: PathBuf = path.iter().skip(dropped).collect();
        is_found = true;
        // The patterns start at the kept parents, or else inside a directory.
        let is_excluded = match (keeps_parents, status.is_dir()) {
            (true, is_directory) => {
                exclude.matches(&kept) && !(is_directory && exclude.has_exceptions())
            }
            (false, is_directory) => !is_directory && has_wildcards && exclude.matches(&name),
        };
        if is_excluded {
            continue;
        }
        let exclude = if keeps_parents { exclude.below(&kept) } else { exclude.clone() };
        let mut parents = Vec::new();
        for above in
            path.ancestors().skip(1).filter(|above| keeps_parents && above.iter().count() > dropped)
        {
            let name = PathBuf::from(above.file_name().unwrap_or_default());
            parents.insert(0, (name, root.join(resolve(root, above).map_err(failed)?)));
        }
        // `a/./` means the content of `a`.
        let is_dropped = keeps_parents && status.is_dir() && kept.as_os_str().is_empty();
        let name = if is_dropped { PathBuf::new() } else { name };
        items.push(Item { name, path: root.join(real), status, parents, exclude });
    }
    if !is_found && !has_wildcards {
        return Err(Error::invalid(format!("{text:?}: not found")));
    }
    Ok(items)
}

/// The paths that the parts match; the last part may not exist. None is below another one. With `is_recursive`, `**`
/// matches any number of directories.
fn expand(
    root: &Path,
    parts: &[&str],
    is_pattern: &dyn Fn(&str) -> bool,
    is_recursive: bool,
) -> io::Result<Vec<PathBuf>> {
    let mut paths = BTreeSet::from([PathBuf::new()]);
    for part in parts {
        let mut next = BTreeSet::new();
        while let Some(path) = paths.pop_first() {
            if !is_pattern(part) {
                next.insert(if *part == ".." {
                    path.parent().unwrap_or(&path).into()
                } else {
                    path.join(part)
                });
                continue;
            }
            let directory = root.join(resolve(root, &path)?);
            if !status(&directory)?.is_some_and(|status| status.is_dir()) {
                continue;
            }
            for name in names(&directory)? {
                if is_recursive && *part == "**" {
                    let is_directory = fs::symlink_metadata(directory.join(&name))?.is_dir();
                    paths.extend(is_directory.then(|| path.join(name)));
                } else if wildcard::matches(part, &name) {
                    next.insert(path.join(name));
                }
            }
            next.extend((is_recursive && *part == "**").then_some(path));
        }
        paths = next;
    }
    let mut paths: Vec<PathBuf> = paths.into_iter().collect();
    paths.dedup_by(|path, earlier| path.starts_with(earlier));
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_expand_to_sorted_paths_of_which_none_is_below_another() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("src/deep")).unwrap();
        for file in ["b.txt", "a.txt", "src/c.txt", "src/deep/d.txt"] {
            fs::write(root.path().join(file), "").unwrap();
        }
        for (pattern, is_recursive, expect) in [
            ("*.txt", false, "a.txt b.txt"),
            ("*/*.txt", false, "src/c.txt"),
            ("*.rs", false, ""),
            ("missing", false, "missing"),
            ("missing/*", false, ""),
            ("a.txt/*", false, ""),
            ("src/../?.txt", false, "a.txt b.txt"),
            ("../../a.txt", false, "a.txt"),
            ("**/*.txt", false, "src/c.txt"),
            ("**/*.txt", true, "a.txt b.txt src/c.txt src/deep/d.txt"),
            ("**/*", true, "a.txt b.txt src"),
        ] {
            let parts: Vec<&str> = pattern.split('/').collect();
            let paths = expand(root.path(), &parts, &wildcard::is_pattern, is_recursive).unwrap();
            let paths: Vec<_> = paths.iter().map(|path| path.to_string_lossy()).collect();
            assert_eq!(paths.join(" "), expect, "{pattern}, recursive: {is_recursive}");
        }
    }
}
