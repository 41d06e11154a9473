//! The [`Engine`] itself: its state, and what its operations share.
//!
//! `open` creates it. The operations on containers are in `container`, one file each. Images, networks, volumes and
//! events have their own types, which the engine hands out.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use nix::sys::statfs;
use parking_lot::Mutex;
use swarm_base::error::Result;
use swarm_events::EventBus;
use swarm_image::{Digest, ImageStore, ImageUser};
use swarm_oci::apparmor;
use swarm_oci::cgroup::{CgroupLayout, LimitSupport};
use swarm_shim::ReadOnlyExecutable;

use crate::config::EngineConfig;
use crate::container::exec::exec_instance::Execs;
use crate::container::{Container, ContainerId, Registry};
use crate::lessor::Leases;
use crate::needs::Needs;
use crate::network::Networks;
use crate::plugin::Plugins;
use crate::volume::Volumes;

/// The container engine; clones share the same engine.
#[derive(Clone)]
pub struct Engine {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) config: EngineConfig,
    /// `config` with the changes of [`Engine::reload`].
    pub(crate) reloaded: Mutex<Arc<EngineConfig>>,
    pub(crate) executable: ReadOnlyExecutable,
    pub(crate) images: ImageStore,
    pub(crate) volumes: Volumes,
    pub(crate) plugins: Arc<Plugins>,
    pub(crate) events: EventBus,
    pub(crate) networks: Networks,
    pub(crate) leases: Leases,
    pub(crate) needs: Needs,
    /// Set once the running containers are known.
    pub(crate) dns: OnceLock<swarm_dns::Supervisor>,
    pub(crate) cgroups: CgroupLayout,
    pub(crate) limit_support: LimitSupport,
    pub(crate) containers: Arc<Mutex<Registry>>,
    pub(crate) execs: Execs,
    pub(crate) scratch_removals: tokio_util::task::TaskTracker,
    /// Set once the machine shuts down.
    pub(crate) is_shutting_down: AtomicBool,
}

impl Engine {
    /// The settings that the engine was opened with.
    pub fn config(&self) -> &EngineConfig {
        &self.inner.config
    }

    /// The settings with the changes of [`Engine::reload`].
    pub fn current_config(&self) -> Arc<EngineConfig> {
        self.inner.reloaded.lock().clone()
    }

    /// Takes over the settings that dockerd reloads: the runtimes and some defaults. After an error nothing has changed.
    pub fn reload(&self, new: &EngineConfig) -> Result<()> {
        let mut config = self.inner.config.clone();
        config.runtimes.clone_from(&new.runtimes);
        config.default_runtime.clone_from(&new.default_runtime);
        config.defaults.shm_size = new.defaults.shm_size;
        config.defaults.ipc_mode.clone_from(&new.defaults.ipc_mode);
        config.defaults.cgroupns_mode = new.defaults.cgroupns_mode;
        config.defaults.stop_timeout = new.defaults.stop_timeout;
        config.check()?;
        *self.inner.reloaded.lock() = Arc::new(config);
        Ok(())
    }

    /// The images.
    pub fn images(&self) -> &ImageStore {
        &self.inner.images
    }

    /// The plugins.
    pub fn plugins(&self) -> &Plugins {
        &self.inner.plugins
    }

    /// The volumes.
    pub fn volumes(&self) -> &Volumes {
        &self.inner.volumes
    }

    /// The networks.
    pub fn networks(&self) -> &Networks {
        &self.inner.networks
    }

    /// The full ID of the container that `reference` (ID, unique prefix or name) refers to.
    pub fn resolve(&self, reference: &str) -> Result<ContainerId> {
        self.container(reference).map(|container| container.id.clone())
    }

    pub(crate) fn container(&self, reference: &str) -> Result<Arc<Container>> {
        let found = self.with_registry(|registry| registry.resolve(reference));
        found.or_else(|error| self.linked_as(reference).ok_or(error))
    }

    pub(crate) fn containers(&self) -> Vec<Arc<Container>> {
        self.with_registry(|registry| registry.all())
    }

    pub(crate) fn with_registry<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        let mut registry = self.inner.containers.lock();
        work(&mut registry)
    }

    /// The containers that were created from an image or mount it, which matter when the image is removed.
    pub fn image_users(&self, image: &Digest) -> Vec<ImageUser> {
        self.all_image_users(|id| id == image.as_str()).into_values().flatten().collect()
    }

    /// The containers by the ID of their image, for the images that `wanted` accepts.
    pub fn all_image_users(
        &self,
        wanted: impl Fn(&str) -> bool,
    ) -> HashMap<String, Vec<ImageUser>> {
        let mut users: HashMap<String, Vec<ImageUser>> = HashMap::new();
        for container in self.containers() {
            container.read(|record| {
                let mounted = record.mounted_images().map(|(_, id)| id);
                let images: BTreeSet<_> = mounted.chain([record.image_id.as_str()]).collect();
                for image in images.into_iter().filter(|image| wanted(image)) {
                    let container = record.id.to_string();
                    let user = ImageUser { container, running: record.is_running() };
                    users.entry(image.to_owned()).or_default().push(user);
                }
            });
        }
        users
    }

    /// The events of containers, images and volumes.
    pub fn events(&self) -> &EventBus {
        &self.inner.events
    }

    /// The default confinement of containers, as `docker info` shows it.
    pub fn security_options(&self) -> Vec<String> {
        let apparmor = apparmor::is_supported().then_some("name=apparmor");
        let config = &self.inner.config;
        let seccomp = match config.defaults.seccomp_profile.as_deref() {
            None => "name=seccomp,profile=builtin",
            Some("unconfined") => "name=seccomp,profile=unconfined",
            Some(_) => "name=seccomp,profile=custom",
        };
        let selinux = config.selinux.then_some("name=selinux");
        let privileges = config.defaults.no_new_privileges.then_some("name=no-new-privileges");
        [apparmor, Some(seccomp), selinux, privileges]
            .into_iter()
            .flatten()
            .map(str::to_owned)
            .collect()
    }

    /// Docker's name of the file system that holds the engine's data.
    pub fn backing_filesystem(&self) -> &'static str {
        let found =
            statfs::statfs(&self.inner.config.data_root).map(|found| found.filesystem_type());
        match found {
            Ok(statfs::BTRFS_SUPER_MAGIC) => "btrfs",
            Ok(statfs::EXT4_SUPER_MAGIC) => "extfs",
            Ok(statfs::F2FS_SUPER_MAGIC) => "f2fs",
            Ok(statfs::NFS_SUPER_MAGIC) => "nfs",
            Ok(statfs::OVERLAYFS_SUPER_MAGIC) => "overlayfs",
            Ok(statfs::TMPFS_MAGIC) => "tmpfs",
            Ok(statfs::XFS_SUPER_MAGIC) => "xfs",
            Ok(_) | Err(_) => "<unknown>",
        }
    }

    /// The names of this node's CDI devices, and why others were left out.
    pub fn cdi_devices(&self) -> (Vec<String>, Vec<String>) {
        swarm_oci::cdi::devices(&self.inner.config.cdi_spec_dirs)
    }

    /// The limits that containers can have on this machine.
    pub fn limit_support(&self) -> LimitSupport {
        self.inner.limit_support
    }
}

impl std::fmt::Debug for Engine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Engine").field("config", &self.inner.config).finish_non_exhaustive()
    }
}
