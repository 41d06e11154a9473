//! Applies an unpacked layer to a plain directory, for roots that are no overlay.

use std::os::unix::fs::{FileTypeExt, MetadataExt, lchown};
use std::path::Path;
use std::{fs, io};

use swarm_files::tree_removal::remove_tree;

use super::whiteout;

/// Moves the files of `layer` into `root`, and carries out its deletions. Follows no links, provided that nothing else
/// changes the two directories.
pub fn merge(layer: &Path, root: &Path) -> io::Result<()> {
    let mut directories = vec![(layer.to_owned(), root.to_owned())];
    while let Some((from, to)) = directories.pop() {
        if whiteout::is_opaque(&from) || !fs::symlink_metadata(&to).is_ok_and(|it| it.is_dir()) {
            remove(&to)?;
            fs::create_dir(&to)?;
        }

        let status = fs::symlink_metadata(&from)?;
        lchown(&to, Some(status.uid()), Some(status.gid()))?;
        fs::set_permissions(&to, status.permissions())?;

        // The entries are listed first, since the loop moves them out of the directory.
        for entry in fs::read_dir(&from)?.collect::<io::Result<Vec<_>>>()? {
            let status = entry.metadata()?;
            let target = to.join(entry.file_name());
            if status.is_dir() {
                directories.push((entry.path(), target));
                continue;
            }
            remove(&target)?;
            let is_whiteout = status.file_type().is_char_device() && status.rdev() == 0;
            if !is_whiteout {
                fs::rename(entry.path(), target)?;
            }
        }
    }
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(status) if status.is_dir() => remove_tree(path),
        _ => swarm_base::file::remove(path),
    }
}
