//! The mounts of a container: binds, volumes, images and tmpfs from `--volume`, `--mount`, `--tmpfs` and the image.
//!
//! They are planned once, at creation, as mount points of the API, and anonymous volumes get their names then. Each
//! start resolves them to paths. Mirrors moby's `daemon/volumes.go` and the messages of its mount parser.

use std::collections::HashMap;
use std::fs;
use std::path::{Component, Path, PathBuf};

use bollard_stubs::models::{Mount, MountPoint, MountType};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_files::root::Root;
use swarm_oci::spec::mounts::{MountSource, ResolvedMount};

use super::destination::{self, Destinations};
use super::{
    Container, ContainerId, Record, bind_mode, files, mount_options, propagation, subpath,
};
use crate::engine::Engine;
use crate::volume::CreateVolume;

/// The kinds of mount points in the API.
const BIND: &str = "bind";
pub(super) const VOLUME: &str = "volume";
pub(super) const TMPFS: &str = "tmpfs";
pub(super) const IMAGE: &str = "image";

impl Engine {
    /// Plans the container's mounts and creates the volumes that they need. After an error the record lists the volumes
    /// that were created.
    pub(crate) fn plan_mounts(&self, record: &mut Record) -> Result<()> {
        let (inherited, mut points) = (std::mem::take(&mut record.mounts), Vec::new());
        let planned = self.add_mounts(record, &mut points).and_then(|()| {
            // The container's own mounts replace inherited ones.
            let is_free =
                |target: &Option<String>| points.iter().all(|own| own.destination != *target);
            record.inherited_mounts.retain(|mount| is_free(&mount.target));
            let inherited: Vec<_> =
                inherited.into_iter().filter(|point| is_free(&point.destination)).collect();
            points.extend(inherited);
            self.add_image_volumes(record, &mut points)
        });
        record.mounts = points;
        planned
    }

    fn add_mounts(&self, record: &Record, points: &mut Vec<MountPoint>) -> Result<()> {
        for bind in record.host.binds.iter().flatten() {
            self.add(points, self.parse_bind(bind)?)?;
        }
        for mount in record.host.mounts.iter().flatten() {
            let point = self.parse_mount(mount, &record.id)?;
            self.add(points, point)?;
        }
        for target in record.host.tmpfs.iter().flat_map(HashMap::keys) {
            let target = destination(target).map_err(Error::invalid)?;
            self.add(points, point(TMPFS, "", &target, true))?;
        }
        Ok(())
    }

    fn add_image_volumes(&self, record: &Record, points: &mut Vec<MountPoint>) -> Result<()> {
        for target in record.config.volumes.iter().flatten() {
            // Images have volumes such as `data` and `~/.m2`, which Docker mounts below the root.
            let target = destination(&format!("/{target}")).map_err(|why| {
                Error::invalid(format!("invalid volume specification: '{target}': {why}"))
            })?;
            if points.iter().any(|p| p.destination.as_deref() == Some(&target)) {
                continue;
            }
            let request =
                CreateVolume { made_for: Some(record.id.to_string()), ..CreateVolume::default() };
            let point = self.volume_point(request, &target, true)?;
            points.push(MountPoint { mode: Some(String::new()), ..point });
        }
        Ok(())
    }

    fn add(&self, points: &mut Vec<MountPoint>, point: MountPoint) -> Result<()> {
        let is_taken = points.iter().any(|other| other.destination == point.destination);
        let target = point.destination.clone().unwrap_or_default();
        points.push(point);
        if is_taken {
            return Err(Error::invalid(format!("Duplicate mount point: {target}")));
        }
        Ok(())
    }

    /// Parses `source:destination[:mode]`.
    fn parse_bind(&self, text: &str) -> Result<MountPoint> {
        let invalid = || Error::invalid(format!("invalid volume specification: '{text}'"));
        let mut parts = text.split(':');
        let (source, target) = match (parts.next(), parts.next()) {
            (Some(source), Some(target)) if !source.is_empty() => (source, target),
            _ => return Err(invalid()),
        };
        let mode = parts.next().unwrap_or_default();
        if parts.next().is_some() {
            return Err(invalid());
        }
        let kind = if source.starts_with('/') { BIND } else { VOLUME };
        let target = destination(target).map_err(|why| {
            let why = invalid_mount(kind, &why);
            Error::invalid(format!("invalid volume specification: '{text}': {why}"))
        })?;
        let bind_mode::BindMode { writable, propagation } = bind_mode::parse(mode)?;
        let mut point = if kind == BIND {
            // Docker creates the folder of a bind if it does not exist.
            if !Path::new(source).exists() {
                fs::create_dir_all(source).map_err(io_error(source))?;
            }
            self.bind_point(source, &target, writable)
        } else if !propagation.is_empty() {
            let why = invalid_mount(VOLUME, "field BindOptions must not be specified");
            return Err(Error::invalid(format!("invalid volume specification: '{text}': {why}")));
        } else {
            let request = CreateVolume { name: source.to_owned(), ..CreateVolume::default() };
            self.volume_point(request, &target, writable)?
        };
        if !mode.is_empty() {
            point.mode = Some(mode.to_owned());
        }
        if !propagation.is_empty() {
            point.propagation = Some(propagation.to_owned());
        }
        Ok(point)
    }

