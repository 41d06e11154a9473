//! Reads the records that the previous daemon left. If one is damaged or contradicts the others, the others are still
//! read, and nothing of it is deleted.

use std::collections::HashMap;
use std::fs;
use std::path::Path;

use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_files::record_file;
use swarm_files::set_aside::set_aside;

use crate::container::record::FILE;
use crate::container::{ContainerId, Record};

/// The contents of the containers' directory.
#[derive(Debug, Default)]
pub(super) struct Loaded {
    pub(super) containers: Vec<Found>,
    /// Containers without a usable record, and the reason.
    pub(super) unreadable: Vec<(ContainerId, Error)>,
    /// Containers whose creation was interrupted.
    pub(super) incomplete: Vec<ContainerId>,
}

/// A container's record.
#[derive(Debug)]
pub(super) struct Found {
    pub(super) record: Record,
    /// Whether the record on disk is the same.
    pub(super) is_saved: bool,
}

/// Reads the records of all containers and makes their names unique.
pub(super) fn load_all(store: &Path) -> Result<Loaded> {
    let mut loaded = Loaded::default();
    for entry in fs::read_dir(store).map_err(io_error(store.display()))?.flatten() {
        let directory = entry.path();
        // Other directories are not containers, such as `lost+found` and the one for damaged records.
        let Some(id) = ContainerId::of_directory(&directory) else { continue };
        if is_incomplete(&directory) {
            loaded.incomplete.push(id);
            continue;
        }
        match load(store, &directory, &id) {
            Ok(found) => loaded.containers.push(found),
            Err(error) => loaded.unreadable.push((id, error)),
        }
    }
    name_uniquely(&mut loaded.containers);
    Ok(loaded)
}

/// Whether a container's directory holds nothing but the start of its first record.
fn is_incomplete(directory: &Path) -> bool {
    let record = directory.join(FILE);
    let beginning = [record_file::temporary(&record), record_file::spare(&record)];
    // A spare with content was a record once.
    let is_blank = |path: &Path| fs::read(path).is_ok_and(|text| text.trim_ascii().is_empty());
    let Ok(mut entries) = fs::read_dir(directory) else { return false };
    entries.all(|entry| {
        entry.is_ok_and(|entry| {
            let path = entry.path();
            path == beginning[0] || path == beginning[1] && is_blank(&path)
        })
    })
}

/// Reads a container's record, or the previous version if it is damaged.
fn load(store: &Path, directory: &Path, id: &ContainerId) -> Result<Found> {
    let path = directory.join(FILE);
    let damage = match load_own(&path, id) {
        Ok(record) => {
            // An older daemon wrote the record without a spare. Without a spare, the next change fails on a full disk.
            if !record_file::spare(&path).exists()
                && let Ok(status) = path.metadata()
            {
                let _ = record_file::reserve(&path, usize::try_from(status.len()).unwrap_or(0));
            }
            return Ok(Found { record, is_saved: true });
        }
        Err(error) if error.class() == ErrorClass::NotImplemented => return Err(error),
        Err(damage) => damage,
    };
    let Ok(record) = load_own(&record_file::spare(&path), id) else { return Err(damage) };
    let place = set_aside(store, &path).map(|place| place.display().to_string());
    tracing::error!(
        container.id = %record.id, name = record.name, error = %damage,
        set_aside = place.unwrap_or_default(),
        "the container's record is damaged; using the previous version"
    );
    Ok(Found { record, is_saved: false })
}

/// Reads a record, which must belong to this container.
fn load_own(path: &Path, id: &ContainerId) -> Result<Record> {
    let record = Record::load(path)?;
    if record.id != *id {
        let message = format!("{}: this record belongs to container {}", path.display(), record.id);
        return Err(Error::system(message));
    }
    Ok(record)
}

/// Makes names unique. Of several containers with the same name, a running one keeps it, or else the oldest. The others
/// get their IDs as names.
fn name_uniquely(containers: &mut [Found]) {
    containers.sort_by_cached_key(|found| {
        (!found.record.is_running(), found.record.created.clone(), found.record.id.clone())
    });
    let mut owners: HashMap<String, ContainerId> = HashMap::new();
    for found in containers {
        let record = &mut found.record;
        if let Some(owner) = owners.get(&record.name) {
            let short = record.id.short().to_owned();
            let name = if owners.contains_key(&short) { record.id.to_string() } else { short };
            tracing::error!(
                container.id = %record.id, name = record.name, owner = %owner, new_name = name,
                "two containers have the same name; this one gets its ID as its name"
            );
            record.name = name;
            found.is_saved = false;
        }
        owners.insert(record.name.clone(), record.id.clone());
    }
}
