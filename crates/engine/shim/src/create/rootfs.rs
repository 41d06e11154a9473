//! Puts a container's root file system together, and makes it the root of this process.
//!
//! All mounts are made first, as detached trees. They are then attached through descriptors, so no path of the container
//! is ever looked up from the host's root.

use std::fs::File;
use std::io;
use std::path::Path;

use nix::mount::MsFlags;
use nix::sched::{CloneFlags, unshare};
use oci_spec::runtime::{Linux, Spec};
use swarm_files::mount_tree::{MountTree, Submounts};
use swarm_oci::spec::mounts::has_bound_dev;

use super::devices;
use super::masks::{self, Masks};
use super::mount_namespace::{self, EmptyNamespace, WayBack};
use super::mounts::{self, ALL_PRIVATE, NewMount};
use crate::failure::{During as _, Failure};

const NAMESPACE: &str = "mount namespace";
const ROOT: &str = "error preparing rootfs";

pub(super) struct Rootfs<'a> {
    spec: &'a Spec,
    linux: &'a Linux,
    label: Option<&'a str>,
    root: MountTree,
    mounts: Vec<NewMount>,
    /// The destinations of the shared binds.
    shared: Vec<&'a Path>,
    masks: Masks,
}

impl<'a> Rootfs<'a> {
    /// Moves this process to a new mount namespace, and makes the container's mounts there.
    pub(super) fn mount(
        spec: &'a Spec,
        linux: &'a Linux,
        label: Option<&'a str>,
        empty: Option<EmptyNamespace>,
    ) -> Result<Self, Failure> {
        // Hooks are programs of the host. Below a shared bind, a failed attempt would leave mounts on the host.
        let needs_host = spec.hooks().is_some() || !shared_binds(spec).is_empty();
        if let Some(empty) = empty.filter(|_| !needs_host) {
            let way_back = WayBack::open().during(NAMESPACE)?;
            let rootfs = Self::open(spec, linux, label)?;
            if rootfs.attach(&empty.enter_copy().during(NAMESPACE)?).is_ok() {
                return Ok(rootfs);
            }
            // The kernel refuses a bind that contains the file of a mount namespace, as `/run` does on a host with
            // snaps. A copy of the host's namespace lacks those files.
            way_back.take().during(NAMESPACE)?;
        }

        unshare(CloneFlags::CLONE_NEWNS).during(NAMESPACE)?;
        // Shared binds must be made while their sources are still the peers of the host's mounts.
        let rootfs = Self::open(spec, linux, label)?;
        mount_namespace::protect_host().during(NAMESPACE)?;
        rootfs.attach(&root_path(spec).and_then(File::open).during(ROOT)?)?;
        Ok(rootfs)
    }

    /// Changes this process's root, and protects what the container may not read or write.
    pub(super) fn enter(mut self) -> Result<(), Failure> {
        mount_namespace::replace_root(&self.root).during("pivot_root")?;
        for mount in &self.mounts {
            mount.seal(&self.mounts)?;
        }
        if self.spec.root().as_ref().and_then(|root| root.readonly()) == Some(true) {
            self.root.restrict(MsFlags::MS_RDONLY).during(ROOT)?;
        }
        for path in self.unshared(self.linux.readonly_paths()) {
            masks::make_read_only(&self.root, path)
                .during(format_args!("can't make {path:?} read-only"))?;
        }
        for path in self.unshared(self.linux.masked_paths()) {
            self.masks.hide(&self.root, path).during(format_args!("can't mask {path:?}"))?;
        }
        if !self.shared.is_empty() {
            self.root.set_propagation(MsFlags::MS_SHARED).during(ROOT)?;
        }
        Ok(())
    }

    pub(super) fn tree(&self) -> &MountTree {
        &self.root
    }

    /// The SELinux label of new file systems.
    pub(super) fn label(&self) -> Option<&str> {
        self.label
    }

    /// Whether a mount at this path would appear on the host.
    pub(super) fn is_shared(&self, path: &Path) -> bool {
        self.shared.iter().any(|bind| path.starts_with(bind))
    }

    fn unshared(&self, paths: &'a Option<Vec<String>>) -> Vec<&'a Path> {
        paths.iter().flatten().map(Path::new).filter(|path| !self.is_shared(path)).collect()
    }

    fn open(spec: &'a Spec, linux: &'a Linux, label: Option<&'a str>) -> Result<Self, Failure> {
        let root =
            MountTree::bind(root_path(spec).during(ROOT)?, Submounts::Included).during(ROOT)?;
        root.set_propagation(ALL_PRIVATE).during(ROOT)?;

        let mut wanted = spec.mounts().clone().unwrap_or_default();
        mounts::bind_host_cgroups(&mut wanted, linux);
        let mounts = wanted.iter().map(|mount| NewMount::open(mount.clone(), label));
        let mounts = mounts.collect::<Result<_, _>>()?;
        let masks = Masks::open(&wanted, label).during(ROOT)?;
        Ok(Self { spec, linux, label, root, mounts, shared: shared_binds(spec), masks })
    }

    fn attach(&self, mount_point: &File) -> Result<(), Failure> {
        self.root.attach(mount_point).during(ROOT)?;
        for mount in &self.mounts {
            mount.attach(&self.root)?;
        }
        if has_bound_dev(self.spec) { Ok(()) } else { devices::create(&self.root, self.linux) }
    }
}

fn root_path(spec: &Spec) -> io::Result<&Path> {
    Ok(spec.root().as_ref().ok_or(io::ErrorKind::NotFound)?.path())
}

fn shared_binds(spec: &Spec) -> Vec<&Path> {
    let shared = spec.mounts().iter().flatten().filter(|mount| mounts::is_shared(mount));
    shared.map(|mount| mount.destination().as_path()).collect()
}
