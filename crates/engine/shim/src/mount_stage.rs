//! A mount namespace that has only the paths which libcontainer needs to create one container.
//!
//! libcontainer parses the list of all mounts: once, and again for each controller of cgroups version 1 that the host
//! lacks. Every container adds mounts to the host, so on a full node that would be most of a start. Even
//! copying those mounts takes milliseconds, so each stage is a copy of an [`EmptyNamespace`].
//!
//! The stage only saves time. If it can't show every path as the host does, the container is created without it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};

use libcontainer::oci_spec::runtime::{Hooks, Spec};
use nix::fcntl::{OFlag, openat};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::Mode;
use nix::unistd::pivot_root;

use super::propagation;

const KERNEL_PATHS: [&str; 3] = ["/dev", "/proc", "/sys"];

/// Where a new root is mounted before it replaces the old one. The host and an [`EmptyNamespace`] have this directory.
const NEW_ROOT: &str = "/proc";

/// A mount namespace that has nothing but its root. The spawner makes one for all its shims.
pub(super) struct EmptyNamespace(OwnedFd);

impl EmptyNamespace {
    /// Returns `None` if the host does not allow it. Changes the current directory to the root.
    pub(super) fn create() -> io::Result<Option<Self>> {
        let way_back = MountStage::new(Path::new("/"))?;
        let create = || -> io::Result<Self> {
            let process = File::open("/proc/thread-self")?;
            unshare(CloneFlags::CLONE_NEWNS)?;
            let namespace = openat(process, "ns/mnt", OFlag::O_CLOEXEC, Mode::empty())?;
            propagation::set(Path::new("/"), MsFlags::MS_PRIVATE | MsFlags::MS_REC)?;
            replace_root()?;
            fs::create_dir(NEW_ROOT)?;
            Ok(Self(namespace))
        };
        let created = create().ok();
        way_back.leave().map(|()| created)
    }
}

impl AsRawFd for EmptyNamespace {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

/// The way back from the stage.
pub(super) struct MountStage {
    host_namespace: File,
    bundle: PathBuf,
}

impl MountStage {
    /// Moves this process to a stage, if the container can have one. The bundle stays the current directory.
    pub(super) fn enter(
        empty: Option<EmptyNamespace>,
        spec: &Spec,
        bundle: &Path,
    ) -> io::Result<Option<Self>> {
        let Some((empty, paths)) = empty.zip(needed_paths(spec, bundle)) else { return Ok(None) };
        let identities = || paths.iter().map(|path| identity(path)).collect::<Vec<_>>();
        let on_host = identities();
        let stage = Self::new(bundle)?;
        // A link below one of the paths may lead to a place that the stage lacks.
        if keep_only(empty, &outermost(&paths), bundle).is_ok() && identities() == on_host {
            return Ok(Some(stage));
        }
        stage.leave().map(|()| None)
    }

    fn new(bundle: &Path) -> io::Result<Self> {
        Ok(Self { host_namespace: File::open("/proc/self/ns/mnt")?, bundle: bundle.to_owned() })
    }

    pub(super) fn leave(self) -> io::Result<()> {
        setns(self.host_namespace, CloneFlags::CLONE_NEWNS)?;
        std::env::set_current_dir(self.bundle)
    }
}

/// The host's paths that libcontainer opens; `None` if it may need any.
fn needed_paths<'a>(spec: &'a Spec, bundle: &'a Path) -> Option<BTreeSet<&'a Path>> {
    // Hooks are programs of the host.
    if spec.hooks().as_ref().is_some_and(|hooks| *hooks != Hooks::default()) {
        return None;
    }
    let sources = spec.mounts().iter().flatten().filter_map(|mount| mount.source().as_deref());
    let namespaces = spec.linux().as_ref()?.namespaces().iter().flatten();
    let paths: BTreeSet<&Path> = sources
        .chain(namespaces.filter_map(|namespace| namespace.path().as_deref()))
        .chain([spec.root().as_ref()?.path().as_path(), bundle])
        .chain(KERNEL_PATHS.map(Path::new))
        // The others lie in the bundle, or are names of file systems.
        .filter(|path| path.is_absolute())
        .collect();
    let is_below_root = |path: &&Path| {
        path.parent().is_some() && path.components().all(|part| part != Component::ParentDir)
    };
    paths.iter().all(is_below_root).then_some(paths)
}

/// The paths that lie in no other one. So no mount point is ever created in a directory of the host.
fn outermost<'a>(paths: &BTreeSet<&'a Path>) -> Vec<&'a Path> {
    let mut paths: Vec<&Path> = paths.iter().copied().collect();
    paths.dedup_by(|path, previous| path.starts_with(previous));
    paths
}

