//! The volumes of plugins in the life of a container.
//!
//! Plugins are called before and after the steps that plan and resolve mounts, which only read the outcome. Nothing but
//! the container's own operation lock is held meanwhile.

use std::path::{Path, PathBuf};

use bollard_stubs::models::{ContainerConfig, HostConfig, MountPoint, MountType, Volume};
use swarm_archive::tarball::inside;
use swarm_base::error::{Error, Result};
use swarm_blocking::{aside, user_path};
use swarm_image::Digest;

use super::driver::{Driver, Reported};
use super::records::Mounted;
use super::verbs::{describe, is_plugin, lookup_failed};
use crate::plugin::{Failure, Kind};
use crate::volume::store::ANONYMOUS_LABEL;
use crate::volume::{CreateVolume, Volumes, copy_up};

impl Volumes {
    /// Creates the volumes of a new container that belong to plugins.
    pub(crate) async fn create_plugin_volumes(
        &self,
        id: &str,
        config: &ContainerConfig,
        host: &HostConfig,
    ) -> Result<()> {
        for (target, mut request) in requests(config, host) {
            if request.name.is_empty() && is_plugin(&request.driver) {
                request.name = anonymous_name(id, &target);
                request.labels.insert(ANONYMOUS_LABEL.to_owned(), String::new());
            }
            self.create_in_plugin(&request).await?;
        }
        Ok(())
    }

    /// Removes the anonymous volumes of plugins that were made for a container, which is gone or was never complete.
    pub(crate) async fn remove_plugin_volumes(
        &self,
        id: &str,
        config: &ContainerConfig,
        host: &HostConfig,
    ) {
        for (target, _) in requests(config, host) {
            let name = anonymous_name(id, &target);
            if self.of_plugins.get(&name).is_some()
                && let Err(error) = self.remove(&name, false).await
            {
                tracing::warn!(container.id = %id, %error, "an anonymous volume stays");
            }
        }
    }

    /// The volume that [`Volumes::create_plugin_volumes`] provided for this request, or else a local one.
    pub(crate) fn volume_for(&self, request: CreateVolume, target: &str) -> Result<Volume> {
        let name = match &request.made_for {
            Some(id) if request.name.is_empty() => anonymous_name(id, target),
            _ => request.name.clone(),
        };
        match self.of_plugins.get(&name) {
            Some(record) => Ok(describe(record, Reported::default())),
            None => self.local.create(request),
        }
    }

    /// Asks the plugins to mount the container's volumes. After an error, some may be mounted.
    pub(crate) async fn mount_plugin_volumes(
        &self,
        container: &str,
        mounts: &[MountPoint],
    ) -> Result<()> {
        for (name, driver) in mounts.iter().filter_map(of_plugin) {
            let mounted = self.mount_plugin_volume(name, driver, container).await;
            mounted.map_err(|error| {
                Error::new(error.class(), format!("error while mounting volume '{name}': {error}"))
            })?;
        }
        Ok(())
    }

    /// Tells the plugins that the container no longer needs their volumes.
    pub(crate) async fn unmount_plugin_volumes(&self, container: &str) {
        let store = &self.of_plugins;
        for (name, Mounted { driver, .. }) in store.mounts(container) {
            let _turn = store.turn(&name).await;
            let unmounted = async {
                let plugin = self.plugins.find(&driver, Kind::Volume).await?;
                Result::Ok(Driver(plugin).unmount(&name, container).await?)
            };
            if let Err(error) = unmounted.await.and(store.note(container, &name, None)) {
                tracing::warn!(container.id = container, volume = name, %error, "unmounting failed");
            }
            let attributes = [("container", container.to_owned()), ("driver", driver)];
            self.local.publish("unmount", &name, &attributes);
        }
    }

