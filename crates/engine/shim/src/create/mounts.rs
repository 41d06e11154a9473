//! One mount of a specification. It is made while the host's files are in reach, and attached in the container's root.

use std::io;
use std::path::Path;

use nix::mount::MsFlags;
use nix::unistd::symlinkat;
use oci_spec::runtime::{Linux, LinuxNamespaceType, Mount};
use swarm_files::mount_flags::MountFlags;
use swarm_files::mount_tree::{MountTree, Submounts};
use swarm_oci::cgroup::CGROUP_DIRECTORY;

use super::mount_point::{self, Missing};
use crate::failure::{During as _, Failure};
use crate::labels;

pub(super) const ALL_PRIVATE: MsFlags = MsFlags::MS_PRIVATE.union(MsFlags::MS_REC);
/// The option that makes the mounts below a bind read-only too.
const RECURSIVELY_READ_ONLY: &str = "rro";

pub(super) struct NewMount {
    mount: Mount,
    options: MountFlags,
    tree: MountTree,
}

impl NewMount {
    /// `label` is the SELinux label of new file systems.
    pub(super) fn open(mount: Mount, label: Option<&str>) -> Result<Self, Failure> {
        let options = options(&mount);
        let tree =
            if is_bind(&mount) { bind(&mount, &options) } else { create(&mount, &options, label) };
        Ok(Self { tree: explain(tree, &mount)?, mount, options })
    }

    pub(super) fn attach(&self, root: &MountTree) -> Result<(), Failure> {
        let attach = || {
            let is_directory = self.tree.is_directory()?;
            let missing = if is_directory { Missing::Directory } else { Missing::File };
            let point = mount_point::open(root, self.mount.destination(), missing)?;
            if point.metadata()?.is_dir() != is_directory {
                let hint = "Are you trying to mount a directory onto a file (or vice-versa)?";
                return Err(io::Error::other(format!("not a directory: {hint}")));
            }
            self.tree.attach(&point)?;
            // This comes last, since a tree becomes shared when it is attached below a shared one.
            self.tree.set_propagation(self.options.propagation.unwrap_or(ALL_PRIVATE))
        };
        explain(attach(), &self.mount)
    }

    /// Completes a new file system, which has stayed writable for the mount points in it. `all` are the container's mounts.
    pub(super) fn seal(&self, all: &[Self]) -> Result<(), Failure> {
        let seal = || {
            if self.mount.destination() == Path::new(CGROUP_DIRECTORY) {
                for (link, target) in all.iter().flat_map(|it| cgroup_links(it.mount.destination()))
                {
                    symlinkat(target, &self.tree, link)?;
                }
            }
            self.tree.restrict(self.options.flags & MsFlags::MS_RDONLY)
        };
        if is_bind(&self.mount) { Ok(()) } else { explain(seal(), &self.mount) }
    }
}

/// Turns the mount of cgroups into a bind if the container stays in the host's cgroup namespace. There, a new mount
/// would reset the options of the host's, such as `nsdelegate`.
pub(super) fn bind_host_cgroups(mounts: &mut [Mount], linux: &Linux) {
    if linux.namespaces().iter().flatten().any(|it| it.typ() == LinuxNamespaceType::Cgroup) {
        return;
    }
    for mount in mounts.iter_mut().filter(|mount| mount.typ().as_deref() == Some("cgroup")) {
        mount.set_typ(Some("bind".to_owned())).set_source(Some(CGROUP_DIRECTORY.into()));
    }
}

pub(super) fn is_bind(mount: &Mount) -> bool {
    mount.typ().as_deref() == Some("bind")
}

/// Whether the mounts that are made below it appear on the host.
pub(super) fn is_shared(mount: &Mount) -> bool {
    is_bind(mount) && options(mount).propagation.is_some_and(|it| it.contains(MsFlags::MS_SHARED))
}

/// The option that gives a new file system its SELinux label.
pub(super) fn label_option(label: Option<&str>) -> Option<String> {
    label.map(|label| format!("context={label}"))
}

fn options(mount: &Mount) -> MountFlags {
    let words = mount.options().iter().flatten();
    MountFlags::parse(words.filter(|word| *word != RECURSIVELY_READ_ONLY).cloned())
}

fn source(mount: &Mount) -> &Path {
    mount.source().as_deref().unwrap_or(Path::new(""))
}

fn bind(mount: &Mount, options: &MountFlags) -> io::Result<MountTree> {
    let is_recursive = options.flags.contains(MsFlags::MS_REC);
    let submounts = if is_recursive { Submounts::Included } else { Submounts::Excluded };
    let tree = MountTree::bind(source(mount), submounts)?;
    // `private` and `slave` concern only the top mount, but those below must not stay the host's peers either.
    if !is_shared(mount) {
        tree.set_propagation(MsFlags::MS_SLAVE | MsFlags::MS_REC)?;
    }
    tree.restrict(options.flags - MsFlags::MS_REC)?;
    if mount.options().iter().flatten().any(|word| word == RECURSIVELY_READ_ONLY) {
        tree.restrict(MsFlags::MS_RDONLY | MsFlags::MS_REC)?;
    }
    Ok(tree)
}

fn create(mount: &Mount, options: &MountFlags, label: Option<&str>) -> io::Result<MountTree> {
    let kind = match mount.typ().as_deref().unwrap_or_default() {
        // With version 1, the specification has a bind for each hierarchy instead.
        "cgroup" => "cgroup2",
        kind => kind,
    };
    let mut data = options.data.clone();
    for (flag, name) in [(MsFlags::MS_SYNCHRONOUS, "sync"), (MsFlags::MS_DIRSYNC, "dirsync")] {
        data.extend(options.flags.contains(flag).then(|| name.to_owned()));
    }
    // The other file systems exist already, so the kernel refuses the option for them.
    data.extend(label_option(label).filter(|_| matches!(kind, "tmpfs" | "devpts")));
    let tree = MountTree::create(kind, source(mount), &data)?;
    if let Some(label) = label.filter(|_| kind == "mqueue") {
        labels::label_file(&tree, label)?;
    }
    tree.restrict(options.flags - MsFlags::MS_RDONLY)?;
    Ok(tree)
}

/// Controllers that share a hierarchy (`cpu,cpuacct`) are available under their own names too.
fn cgroup_links(destination: &Path) -> Vec<(&str, &str)> {
    let name = destination.strip_prefix(CGROUP_DIRECTORY).ok().and_then(Path::to_str);
    let name = name.filter(|name| name.contains(',') && !name.contains('/'));
    name.into_iter().flat_map(|name| name.split(',').map(move |link| (link, name))).collect()
}

/// Names the mount in runc's words.
fn explain<T>(result: io::Result<T>, mount: &Mount) -> Result<T, Failure> {
    result.during(format_args!(
        "error mounting {:?} to rootfs at {:?}",
        source(mount),
        mount.destination()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_controllers_that_share_a_hierarchy() {
        let links = |path| cgroup_links(Path::new(path));
        let both = "cpu,cpuacct";
        assert_eq!(links("/sys/fs/cgroup/cpu,cpuacct"), [("cpu", both), ("cpuacct", both)]);
        for other in ["/sys/fs/cgroup/memory", "/sys/fs/cgroup/a,b/c", "/a,b"] {
            assert!(links(other).is_empty(), "{other}");
        }
    }
}
