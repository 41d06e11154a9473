//! Resolves the mount points of a container that starts to paths on the host, and releases its volumes afterwards.

use std::path::{Path, PathBuf};

use bollard_stubs::models::MountPoint;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::{aside, user_path};
use swarm_files::root::Root;
use swarm_oci::spec::mounts::{MountSource, ResolvedMount};

use super::destination::Destinations;
use super::{
    BIND, IMAGE, MissingBindSource, Mounts, TMPFS, VOLUME, by_tmpfs_flag, default_files,
    destination, invalid_mount, is_anonymous, mount_options, skips_copy_up, subpath,
};
use crate::container::{Container, Record};
use crate::propagation;

impl Mounts {
    /// Prepares the sources of the mounts. Returns the mounts, and the working directory resolved among them.
    pub(crate) fn resolve(
        &self,
        container: &Container,
        record: &Record,
        rootfs: &Path,
        root: &Root,
        mut implied: Vec<ResolvedMount>,
    ) -> Result<(Vec<ResolvedMount>, PathBuf)> {
        // The mounts that other options imply give way to the user's.
        let targets = || record.mounts.iter().filter_map(|point| point.destination.as_deref());
        implied.retain(|mount| targets().all(|target| mount.destination != Path::new(target)));
        let mut resolved = default_files(container, record);
        resolved.append(&mut implied);

        for (index, point) in record.mounts.iter().enumerate() {
            let target = PathBuf::from(point.destination.clone().unwrap_or_default());
            let source = match point.typ.as_deref() {
                Some(TMPFS) => MountSource::Tmpfs(tmpfs_options(record, &target)),
                Some(IMAGE) => {
                    let directory = self.mount_image(record, index)?;
                    MountSource::Path(self.narrow_to_subpath(record, index, &target, directory)?)
                }
                Some(VOLUME) => {
                    MountSource::Path(self.volume_source(record, index, &target, rootfs)?)
                }
                _ => MountSource::Path(bind_source(point)?),
            };
            let propagation = point.propagation.clone().filter(|p| !p.is_empty());
            let submounts = mount_options::submounts(record, &target);
            resolved.push(ResolvedMount {
                destination: target,
                source,
                read_only: point.rw == Some(false),
                read_only_below: submounts.read_only,
                propagation: propagation.unwrap_or_else(|| "rprivate".to_owned()),
                recursive: submounts.included,
            });
        }
        resolved.extend(self.memory_mounts(record));

        // A mount inside another one must be made after it.
        resolved.sort_by_key(|mount| mount.destination.components().count());
        let mut destinations = Destinations::new(root);
        for mount in &mut resolved {
            let source = match &mount.source {
                MountSource::Path(path) => Some(path.as_path()),
                MountSource::Tmpfs(_) => None,
            };
            let wanted = mount.destination.display().to_string();
            // With a subpath, the source of a volume may be a file too.
            if is_volume(record, &mount.destination)
                && source.is_some_and(user_path::is_dir)
                && destinations.is_file(&mount.destination).map_err(io_error(&wanted))?
            {
                return Err(Error::invalid(format!(
                    "cannot mount volume over existing file, file exists {wanted}"
                )));
            }
            mount.destination =
                destinations.add(&mount.destination, source).map_err(io_error(&wanted))?;
            let is_procfs = || source.is_some_and(destination::is_procfs);
            if let Some(why) = destination::refusal(&mount.destination, is_procfs) {
                return Err(Error::invalid(format!(
                    "error mounting to rootfs at \"{wanted}\": {why}"
                )));
            }
        }

        let working_dir = record.config.working_dir.as_deref().filter(|dir| !dir.is_empty());
        let working_dir = Path::new(working_dir.unwrap_or("/"));
        let working_dir =
            destinations.resolve(working_dir).map_err(io_error(working_dir.display()))?;
        Ok((resolved, working_dir))
    }

