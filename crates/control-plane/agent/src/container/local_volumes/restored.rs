//! Turns the directories that a restore has filled into volumes. Everything here blocks.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use swarm_proto::copies::Manifest;
use swarm_proto::v1::{VolumeOrder, VolumeSize};
use swarm_slot_copies::node::Change;
use swarm_slot_copies::restore_check::{Entry, EntryState, Part, parts_by_manifest, parts_by_name};

use super::disk::to_stored;
use super::error::VolumeError;
use super::{LocalVolumes, Order, contents};

/// More than any task mounts. A job chooses the entries of its directory.
const NAMES_MAX: usize = 1025;
/// The time of a directory that the job has not touched. A tool that restores even an empty directory sets another one,
/// and one that only changes owners does not.
const UNTOUCHED_SINCE: Duration = Duration::from_secs(1_000_000_007);

/// Creates a directory for each volume, as the engine would.
pub(super) fn prepare(order: &VolumeOrder, directory: &Path) -> Result<(), VolumeError> {
    for name in &order.mounted_names {
        let path = directory.join(name);
        // No engine may have seen the name yet, and it could lead anywhere.
        swarm_engine::volume::validate_name(name)?;
        match fs::create_dir(&path) {
            Ok(()) => {
                fs::set_permissions(&path, Permissions::from_mode(0o755))?;
                File::open(path)?.set_modified(SystemTime::UNIX_EPOCH + UNTOUCHED_SINCE)?;
            }
            // The container has run before, and may have left a link.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Checks what the job has left, and moves each volume's directory to the name under which the slot mounts it.
pub(super) fn arrange(
    order: &VolumeOrder,
    manifest: Option<&Manifest>,
    directory: &Path,
) -> Result<Vec<VolumeSize>, VolumeError> {
    let entries = entries(directory)?;
    let parts = match manifest {
        Some(manifest) => parts_by_manifest(&order.mounts, &manifest.volumes, &entries)?,
        None => parts_by_name(&order.mounted_names, &entries)?,
    };
    let arranged = |part: &Part| {
        let source = directory.join(&part.directory);
        let size = contents::size(order, &part.name, &source)?;
        part.confirm(&size)?;
        // This replaces the empty directory from `prepare`.
        fs::rename(source, directory.join(&part.name))?;
        Ok(size)
    };
    parts.iter().map(arranged).collect()
}

/// Stores all the volumes `names` or none. A call after a crash continues the work.
pub(super) fn store(
    volumes: &LocalVolumes,
    order: &VolumeOrder,
    names: &[String],
    task_id: &str,
    directory: &Path,
) -> Result<(), VolumeError> {
    let restored = VolumeOrder { mounted_names: names.to_vec(), ..order.clone() };
    let all = Order::from(restored).restored_volumes(task_id);
    let mut missing = all.iter().filter(|(_, volume)| volumes.named(&volume.name).is_none());
    let stored = missing.try_for_each(|(name, volume)| {
        let mount = order.mounts.iter().find(|mount| mount.source == *name);
        let labels = mount.and_then(|it| it.volume_options.clone()).unwrap_or_default().labels;
        let marks = volume.marks.iter().cloned().map(to_stored).collect();
        volumes.store().insert(&volume.name, labels, marks, &directory.join(name))
    });
    if stored.is_err() {
        volumes.apply(all.into_iter().map(|(_, volume)| Change::Remove(volume.name)).collect())?;
    }
    Ok(stored?)
}

fn entries(directory: &Path) -> io::Result<Vec<Entry>> {
    let entry = |name: String| Ok(Entry { state: state(&directory.join(&name))?, name });
    names_in(directory)?.into_iter().map(entry).collect()
}

fn state(path: &Path) -> io::Result<EntryState> {
    let Some(status) = path.symlink_metadata().ok().filter(fs::Metadata::is_dir) else {
        return Ok(EntryState::NoDirectory);
    };
    Ok(if fs::read_dir(path)?.next().is_some() {
        EntryState::Filled
    } else if status.modified()? == SystemTime::UNIX_EPOCH + UNTOUCHED_SINCE {
        EntryState::Untouched
    } else {
        EntryState::Empty
    })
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
