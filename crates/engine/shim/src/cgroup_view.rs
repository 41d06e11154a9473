//! A container's view of its cgroups if the host uses version 1: the final changes to `/sys/fs/cgroup`.
//!
//! libcontainer's own mounts for version 1 are writable, and show the host's whole tree for hierarchies that it does
//! not manage. So the specification has a tmpfs with a read-only bind for each hierarchy instead. This module does what
//! a specification can't express, once these mounts are made: it adds links from `cpu` to `cpu,cpuacct`, and makes the
//! tmpfs itself read-only.

use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use libcontainer::oci_spec::runtime::{Mount, Spec};
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::mount::{MsFlags, mount};
use nix::unistd::{Gid, Uid, fchownat};
use swarm_oci::cgroup::CGROUP_DIRECTORY;

/// The changes to make inside the container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CgroupView {
    /// Links to create beside the mounts, with their targets.
    links: Vec<(PathBuf, String)>,
    read_only: bool,
}

impl CgroupView {
    /// Derives the changes from a specification. There are none if the user has mounted something else there.
    pub(super) fn of(spec: &Spec) -> Self {
        let mounts = || spec.mounts().iter().flatten();
        let kind = |m: &&Mount| {
            m.destination() == Path::new(CGROUP_DIRECTORY) && m.typ().as_deref() == Some("tmpfs")
        };
        if !mounts().any(|m| kind(&m)) {
            return Self::default();
        }
        let hierarchies: Vec<&Mount> = mounts()
            .filter(|m| m.destination().parent() == Some(Path::new(CGROUP_DIRECTORY)))
            .collect();
        let is_read_only = |m: &&Mount| m.options().iter().flatten().any(|option| option == "ro");
        let links = hierarchies.iter().flat_map(|m| links(m.destination())).collect();
        Self { links, read_only: hierarchies.iter().any(is_read_only) }
    }

    /// Makes the changes, inside the container and with all capabilities.
    pub(super) fn apply(&self) -> io::Result<()> {
        for (link, target) in &self.links {
            symlink(target, link)?;
            let root = (Some(Uid::from_raw(0)), Some(Gid::from_raw(0)));
            fchownat(AT_FDCWD, link, root.0, root.1, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        }
        if self.read_only {
            let flags = MsFlags::MS_REMOUNT
                | MsFlags::MS_BIND
                | MsFlags::MS_RDONLY
                | MsFlags::MS_NOSUID
                | MsFlags::MS_NODEV
                | MsFlags::MS_NOEXEC;
            mount(None::<&str>, CGROUP_DIRECTORY, None::<&str>, flags, None::<&str>)?;
        }
        Ok(())
    }
}

/// Controllers that share a hierarchy (`cpu,cpuacct`) are available under their own names too.
fn links(hierarchy: &Path) -> Vec<(PathBuf, String)> {
    let name = hierarchy.file_name().unwrap_or_default().to_string_lossy().into_owned();
    if !name.contains(',') {
        return Vec::new();
    }
    name.split(',').map(|controller| (hierarchy.with_file_name(controller), name.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_controllers_that_share_a_hierarchy() {
        let found = links(Path::new("/sys/fs/cgroup/cpu,cpuacct"));
        let link = |name: &str| (Path::new(CGROUP_DIRECTORY).join(name), "cpu,cpuacct".to_owned());
        assert_eq!(found, [link("cpu"), link("cpuacct")]);
        assert!(links(Path::new("/sys/fs/cgroup/memory")).is_empty());
    }
}