    /// Mounts the volume of the mount point with this index, and returns the directory to bind.
    fn volume_source(
        &self,
        record: &Record,
        index: usize,
        target: &Path,
        rootfs: &Path,
    ) -> Result<PathBuf> {
        let point = &record.mounts[index];
        let name = point.name.as_deref().unwrap_or_default();
        let directory = self.volumes.mount(name, record.id.as_str()).map_err(|error| {
            let path = point.source.as_deref().unwrap_or_default();
            let message = format!("error while mounting volume '{path}': {error}");
            Error::new(error.class(), message).with_source(error)
        })?;

        let directory = self.narrow_to_subpath(record, index, target, directory)?;
        if !skips_copy_up(record, point) {
            self.volumes.fill(name, &directory, rootfs, target)?;
        }

        let attributes = [
            ("container", record.id.to_string()),
            ("driver", point.driver.clone().unwrap_or_default()),
            ("destination", target.display().to_string()),
            ("read/write", (point.rw != Some(false)).to_string()),
            ("propagation", point.propagation.clone().unwrap_or_default()),
        ];
        self.volumes.local().publish("mount", name, &attributes);
        Ok(directory)
    }

    /// Returns the pinned subpath of `directory` if the mount at `target` asks for one, and otherwise `directory`.
    fn narrow_to_subpath(
        &self,
        record: &Record,
        index: usize,
        target: &Path,
        directory: PathBuf,
    ) -> Result<PathBuf> {
        let Some(subpath) = mount_options::subpath(record, target) else { return Ok(directory) };
        let part = subpath::open(&directory, subpath)?;
        self.pin_subpath(&record.id, index, &part)
    }

    /// Releases the volumes of a container whose run has ended, so that they can be unmounted.
    pub(crate) fn unmount_volumes(&self, record: &Record) -> Result<()> {
        self.unpin_subpaths(&record.id);
        let names = record.mounts.iter().filter_map(|point| point.name.as_deref());
        names
            .map(|name| self.volumes.local().unmount(name, record.id.as_str()))
            .fold(self.unmount_images(record), Result::and)
    }

    /// Releases the volumes of a container that is being removed. With `anonymous`, this also removes its anonymous
    /// volumes that no other container uses.
    pub(crate) fn release_volumes(&self, record: &Record, anonymous: bool) -> Result<()> {
        let mut result = self.unmount_volumes(record);
        if !anonymous {
            return result;
        }
        for point in &record.mounts {
            let Some(name) = point.name.as_deref().filter(|_| is_anonymous(record, point)) else {
                continue;
            };
            let users = |name: &str| -> Vec<String> {
                let users = self.volumes.users(name);
                users.into_iter().filter(|id| id != record.id.as_str()).collect()
            };
            if users(name).is_empty() {
                result = result.and(self.volumes.local().remove(name, true, &users));
            }
        }
        result
    }

    /// Unmounts the volumes and the root of a container that does not run, unless a copy still needs them. The root is
    /// last, since it tells the next daemon that something is left.
    pub(crate) async fn unmount_files(&self, container: &Container) {
        if !container.copies.is_empty() {
            return;
        }
        self.volumes.unmount_plugin_volumes(container.id.as_str()).await;
        if let Err(error) = self.unmount_volumes(&container.record()) {
            tracing::warn!(container.id = %container.id, %error, "unmounting volumes failed");
        }
        if let Err(error) = aside(|| container.overlay.unmount()) {
            tracing::warn!(container.id = %container.id, %error, "unmounting failed");
        }
    }
}

/// The source of a bind, which must exist and allow the bind's propagation.
fn bind_source(point: &MountPoint) -> Result<PathBuf> {
    let path = PathBuf::from(point.source.clone().unwrap_or_default());
    if !user_path::exists(&path) {
        let why = format!("bind source path does not exist: {}", path.display());
        let cause = MissingBindSource(path.display().to_string());
        return Err(Error::invalid(invalid_mount(BIND, &why)).with_source(cause));
    }
    propagation::check(&path, point.propagation.as_deref().unwrap_or_default())?;
    Ok(path)
}

/// Options of a tmpfs from `--tmpfs` or `--mount type=tmpfs`.
fn tmpfs_options(record: &Record, target: &Path) -> Vec<String> {
    if let Some(options) = by_tmpfs_flag(record, target) {
        return options.split(',').filter(|o| !o.is_empty()).map(str::to_owned).collect();
    }
    mount_options::tmpfs(record, target)
}

/// Whether the user has asked for a volume at this destination.
fn is_volume(record: &Record, destination: &Path) -> bool {
    record.mounts.iter().any(|point| {
        point.typ.as_deref() == Some(VOLUME)
            && point.destination.as_deref().map(Path::new) == Some(destination)
    })
}
