//! Turns the directories that a restore has filled into volumes. Everything here blocks.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use swarm_proto::v1::VolumeOrder;
use swarm_slot_copies::node::Change;

use super::disk::to_stored;
use super::error::VolumeError;
use super::{LocalVolumes, Order};

/// More than any task mounts. A job chooses the entries of its directory.
const NAMES_MAX: usize = 1025;
const SHOWN_CHARS_MAX: usize = 200;

/// Creates a directory for each volume, as the engine would.
pub(super) fn prepare(order: &Order, directory: &Path) -> Result<(), VolumeError> {
    for name in &order.mounted_names {
        let path = directory.join(name);
        // No engine may have seen the name yet, and it could lead anywhere.
        swarm_engine::volume::validate_name(name)?;
        match fs::create_dir(&path) {
            Ok(()) => fs::set_permissions(path, Permissions::from_mode(0o755))?,
            // The container has run before, and may have left a link.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Stores all volumes or none. A call after a crash continues the work.
pub(super) fn store(
    volumes: &LocalVolumes,
    order: VolumeOrder,
    task_id: &str,
    directory: &Path,
) -> Result<(), VolumeError> {
    let mounts = order.mounts.clone();
    let all = Order::from(order).restored_volumes(task_id);
    let missing: Vec<_> =
        all.iter().filter(|(_, volume)| volumes.named(&volume.name).is_none()).collect();
    let names: Vec<_> = missing.iter().map(|(name, _)| name.clone()).collect();
    let stored = check(directory, &names, missing.len() == all.len()).and_then(|()| {
        missing.iter().try_for_each(|(name, volume)| {
            let mount = mounts.iter().find(|mount| mount.source == *name);
            let labels = mount.and_then(|it| it.volume_options.clone()).unwrap_or_default().labels;
            let marks = volume.marks.iter().cloned().map(to_stored).collect();
            Ok(volumes.store().insert(&volume.name, labels, marks, &directory.join(name))?)
        })
    });
    if stored.is_err() {
        volumes.apply(all.into_iter().map(|(_, volume)| Change::Remove(volume.name)).collect())?;
    }
    stored
}

/// A tool exits successfully also if it has found nothing, or has restored another service's volumes.
///
/// A backup may have volumes that the service no longer mounts. They are dropped, unless one of its directories is
/// empty, since that volume's data may then be among them under an earlier name.
fn check(directory: &Path, names: &[String], needs_files: bool) -> Result<(), VolumeError> {
    let found = names_in(directory)?;
    let is_directory =
        |name: &String| directory.join(name).symlink_metadata().is_ok_and(|it| it.is_dir());
    let is_empty =
        |name: &String| fs::read_dir(directory.join(name)).is_ok_and(|mut it| it.next().is_none());
    if !names.iter().all(is_directory) || (found != names && names.iter().any(is_empty)) {
        let found = swarm_base::log::shown(&found.join(", "), SHOWN_CHARS_MAX);
        return Err(VolumeError::OtherDirectories { expected: names.join(", "), found });
    }
    if needs_files && names.iter().all(is_empty) {
        let paths: Vec<_> = names.iter().map(|name| format!("/restore/{name}")).collect();
        return Err(VolumeError::NothingRestored(paths.join(" or ")));
    }
    Ok(())
}

/// The sorted names of a directory's entries.
pub(super) fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    let entries = fs::read_dir(directory)?.take(NAMES_MAX);
    let mut names = entries
        .map(|it| Ok(it?.file_name().to_string_lossy().into_owned()))
        .collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}