    /// Waits until a volume of any driver is mounted and answers, so that [`mount`](Self::mount) does not block.
    pub(crate) async fn reach(&self, name: &str, container: &str) -> Result<()> {
        match self.of_plugins.directory(name, container) {
            Some(directory) => user_path::reach(&directory).await,
            None => self.local.reach(name, container).await,
        }
    }

    /// Prepares a volume of any driver for a container; returns the directory to bind.
    pub(crate) fn mount(&self, name: &str, container: &str) -> Result<PathBuf> {
        match self.of_plugins.directory(name, container) {
            Some(directory) => Ok(directory),
            None => self.local.mount(name, container),
        }
    }

    /// Fills the empty directory `into` of a volume of any driver with what the container's root has at `inside`.
    pub(crate) fn fill(&self, name: &str, into: &Path, rootfs: &Path, inside: &Path) -> Result<()> {
        if self.of_plugins.get(name).is_none() {
            return self.local.copy_up_into(name, into, rootfs, inside);
        }
        let filled = aside(|| copy_up::copy_into_empty(rootfs, inside, into));
        filled.map_err(swarm_base::error::io(format!("fill volume {name}")))
    }

    async fn mount_plugin_volume(&self, name: &str, driver: &str, container: &str) -> Result<()> {
        let store = &self.of_plugins;
        if store.directory(name, container).is_some() {
            return Ok(());
        }
        let plugin = self.plugins.expect(driver, Kind::Volume).await;
        let plugin = Driver(plugin.map_err(lookup_failed(driver))?);
        let _turn = store.turn(name).await;
        let mounted = |directory| Some(Mounted { driver: driver.to_owned(), directory });
        // Noted first, so that a mount is undone even if its answer never arrives.
        store.note(container, name, mounted(None))?;
        match plugin.mount(name, container).await {
            Ok(directory) => store.note(container, name, mounted(Some(directory))),
            Err(failure @ (Failure::Refused(_) | Failure::Unreachable(_))) => {
                store.note(container, name, None).and(Err(failure.into()))
            }
            Err(failure) => Err(failure.into()),
        }
    }
}

/// The name of a container's anonymous volume in a plugin. It is derived, so that no step has to pass it on.
fn anonymous_name(container: &str, target: &str) -> String {
    let key = format!("{container}/{}", inside(Path::new(target)).display());
    Digest::of(key.as_bytes()).hex().to_owned()
}

/// The name and the driver of a mount's volume, if it belongs to a plugin.
fn of_plugin(point: &MountPoint) -> Option<(&str, &str)> {
    Some((point.name.as_deref()?, point.driver.as_deref().filter(|driver| is_plugin(driver))?))
}

/// The volumes that a container asks for, with their targets.
fn requests(config: &ContainerConfig, host: &HostConfig) -> Vec<(String, CreateVolume)> {
    let default = |name: &str| CreateVolume {
        name: name.to_owned(),
        driver: host.volume_driver.clone().unwrap_or_default(),
        ..CreateVolume::default()
    };
    let mut requests = Vec::new();
    let mut taken: Vec<&str> = host.tmpfs.iter().flatten().map(|(path, _)| &**path).collect();
    for bind in host.binds.iter().flatten() {
        let mut parts = bind.split(':');
        let (Some(source), Some(target)) = (parts.next(), parts.next()) else { continue };
        taken.push(target);
        if !source.is_empty() && !source.starts_with('/') {
            requests.push((target.to_owned(), default(source)));
        }
    }
    for mount in host.mounts.iter().flatten() {
        let target = mount.target.as_deref().unwrap_or_default();
        taken.push(target);
        if mount.typ == Some(MountType::VOLUME) {
            requests.push((target.to_owned(), CreateVolume::of_mount(mount)));
        }
    }
    let is_taken = |target: &str| taken.iter().any(|other| Path::new(other) == Path::new(target));
    let own = config.volumes.iter().flatten().filter(|target| !is_taken(target));
    requests.extend(own.map(|target| (target.clone(), default(""))));
    requests
}
