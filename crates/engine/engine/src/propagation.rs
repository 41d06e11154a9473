//! Checks whether the source of a bind supports mount propagation.
//!
//! Mirrors `ensureShared` and `ensureSharedOrSlave` in moby's `daemon/oci_linux.go`.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

use std::path::{Path, PathBuf};

use swarm_base::error::{Error, Result, io as io_error};
use swarm_base::mount_table::{self, Mount};
use swarm_blocking::user_path;

/// Rejects a propagation that the source's own mount does not support.
pub(crate) fn check(source: &Path, propagation: &str) -> Result<()> {
    let (needed, named) = match propagation {
        "shared" | "rshared" => (&["shared:"][..], "shared"),
        "slave" | "rslave" => (&["shared:", "master:"][..], "shared or slave"),
        _ => return Ok(()),
    };
    let shown = source.display();
    let real = user_path::canonicalize(source).map_err(io_error(source.display()))?;
    let table = mount_table::read().map_err(io_error("mount table"))?;
    let mount = mount_of(&table, &real)
        .ok_or_else(|| Error::system(format!("Can't find mount point of {shown}")))?;
    if mount.propagation.iter().any(|tag| needed.iter().any(|needed| tag.starts_with(needed))) {
        return Ok(());
    }
    let point = mount.point.display();
    Err(Error::system(format!("path {shown} is mounted on {point} but it is not a {named} mount")))
}

/// The default propagation of a bind. A private copy of the daemon's own mounts would keep them mounted after their
/// containers are gone, so such a bind is a slave (moby's `validateBindDaemonRoot`).
pub(crate) fn default_for(source: &Path, daemon_root: &Path) -> &'static str {
    let related = source.starts_with(daemon_root) || daemon_root.starts_with(source);
    if related && check(source, "rslave").is_ok() { "rslave" } else { "rprivate" }
}

/// The mount points at and below a directory, in the order in which they were mounted.
pub(crate) fn mounts_below(directory: &Path) -> Result<Vec<PathBuf>> {
    let real = user_path::canonicalize(directory).map_err(io_error(directory.display()))?;
    let table = mount_table::read().map_err(io_error("mount table"))?;
    Ok(table
        .into_iter()
        .map(|mount| mount.point)
        .filter(|point| point.starts_with(&real))
        .collect())
}

/// The mount that contains a path. Of several mounts on the same path, the last one counts.
fn mount_of<'a>(table: &'a [Mount], path: &Path) -> Option<&'a Mount> {
    let containing = table.iter().filter(|mount| path.starts_with(&mount.point));
    containing.max_by_key(|mount| mount.point.components().count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_mount_of_a_path() {
        let table = "21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n\
                     40 21 0:30 / /a\\040disk rw - tmpfs tmpfs rw\n\
                     41 40 0:31 / /a\\040disk rw shared:7 master:1 - tmpfs tmpfs rw\n\
                     42 21 0:32 / /a rw - tmpfs tmpfs rw\n";
        let table = mount_table::parse(table);
        for (path, point, tags) in [
            ("/srv", "/", &["shared:1"][..]),
            ("/a disk/folder", "/a disk", &["shared:7", "master:1"]),
            ("/a/b", "/a", &[]),
            ("/ab", "/", &["shared:1"]),
        ] {
            let found = mount_of(&table, Path::new(path)).expect("a mount");
            assert_eq!(found.point, Path::new(point), "{path}");
            assert_eq!(found.propagation, tags, "{path}");
        }
    }
}
