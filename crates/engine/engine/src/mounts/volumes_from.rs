//! `--volumes-from`: a container gets the volumes and binds that other containers have when it is created.

use bollard_stubs::models::{Mount, MountPoint};
use swarm_base::error::{Error, Result};

use super::{Mounts, TMPFS, VOLUME, is_anonymous};
use crate::container::Record;

impl Mounts {
    /// Puts the other containers' mounts into a new record. The last container wins at each destination.
    pub(crate) fn plan_inherited(&self, record: &mut Record) -> Result<()> {
        for text in record.host.volumes_from.iter().flatten() {
            let (reference, is_writable) = parse(text)?;
            let other = self
                .containers
                .get(reference)
                .map_err(|error| Error::invalid(error.to_string()))?
                .record();
            for point in other.mounts.iter().filter(|point| point.typ.as_deref() != Some(TMPFS)) {
                record.mounts.retain(|own| own.destination != point.destination);
                record.inherited_mounts.retain(|own| own.target != point.destination);
                record.inherited_mounts.push(options(&other, point));
                let rw = Some(is_writable && point.rw != Some(false));
                record.mounts.push(MountPoint { rw, mode: Some(String::new()), ..point.clone() });
            }
        }
        Ok(())
    }
}

/// The options with which the other container has this mount. A source marks a volume as named, so `rm -v` keeps it.
fn options(other: &Record, point: &MountPoint) -> Mount {
    let target = std::path::Path::new(point.destination.as_deref().unwrap_or_default());
    let given = crate::mounts::mount_options::mount_at(other, target);
    let mut mount =
        Mount { target: point.destination.clone(), ..given.cloned().unwrap_or_default() };
    if point.typ.as_deref() == Some(VOLUME) {
        mount.source = point.name.clone().filter(|_| !is_anonymous(other, point));
        mount.volume_options.get_or_insert_default().no_copy = Some(true);
    }
    mount
}

/// Splits `CONTAINER[:ro|:rw]` into the container and whether its mounts may be writable.
fn parse(text: &str) -> Result<(&str, bool)> {
    if text.is_empty() {
        return Err(Error::invalid("volumes-from specification cannot be an empty string"));
    }
    let (reference, mode) = text.split_once(':').unwrap_or((text, ""));
    let parsed = crate::mounts::bind_mode::parse(mode)?;
    if !parsed.propagation.is_empty() || mode.contains("nocopy") {
        return Err(Error::invalid(format!("invalid mode: {mode}")));
    }
    Ok((reference, parsed.writable))
}
