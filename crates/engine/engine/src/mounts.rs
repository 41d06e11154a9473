//! The mounts of a container: binds, volumes, images and tmpfs from `--volume`, `--mount`, `--tmpfs` and the image.
//!
//! They are planned once, at creation, as mount points of the API, and anonymous volumes get their names then. Each
//! start resolves them to paths. Mirrors moby's `daemon/volumes.go` and the messages of its mount parser.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod bind_mode;
pub(crate) mod destination;
mod image_mounts;
#[allow(clippy::disallowed_methods, reason = "the files are the daemon's own")]
pub(crate) mod memory_files;
pub(crate) mod mount_options;
mod plan;
pub(crate) mod reach;
mod resolve;
pub(crate) mod subpath;
mod volumes_from;

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use bollard_stubs::models::MountPoint;
use swarm_image::ImageStore;
use swarm_oci::spec::mounts::{MountSource, ResolvedMount};

use crate::container::{Container, Containers, Record};
use crate::machine::Machine;
use crate::networking::files;
use crate::volume::Volumes;

/// The kinds of mount points in the API.
const BIND: &str = "bind";
pub(crate) const VOLUME: &str = "volume";
pub(crate) const TMPFS: &str = "tmpfs";
pub(crate) const IMAGE: &str = "image";

/// The source of the error for a bind mount of a path that does not exist.
#[derive(Debug, thiserror::Error)]
#[error("no such file or directory")]
pub struct MissingBindSource(pub String);

/// Plans the mounts of containers, and mounts their sources on the host.
#[derive(Clone)]
pub(crate) struct Mounts {
    machine: Arc<Machine>,
    containers: Containers,
    images: ImageStore,
    volumes: Arc<Volumes>,
}

impl Mounts {
    pub(crate) fn new(
        machine: Arc<Machine>,
        containers: Containers,
        images: ImageStore,
        volumes: Arc<Volumes>,
    ) -> Self {
        Self { machine, containers, images, volumes }
    }

    /// The directories below the root of a container with this image, the top one first.
    pub(crate) fn lower_dirs(&self, image_id: &str) -> swarm_base::error::Result<Vec<PathBuf>> {
        let mut layers = self.images.lower_dirs(image_id)?;
        layers.push(self.machine.config.base_layer());
        Ok(layers)
    }
}

/// The files that every container gets, except where the user mounts something else.
pub(crate) fn default_files(container: &Container, record: &Record) -> Vec<ResolvedMount> {
    let of_user = |path: &Path| {
        record.mounts.iter().any(|m| m.destination.as_deref().map(Path::new) == Some(path))
    };
    let files = files::NAMES.iter().map(|name| (Path::new("/etc").join(name), name));
    let wanted = files.filter(|(destination, _)| !of_user(destination));
    wanted
        .map(|(destination, name)| ResolvedMount {
            destination,
            source: MountSource::Path(container.directory.join(name)),
            read_only: record.host.readonly_rootfs == Some(true),
            read_only_below: false,
            propagation: "rprivate".to_owned(),
            recursive: true,
        })
        .collect()
}

/// Why nothing can be mounted at a path in a container.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DestinationError {
    #[error("invalid mount path: '{0}' mount path must be absolute")]
    Relative(String),
    #[error("invalid specification: destination can't be '/'")]
    Root,
}

/// The cleaned path of a destination in the container, or why it is invalid. It must be absolute and not the root.
pub(crate) fn destination(target: &str) -> Result<String, DestinationError> {
    let path = Path::new(target);
    if !path.is_absolute() {
        return Err(DestinationError::Relative(target.to_owned()));
    }
    let mut clean = PathBuf::from("/");
    for component in path.components() {
        match component {
            Component::Normal(part) => clean.push(part),
            Component::ParentDir => drop(clean.pop()),
            _ => {}
        }
    }
    if clean == Path::new("/") {
        return Err(DestinationError::Root);
    }
    Ok(clean.to_string_lossy().into_owned())
}

/// The mounts as `docker inspect` and `docker ps` show them: all except those of `--tmpfs`, which are shown elsewhere.
pub(crate) fn shown_mounts(record: &Record) -> Vec<MountPoint> {
    let by_flag = |mount: &MountPoint| {
        let target = mount.destination.as_deref().unwrap_or_default();
        mount.typ.as_deref() == Some(TMPFS) && by_tmpfs_flag(record, Path::new(target)).is_some()
    };
    let mut shown: Vec<_> = record.mounts.iter().filter(|mount| !by_flag(mount)).cloned().collect();
    // In the record, only volumes have a name.
    for point in shown.iter_mut().filter(|point| point.typ.as_deref() == Some(IMAGE)) {
        let target = Path::new(point.destination.as_deref().unwrap_or_default());
        point.name = mount_options::mount_at(record, target).and_then(|mount| mount.source.clone());
    }
    shown
}

/// The options of the `--tmpfs` flag that this mount comes from.
fn by_tmpfs_flag<'a>(record: &'a Record, target: &Path) -> Option<&'a str> {
    let flags = record.host.tmpfs.iter().flatten();
    let mut made =
        flags.filter(|(path, _)| destination(path).is_ok_and(|p| Path::new(&p) == target));
    made.next().map(|(_, options)| options.as_str())
}

pub(crate) fn skips_copy_up(record: &Record, point: &MountPoint) -> bool {
    let target = Path::new(point.destination.as_deref().unwrap_or_default());
    let options = mount_options::mount_at(record, target).and_then(|it| it.volume_options.as_ref());
    let no_copy = options.is_some_and(|options| options.no_copy == Some(true));
    let mode = point.mode.as_deref().unwrap_or_default();
    no_copy || mode.split(',').any(|flag| flag == "nocopy")
}

/// Whether the volume is anonymous: it comes from the image or from a mount without a source.
pub(crate) fn is_anonymous(record: &Record, point: &MountPoint) -> bool {
    let Some(name) = point.name.as_deref() else { return false };
    let in_binds = record.host.binds.iter().flatten().any(|b| b.split(':').next() == Some(name));
    let in_mounts = record.mount_specs().any(|m| m.source.as_deref() == Some(name));
    !in_binds && !in_mounts
}

/// Docker's message for an invalid mount.
fn invalid_mount(kind: &str, why: &str) -> String {
    format!("invalid mount config for type \"{kind}\": {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleans_destinations() {
        let check = |text: &str, expect: Option<&str>| {
            assert_eq!(destination(text).ok().as_deref(), expect);
        };
        check("/data", Some("/data"));
        check("/a/../b//c/", Some("/b/c"));
        check("/", None);
        check("/a/..", None);
        check("data", None);
    }
}
