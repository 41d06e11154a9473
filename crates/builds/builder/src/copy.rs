//! `COPY`, `ADD` and `WORKDIR`, by the rules of BuildKit. All functions block.
//!
//! `select` finds what a source means, and `write` creates the files. No container runs on either tree meanwhile.

mod owner;
mod select;
mod write;

use std::fs::{self, File, Permissions};
use std::io::{self, Seek};
use std::mem::replace;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use swarm_base::error::{Error, Result, io as io_error};
use swarm_dockerfile::graph::{Copy, Directory};
use swarm_dockerfile::{Patterns, wildcard};
use swarm_engine::build::{is_archive, unpack};
use swarm_image::Digest;
use tokio_util::sync::CancellationToken;

use self::select::{Item, select};
use self::write::Writer;
use crate::DirectoryView;
use crate::tree::digest::TreeHasher;
use crate::tree::walk::{Visit, walk};
use crate::tree::{resolve, status};

/// The digest of all that a copy reads. `views` has the files of each source.
pub(crate) fn digest(
    copy: &Copy,
    views: &[DirectoryView],
    cancel: &CancellationToken,
) -> Result<Digest> {
    let exclude = excluded(copy)?;
    let mut hasher = TreeHasher::new(cancel);
    for (source, view) in copy.sources.iter().zip(views) {
        for item in select(view.path(), source, copy.keeps_parents, &exclude)? {
            let failed = |error| io_error(item.name.display())(error);
            hasher.add_bytes(b"/");
            for (name, path) in &item.parents {
                let status = fs::symlink_metadata(path).map_err(failed)?;
                hasher.add(name, path, &status, false).map_err(failed)?;
            }
            // Of a directory, only the content is copied, and the root's own mode is the builder's choice.
            if !item.name.as_os_str().is_empty() {
                hasher
                    .add(&item.name, &item.path, &item.status, view.has_digests)
                    .map_err(failed)?;
            }
            if item.status.is_dir() {
                let visited = walk(&item.path, &item.exclude, |visit| match visit {
                    Visit::Entry(name, status) => {
                        hasher.add(name, &item.path.join(name), status, view.has_digests)
                    }
                    Visit::End(..) => Ok(()),
                });
                visited.map_err(below(&item))?;
            }
        }
        hasher.add_bytes(b"");
    }
    Ok(Digest::of(&hasher.finish()))
}

/// Copies the sources into the file system at `root`.
pub(crate) fn copy(
    copy: &Copy,
    views: &[DirectoryView],
    root: &Path,
    cancel: &CancellationToken,
) -> Result<()> {
    let owner = copy.owner.as_deref().map(|owner| owner::look_up(root, owner)).transpose()?;
    let exclude = excluded(copy)?;
    let mut writer = Writer::new(root, owner, copy.mode.clone(), cancel);
    let at_destination = |error| io_error(format!("copying to {}", copy.destination))(error);
    let mut has_plain_file = false;
    for (source, view) in copy.sources.iter().zip(views) {
        for item in select(view.path(), source, copy.keeps_parents, &exclude)? {
            let destination =
                resolve(root, Path::new(&copy.destination)).map_err(at_destination)?;
            if let Some(archive) = archive(&item).filter(|_| source.unpacks) {
                writer.create_directories(&destination).map_err(at_destination)?;
                unpack(archive, &root.join(&destination), owner, cancel)?;
                continue;
            }
            let target = place(copy, &item, destination.clone(), root, &mut writer)
                .map_err(at_destination)?;
            // A pattern may replace an earlier file: `COPY default.conf own.con[f] /app.conf` is an idiom.
            let is_plain = source.is_literal || !wildcard::is_pattern(&source.source.path);
            if is_plain
                && target == destination
                && !item.status.is_dir()
                && replace(&mut has_plain_file, true)
            {
                return Err(Error::invalid(
                    "When using COPY with more than one source file, the destination must be a directory and end with a /",
                ));
            }
            if item.status.is_dir() {
                writer.copy_content(&item.path, &target, &item.exclude).map_err(below(&item))?;
                if copy.keeps_parents && !item.name.as_os_str().is_empty() {
                    writer
                        .end_directory(&item.path, &item.status, &target)
                        .map_err(at_destination)?;
                }
            } else {
                let copied = writer.copy_file(&item.path, &item.status, &target);
                copied.map_err(|error| below(&item)((PathBuf::new(), error)))?;
            }
        }
    }
    Ok(())
}

/// Like [`copy`], into a new directory.
pub(crate) fn into_empty(
    what: &Copy,
    views: &[DirectoryView],
    directory: &Path,
    cancel: &CancellationToken,
) -> Result<()> {
    create_root(directory)?;
    copy(what, views, directory, cancel)
}

/// Creates the root of a file system, with the usual mode whatever the umask is.
pub(crate) fn create_root(directory: &Path) -> Result<()> {
    let made = fs::create_dir(directory);
    made.and_then(|()| fs::set_permissions(directory, Permissions::from_mode(0o755)))
        .map_err(io_error("creating a folder for the build"))
}

/// Creates a directory and its missing parents in the file system at `root`.
pub(crate) fn create_directory(directory: &Directory, root: &Path) -> Result<()> {
    let failed = |error| io_error(format!("mkdir {}", directory.path))(error);
    let path = resolve(root, Path::new(&directory.path)).map_err(failed)?;
    if status(&root.join(&path)).map_err(failed)?.is_some_and(|status| status.is_dir()) {
        return Ok(());
    }
    let owner = (!directory.owner.is_empty())
        .then(|| owner::look_up(root, &directory.owner))
        .transpose()?;
    Writer::new(root, owner, None, &CancellationToken::new())
        .create_directories(&path)
        .map_err(failed)
}

/// Creates the directories above an item. Returns the path of a file, or the directory for the content of a directory.
fn place(
    copy: &Copy,
    item: &Item,
    destination: PathBuf,
    root: &Path,
    writer: &mut Writer<'_>,
) -> io::Result<PathBuf> {
    let is_directory = item.status.is_dir();
    let is_into = is_directory
        || copy.keeps_parents
        || copy.destination.ends_with('/')
        || status(&root.join(&destination))?.is_some_and(|status| status.is_dir());
    if !is_into {
        writer.create_directories(destination.parent().unwrap_or(Path::new("")))?;
        return Ok(destination);
    }
    if is_directory && !copy.keeps_parents {
        writer.create_destination(&destination)?;
        return Ok(destination);
    }
    writer.create_directories(&destination)?;
    let mut directory = destination;
    for (name, path) in &item.parents {
        directory = writer.copy_parent(path, &directory.join(name))?;
    }
    let target = directory.join(&item.name);
    if is_directory { Ok(writer.begin_directory(&target)?.0) } else { Ok(target) }
}

/// The open file, if the item is a tar archive.
fn archive(item: &Item) -> Option<File> {
    let mut file = item.status.is_file().then(|| File::open(&item.path))?.ok()?;
    (is_archive(&file) && file.rewind().is_ok()).then_some(file)
}

fn excluded(copy: &Copy) -> Result<Patterns> {
    Patterns::new(&copy.exclude)
        .map_err(|error| Error::invalid(format!("invalid --exclude: {error}")))
}

/// The error of a path below an item.
fn below(item: &Item) -> impl FnOnce((PathBuf, io::Error)) -> Error {
    |(path, error)| io_error(item.name.iter().chain(&path).collect::<PathBuf>().display())(error)
}