/// The device and the inode of the file that libcontainer finds at a path.
fn identity(path: &Path) -> Option<(u64, u64)> {
    let metadata = path.canonicalize().and_then(fs::metadata).ok()?;
    Some((metadata.dev(), metadata.ino()))
}

/// Enters a new namespace whose root is a tmpfs with binds of these paths.
fn keep_only(empty: EmptyNamespace, paths: &[&Path], bundle: &Path) -> io::Result<()> {
    // A link such as `/etc/mtab` must lead to the container's `/proc/self`, not to this process's.
    let leads_into_proc = |path: &&Path| {
        path.canonicalize().is_ok_and(|real| real != *path && real.starts_with("/proc"))
    };
    if paths.iter().any(leads_into_proc) {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let trees = paths.iter().map(|path| Ok((path.is_dir(), propagation::clone_mounts(path)?)));
    let trees = trees.collect::<io::Result<Vec<_>>>()?;

    setns(empty.0, CloneFlags::CLONE_NEWNS)?;
    unshare(CloneFlags::CLONE_NEWNS)?;
    replace_root()?;

    for (path, (is_directory, tree)) in paths.iter().zip(trees) {
        let mount_point = if is_directory {
            fs::create_dir_all(path)?;
            File::open(path)?
        } else {
            fs::create_dir_all(path.parent().unwrap_or(path))?;
            File::create_new(path)?
        };
        propagation::attach(&tree, &mount_point)?;
    }
    // Nothing here may reach the host, but the host's later mounts must still reach the container's slave binds.
    propagation::set(Path::new("/"), MsFlags::MS_SLAVE | MsFlags::MS_REC)?;
    std::env::set_current_dir(bundle)
}

/// Replaces all mounts of this process's namespace with a new tmpfs.
fn replace_root() -> io::Result<()> {
    mount(Some("tmpfs"), NEW_ROOT, Some("tmpfs"), MsFlags::empty(), Some("mode=755"))?;
    std::env::set_current_dir(NEW_ROOT)?;
    pivot_root(".", ".")?;
    Ok(umount2(".", MntFlags::MNT_DETACH)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use serde_json::json;

    use super::*;

    fn spec(sources: &[&Path]) -> Spec {
        let mounts = sources.iter().map(|source| json!({ "destination": "/x", "source": source }));
        let spec = json!({
            "root": { "path": "rootfs" },
            "mounts": mounts.collect::<Vec<_>>(),
            "linux": { "namespaces": [{ "type": "network", "path": "/proc/1/ns/net" }] },
        });
        serde_json::from_value(spec).expect("a specification")
    }

    #[test]
    fn only_the_outermost_paths_are_bound() {
        let spec = spec(&["/a/b", "/a", "/a-b", "/a/c/d", "tmpfs", "/dev/shm"].map(Path::new));
        let paths = needed_paths(&spec, Path::new("/run/b")).expect("paths");
        let expected = ["/a", "/a-b", "/dev", "/proc", "/run/b", "/sys"];
        assert_eq!(outermost(&paths), expected.map(Path::new));
    }

    #[test]
    fn hooks_and_paths_that_may_lead_anywhere_need_the_host() {
        let mut with_hook = spec(&[]);
        let hooks = json!({ "createContainer": [{ "path": "/bin/true" }] });
        with_hook.set_hooks(serde_json::from_value(hooks).expect("hooks"));
        for spec in [with_hook, spec(&[Path::new("/")]), spec(&[Path::new("/a/../b")])] {
            assert_eq!(needed_paths(&spec, Path::new("/run/b")), None);
        }
    }

    #[test]
    fn a_stage_shows_every_source_or_is_not_used() {
        if !swarm_testkit::require_root() {
            return;
        }
        // A thread that shares its root with others can't change its namespace.
        unshare(CloneFlags::CLONE_FS).expect("unshare");
        let empty = || EmptyNamespace::create().expect("a namespace");
        let directory = tempfile::tempdir().expect("a directory");
        let [bundle, file, link, inner_link] =
            ["bundle", "file", "link", "bundle/link"].map(|name| directory.path().join(name));
        fs::create_dir(&bundle).expect("the bundle");
        fs::write(&file, "text").expect("a file");
        for (source, is_staged) in [(&link, true), (&inner_link, false)] {
            symlink(&file, source).expect("a link");
            let stage = MountStage::enter(empty(), &spec(&[source]), &bundle).expect("enter");
            assert_eq!(fs::read_to_string(source).expect("the source"), "text");
            assert_eq!(file.exists(), !is_staged);
            stage.map(MountStage::leave).transpose().expect("leave");
            assert!(file.exists());
        }
        let mtab = directory.path().join("mtab");
        symlink("/proc/self/mounts", &mtab).expect("a link");
        assert!(MountStage::enter(empty(), &spec(&[&mtab]), &bundle).expect("enter").is_none());
    }
}
