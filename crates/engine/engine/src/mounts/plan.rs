//! Plans the mounts of a new container as mount points of the API, and creates the volumes that they need.

use std::collections::HashMap;
use std::path::Path;

use bollard_stubs::models::{Mount, MountPoint, MountType};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::user_path;

use super::{
    BIND, IMAGE, MissingBindSource, Mounts, TMPFS, VOLUME, bind_mode, destination, invalid_mount,
    mount_options,
};
use crate::container::{ContainerId, Record};
use crate::propagation;
use crate::volume::CreateVolume;

impl Mounts {
    /// Plans the container's mounts and creates the volumes that they need. After an error the record lists the volumes
    /// that were created.
    pub(crate) fn plan(&self, record: &mut Record) -> Result<()> {
        let inherited = std::mem::take(&mut record.mounts);
        let mut points = Vec::new();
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
            let target = destination(target).map_err(|why| Error::invalid(why.to_string()))?;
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
            let why = invalid_mount(kind, &why.to_string());
            Error::invalid(format!("invalid volume specification: '{text}': {why}"))
        })?;
        let bind_mode::BindMode { writable, propagation } = bind_mode::parse(mode)?;
        let mut point = if kind == BIND {
            // Docker creates the directory of a bind if it does not exist.
            if !user_path::exists(source) {
                user_path::create_dir_all(source).map_err(io_error(source))?;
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
        let target = destination(target).map_err(|why| invalid(&name, &why.to_string()))?;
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
                if !user_path::exists(source) {
                    if options.and_then(|o| o.create_mountpoint) != Some(true) {
                        let why = format!("bind source path does not exist: {source}");
                        return Err(
                            invalid(&name, &why).with_source(MissingBindSource(source.to_owned()))
                        );
                    }
                    user_path::create_dir_all(source).map_err(io_error(source))?;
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
                let image = self.images.find(source, None)?;
                Ok(point(IMAGE, image.id.as_str(), &target, false))
            }
            _ => Err(invalid(&name, "mount type unknown")),
        }
    }

    fn bind_point(&self, source: &str, target: &str, writable: bool) -> MountPoint {
        let default = propagation::default_for(Path::new(source), &self.machine.config.data_root);
        let point = point(BIND, source, target, writable);
        MountPoint { propagation: Some(default.to_owned()), ..point }
    }

    fn volume_point(
        &self,
        request: CreateVolume,
        target: &str,
        writable: bool,
    ) -> Result<MountPoint> {
        let volume = self.volumes.volume_for(request, target)?;
        let mut point = point(VOLUME, &volume.mountpoint, target, writable);
        point.name = Some(volume.name);
        point.driver = Some(volume.driver);
        // Docker shows this mode for volumes that the user asked for, with or without SELinux.
        point.mode = Some("z".to_owned());
        Ok(point)
    }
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
