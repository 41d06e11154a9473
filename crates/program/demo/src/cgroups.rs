//! Removes a tree of cgroups from every hierarchy that is mounted here, once its processes have ended.

use std::fs;
use std::path::{Path, PathBuf};

use swarm_base::mount_table::{self, Mount};

/// Removes the cgroup `path` and all cgroups below it; returns whether it is gone from every hierarchy.
pub(crate) fn remove(path: &Path) -> bool {
    let inside = path.trim_prefix("/");
    let mut gone = true;
    for mount in hierarchies(mount_table::read().unwrap_or_default()) {
        let directory = mount.join(inside);
        remove_tree(&directory);
        gone &= !directory.exists();
    }
    gone
}

/// Whether a hierarchy is mounted at all.
pub(crate) fn available() -> bool {
    !hierarchies(mount_table::read().unwrap_or_default()).is_empty()
}

/// The mount points of cgroup file systems.
fn hierarchies(mounts: Vec<Mount>) -> Vec<PathBuf> {
    let is_cgroup = |mount: &Mount| matches!(mount.file_system.as_str(), "cgroup" | "cgroup2");
    mounts.into_iter().filter(is_cgroup).map(|mount| mount.point).collect()
}

/// Removes a cgroup and its children. Files in a cgroup can't be removed, and do not prevent the removal of its
/// directory.
fn remove_tree(directory: &Path) {
    let Ok(entries) = fs::read_dir(directory) else { return };
    for entry in entries.flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_tree(&entry.path());
        }
    }
    // This fails if the cgroup is in use. The caller checks the result.
    let _ = fs::remove_dir(directory);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_hierarchies() {
        let mountinfo = "30 25 0:26 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                         31 25 0:27 / /proc rw - proc proc rw\n\
                         32 25 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let expect = ["/sys/fs/cgroup/memory", "/sys/fs/cgroup/unified"].map(PathBuf::from);
        assert_eq!(hierarchies(mount_table::parse(mountinfo)), expect);
    }
}