    fn parse_mount(&self, mount: &Mount, id: &ContainerId) -> Result<MountPoint> {
        let invalid = |kind: &str, why: &str| Error::invalid(invalid_mount(kind, why));
        let source = mount.source.as_deref().unwrap_or_default();
        let target = mount.target.as_deref().unwrap_or_default();
        let writable = mount.read_only != Some(true);
        let Some(kind) = mount.typ else {
            return Err(invalid("", "mount type unknown"));
        };
        let name = kind.to_string();
        if target.is_empty() {
            return Err(invalid(&name, "field Target must not be empty"));
        }
        let target = destination(target).map_err(|why| invalid(&name, &why))?;
        mount_options::check(mount)?;
        match kind {
            MountType::BIND => {
                if source.is_empty() {
                    return Err(invalid(&name, "field Source must not be empty"));
                }
                if !source.starts_with('/') {
                    let why = format!("invalid mount path: '{source}' mount path must be absolute");
                    return Err(invalid(&name, &why));
                }
                let options = mount.bind_options.as_ref();
                if !Path::new(source).exists() {
                    if options.and_then(|o| o.create_mountpoint) != Some(true) {
                        let why = format!("bind source path does not exist: {source}");
                        return Err(invalid(&name, &why));
                    }
                    fs::create_dir_all(source).map_err(io_error(source))?;
                }
                let mut point = self.bind_point(source, &target, writable);
                let propagation = options.and_then(|o| o.propagation).map(|p| p.to_string());
                if let Some(propagation) = propagation.filter(|text| !text.is_empty()) {
                    point.propagation = Some(propagation);
                }
                Ok(point)
            }
            MountType::VOLUME => {
                let request = CreateVolume {
                    made_for: Some(id.to_string()),
                    ..CreateVolume::of_mount(mount)
                };
                self.volume_point(request, &target, writable)
            }
            MountType::TMPFS => {
                if !source.is_empty() {
                    return Err(invalid(&name, "field Source must not be specified"));
                }
                Ok(point(TMPFS, "", &target, writable))
            }
            MountType::IMAGE => {
                if source.is_empty() {
                    return Err(invalid(&name, "field Source must not be empty"));
                }
                let image = self.inner.images.find(source, None)?;
                Ok(point(IMAGE, image.id.as_str(), &target, false))
            }
            _ => Err(invalid(&name, "mount type unknown")),
        }
    }

    fn bind_point(&self, source: &str, target: &str, writable: bool) -> MountPoint {
        let default = propagation::default_for(Path::new(source), &self.inner.config.data_root);
        let point = point(BIND, source, target, writable);
        MountPoint { propagation: Some(default.to_owned()), ..point }
    }

    fn volume_point(
        &self,
        request: CreateVolume,
        target: &str,
        writable: bool,
    ) -> Result<MountPoint> {
        let volume = self.volumes().volume_for(request, target)?;
        let mut point = point(VOLUME, &volume.mountpoint, target, writable);
        point.name = Some(volume.name);
        point.driver = Some(volume.driver);
        // Docker shows this mode for volumes that the user asked for, with or without SELinux.
        point.mode = Some("z".to_owned());
        Ok(point)
    }

    /// Prepares the sources of the mounts. Returns the mounts, and the working directory resolved among them.
    pub(crate) fn resolve_mounts(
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
                    let mut folder = self.mount_image(record, index)?;
                    if let Some(subpath) = mount_options::subpath(record, &target) {
                        let part = subpath::open(&folder, subpath)?;
                        folder = self.pin_subpath(&record.id, index, &part)?;
                    }
                    MountSource::Path(folder)
                }
                Some(VOLUME) => {
                    let name = point.name.as_deref().unwrap_or_default();
                    let mounted = self.volumes().mount(name, record.id.as_str());
                    let mut folder = mounted.map_err(|error| {
                        let path = point.source.as_deref().unwrap_or_default();
                        let message = format!("error while mounting volume '{path}': {error}");
                        Error::new(error.class(), message).with_source(error)
                    })?;
                    if let Some(subpath) = mount_options::subpath(record, &target) {
                        let part = subpath::open(&folder, subpath)?;
                        folder = self.pin_subpath(&record.id, index, &part)?;
                    }
                    if !skips_copy_up(record, point) {
                        self.volumes().fill(name, &folder, rootfs, &target)?;
                    }
                    let attributes = [
                        ("container", record.id.to_string()),
                        ("driver", point.driver.clone().unwrap_or_default()),
                        ("destination", target.display().to_string()),
                        ("read/write", (point.rw != Some(false)).to_string()),
                        ("propagation", point.propagation.clone().unwrap_or_default()),
                    ];
                    self.volumes().local().publish("mount", name, &attributes);
                    MountSource::Path(folder)
                }
                _ => {
                    let path = PathBuf::from(point.source.clone().unwrap_or_default());
                    if !path.exists() {
                        let why = format!("bind source path does not exist: {}", path.display());
                        return Err(Error::invalid(invalid_mount(BIND, &why)));
                    }
                    let wanted = point.propagation.as_deref().unwrap_or_default();
                    propagation::check(&path, wanted)?;
                    MountSource::Path(path)
                }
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

