//! Brings a bundle into a volume. Three versions of each path decide: the one that was supplied last, the one that is
//! supplied now, and the one in the volume.

mod decision;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::bundle::{Bundle, Entry, is_plain};
use decision::{Action, Found, Version, decide};
use tree::Tree;

/// The folder's place in a lasting volume. Containers mount only this, so they don't see the record beside it.
pub const CONTENT: &str = "files";
const RECORD: &str = "folder.json";
const FORMAT: u32 = 1;

/// A user and a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Owner {
    pub uid: u32,
    pub gid: u32,
}

/// What a volume has got from the project. It is in the volume, so that moves and backups take it along.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Record {
    version: u32,
    /// The first user other than root who may write to the folder.
    owner: Option<Owner>,
    is_seeded: bool,
    supplied: BTreeMap<String, Version>,
    /// The paths that were created because a container mounts them.
    created: BTreeSet<String>,
}

/// Writes a bundle into a task's own volume, which is new.
pub fn fill(volume: &Path, bundle: &Bundle, owner: Owner) -> io::Result<()> {
    let tree = Tree::open(volume, ".", owner)?;
    tree.set_mode("", 0o755)?;
    bundle.files.iter().try_for_each(|(path, entry)| tree.write(path, entry))
}

/// Updates a lasting volume for a container that mounts `part` of the folder. `writer` is the container's user, unless
/// the mount is read-only. Returns the paths that keep what a service has written instead of what the project supplies.
pub fn merge(
    volume: &Path,
    bundle: &Bundle,
    part: &str,
    writer: Option<Owner>,
) -> io::Result<Vec<String>> {
    if !is_plain(part) {
        return Err(io::Error::other(format!("{part:?} is not a path in the folder")));
    }
    let top = Tree::open(volume, ".", Owner::default())?;
    let stored = read_record(&top)?;
    let mut record = stored.clone().unwrap_or(Record { version: FORMAT, ..Record::default() });
    let new_owner = writer.filter(|it| it.uid != 0 && record.owner.is_none());
    record.owner = record.owner.or(new_owner);
    let tree = Tree::open(volume, CONTENT, record.owner.unwrap_or_default())?;

    let mut kept = update(&tree, bundle, &mut record.supplied)?;
    if stored.is_none() {
        record.is_seeded = !bundle.seeds.is_empty();
        for (path, entry) in &bundle.seeds {
            if tree.look(path)? == Found::Nothing {
                tree.write(path, entry)?;
            }
        }
    } else if !record.is_seeded {
        kept.extend(bundle.seeds.keys().next().cloned());
    }
    // Compose creates the source of a bind too.
    if tree.look(part)? == Found::Nothing {
        tree.write(part, &Entry::Directory)?;
        record.created.extend(Path::new(part).ancestors().map(|it| it.display().to_string()));
    }
    if new_owner.is_some() {
        let known = bundle.files.keys().chain(bundle.seeds.keys()).chain(&record.created);
        known.map(String::as_str).chain([""]).try_for_each(|path| tree.take_from_root(path))?;
    }
    if stored.as_ref() != Some(&record) {
        top.write(RECORD, &Entry::File { content: serde_json::to_vec(&record)?, mode: 0o600 })?;
    }
    Ok(kept)
}

fn update(
    tree: &Tree,
    bundle: &Bundle,
    supplied: &mut BTreeMap<String, Version>,
) -> io::Result<Vec<String>> {
    let wanted: BTreeMap<&String, Version> =
        bundle.files.iter().map(|(path, entry)| (path, Version::of(entry))).collect();
    // In this order, the content of a directory goes before the directory.
    for (path, old) in supplied.clone().iter().rev() {
        if !wanted.get(path).is_some_and(|new| new.is_directory() == old.is_directory()) {
            // The folder itself may be mounted, and must stay.
            let is_folder = path.is_empty() && !wanted.contains_key(path);
            if !is_folder && tree.look(path)?.is(old) {
                tree.remove(path)?;
            }
            supplied.remove(path);
        }
    }
    let mut kept = Vec::new();
    for (path, new) in wanted {
        if supplied.get(path) == Some(&new) {
            continue;
        }
        match decide(supplied.get(path), &new, &tree.look(path)?) {
            Action::Write => tree.write(path, &bundle.files[path])?,
            Action::Adopt => {}
            Action::Keep => {
                kept.push(path.clone());
                continue;
            }
        }
        supplied.insert(path.clone(), new);
    }
    Ok(kept)
}

/// `None` for a new volume. Without a readable record, everything in the volume counts as the service's own.
fn read_record(top: &Tree) -> io::Result<Option<Record>> {
    let Some(json) = top.read(RECORD)? else { return Ok(None) };
    let mut record: Record = serde_json::from_slice(&json).unwrap_or_default();
    if record.version > FORMAT {
        return Err(io::Error::other(format!("a later version has written its {RECORD}")));
    }
    record.version = FORMAT;
    record.supplied.retain(|path, _| is_plain(path));
    record.created.retain(|path| is_plain(path));
    Ok(Some(record))
}