    /// Releases the volumes of a container whose run has ended, so that they can be unmounted.
    pub(crate) fn unmount_volumes(&self, record: &Record) -> Result<()> {
        self.unpin_subpaths(&record.id);
        let names = record.mounts.iter().filter_map(|point| point.name.as_deref());
        names
            .map(|name| self.volumes().local().unmount(name, record.id.as_str()))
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
                let users = self.volumes().users(name);
                users.into_iter().filter(|id| id != record.id.as_str()).collect()
            };
            if users(name).is_empty() {
                result = result.and(self.volumes().local().remove(name, true, &users));
            }
        }
        result
    }
}

/// The files that every container gets, except where the user mounts something else.
pub(super) fn default_files(container: &Container, record: &Record) -> Vec<ResolvedMount> {
    let of_user = |path: &Path| {
        record.mounts.iter().any(|m| m.destination.as_deref().map(Path::new) == Some(path))
    };
    let files = files::NAMES.iter().map(|name| (Path::new("/etc").join(name), name));
    let wanted = files.filter(|(destination, _)| !of_user(destination));
    wanted
        .map(|(destination, name)| ResolvedMount {
            destination,
            source: MountSource::Path(container.folder.join(name)),
            read_only: record.host.readonly_rootfs == Some(true),
            read_only_below: false,
            propagation: "rprivate".to_owned(),
            recursive: true,
        })
        .collect()
}

fn point(kind: &str, source: &str, target: &str, writable: bool) -> MountPoint {
    MountPoint {
        typ: Some(kind.to_owned()),
        name: None,
        source: Some(source.to_owned()),
        destination: Some(target.to_owned()),
        driver: None,
        mode: Some(String::new()),
        rw: Some(writable),
        propagation: Some(String::new()),
    }
}

/// Docker's message for an invalid mount.
fn invalid_mount(kind: &str, why: &str) -> String {
    format!("invalid mount config for type \"{kind}\": {why}")
}

/// The cleaned path of a destination in the container, or why it is invalid. It must be absolute and not the root.
pub(super) fn destination(target: &str) -> std::result::Result<String, String> {
    let path = Path::new(target);
    if !path.is_absolute() {
        return Err(format!("invalid mount path: '{target}' mount path must be absolute"));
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
        return Err("invalid specification: destination can't be '/'".to_owned());
    }
    Ok(clean.to_string_lossy().into_owned())
}

/// The mounts as `docker inspect` and `docker ps` show them: all except those of `--tmpfs`, which are shown elsewhere.
pub(super) fn shown_mounts(record: &Record) -> Vec<MountPoint> {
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

/// Options of a tmpfs from `--tmpfs` or `--mount type=tmpfs`.
fn tmpfs_options(record: &Record, target: &Path) -> Vec<String> {
    if let Some(options) = by_tmpfs_flag(record, target) {
        return options.split(',').filter(|o| !o.is_empty()).map(str::to_owned).collect();
    }
    mount_options::tmpfs(record, target)
}

pub(super) fn skips_copy_up(record: &Record, point: &MountPoint) -> bool {
    let target = Path::new(point.destination.as_deref().unwrap_or_default());
    let options = mount_options::mount_at(record, target).and_then(|it| it.volume_options.as_ref());
    let no_copy = options.is_some_and(|options| options.no_copy == Some(true));
    let mode = point.mode.as_deref().unwrap_or_default();
    no_copy || mode.split(',').any(|flag| flag == "nocopy")
}

/// Whether the volume is anonymous: it comes from the image or from a mount without a source.
pub(super) fn is_anonymous(record: &Record, point: &MountPoint) -> bool {
    let Some(name) = point.name.as_deref() else { return false };
    let in_binds = record.host.binds.iter().flatten().any(|b| b.split(':').next() == Some(name));
    let in_mounts = record.mount_specs().any(|m| m.source.as_deref() == Some(name));
    !in_binds && !in_mounts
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
