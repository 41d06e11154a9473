//! Reads a folder, and sorts its files into those that travel and those that stay.
//!
//! The rules:
//! - The labels `swarm.deploy.upload` and `swarm.deploy.ignore` decide first, and among them the longest path.
//! - Otherwise a file travels unless git ignores it. A tracked file is never ignored, and `.git` never travels.
//! - A file that may be data stops the reading. That is an untracked file of a database. In a folder that services
//!   write to, it is also an untracked file that is binary or has another owner, and a tracked file that marks a
//!   database's directory.
//! - In a folder that services write to, uploaded files and those of SQLite are seeds, which fill only a new volume.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use swarm_folder_bundle::{Bundle, CONTENT_BYTES_MAX, ENTRIES_MAX, Entry, Owner};
use swarm_task_rules::labels::folders::Rights;

use super::git::Git;

/// A folder with more paths than this has too many, even if git ignores most of them.
const VISITS_MAX: usize = 10 * ENTRIES_MAX;
const SQLITE_MAGIC: &[u8] = b"SQLite format 3\0";
/// These mark the directories of PostgreSQL, MySQL, MongoDB and Redis.
const DATABASE_FILES: [&str; 5] =
    ["PG_VERSION", "ibdata1", "WiredTiger", "dump.rdb", "appendonly.aof"];

/// What a folder has on this machine. All paths outside the bundle start at the project's directory.
#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) exists: bool,
    pub(crate) is_file: bool,
    /// The owner and the mode of the folder itself.
    pub(crate) rights: Option<Rights>,
    pub(crate) bundle: Bundle,
    /// Whether the label `swarm.deploy.upload` names the folder, or a path in it.
    pub(crate) has_upload: bool,
    /// A path that stays because git ignores it.
    pub(crate) ignored: Option<String>,
    /// A file about which neither git nor a label says anything.
    pub(crate) untracked: Option<String>,
    /// The files of a read-only folder that travel only because of that label. A fresh clone lacks them.
    pub(crate) uploaded: Vec<String>,
    /// Why the reading has stopped early.
    pub(crate) obstacle: Option<Obstacle>,
}

/// Why a folder can't simply travel.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("{0} may be data that a local run has written")]
    LooksLikeData(String),
    #[error("{0} can't be read: {1}")]
    Unreadable(String, io::Error),
    #[error("{0} is neither a file, a directory nor a link, or its name is not UTF-8")]
    Special(String),
    #[error("the submodule {0} is not checked out; run \"git submodule update --init\"")]
    EmptySubmodule(String),
    #[error("git must say which of its files belong to the project, and is not installed")]
    NoGit,
    #[error("a link makes it overlap with {0}; use one of the two paths in all binds")]
    Alias(String),
    #[error("it has more than {ENTRIES_MAX} files or {} MiB", CONTENT_BYTES_MAX >> 20)]
    TooLarge,
}

/// Who says whether a path travels, in the order of their precedence.
#[derive(Clone, Copy, PartialEq)]
enum Origin {
    Uploaded,
    Excluded,
    Tracked,
    Ignored,
    Untracked,
}

pub(super) struct Reader<'a> {
    pub(super) directory: &'a Path,
    pub(super) git: &'a Git,
    /// The paths in the labels `swarm.deploy.upload` and `swarm.deploy.ignore`.
    pub(super) uploads: &'a [String],
    pub(super) ignores: &'a [String],
    pub(super) is_written: bool,
}

struct Walk<'a> {
    reader: &'a Reader<'a>,
    root: &'a str,
    tracked: BTreeSet<String>,
    bytes: u64,
    contents: Contents,
}

impl Reader<'_> {
    pub(super) fn read(&self, root: &str) -> Contents {
        let metadata = self.directory.join(root).metadata();
        let contents = Contents {
            exists: !metadata.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound),
            rights: metadata.as_ref().ok().map(|metadata| Rights {
                uid: metadata.uid(),
                gid: metadata.gid(),
                // Everybody may write, or the group may and new files inherit that group.
                is_open: metadata.mode() & 0o002 != 0 || metadata.mode() & 0o2020 == 0o2020,
            }),
            is_file: metadata.is_ok_and(|metadata| metadata.is_file()),
            has_upload: self
                .uploads
                .iter()
                .any(|upload| is_within(upload, root) || is_within(root, upload)),
            ..Contents::default()
        };
        let mut walk =
            Walk { reader: self, root, tracked: self.git.tracked(root), bytes: 0, contents };
        if walk.contents.exists {
            walk.contents.obstacle = walk.run().err();
        }
        walk.contents
    }

    /// The label with the longest path decides.
    fn labelled(&self, path: &str) -> Option<Origin> {
        let uploads = self.uploads.iter().map(|upload| (upload, Origin::Uploaded));
        let all = uploads.chain(self.ignores.iter().map(|ignore| (ignore, Origin::Excluded)));
        let around = all.filter(|(outer, _)| is_within(path, outer));
        around
            .max_by_key(|(outer, _)| outer.trim_start_matches('.').len())
            .map(|(_, origin)| origin)
    }
}

impl Walk<'_> {
    /// Goes level by level, so that git is asked once for each, and no ignored directory is entered.
    fn run(&mut self) -> Result<(), Obstacle> {
        if self.reader.git.is_missing() {
            return Err(Obstacle::NoGit);
        }
        let mut level = vec![self.root.to_owned()];
        let mut visits = 0;
        while !level.is_empty() {
            let ignored =
                self.reader.git.ignored(level.iter().filter(|path| !self.is_tracked(path)));
            let mut next = Vec::new();
            for path in &level {
                let origin = match self.reader.labelled(path) {
                    Some(origin) => origin,
                    None if self.is_tracked(path) => Origin::Tracked,
                    None if ignored.contains(path) => Origin::Ignored,
                    None => Origin::Untracked,
                };
                self.visit(path, origin, &mut next)?;
                if visits + next.len() > VISITS_MAX {
                    return Err(Obstacle::TooLarge);
                }
            }
            visits += next.len();
            level = next;
        }
        Ok(())
    }

    /// Adds a file to the bundle, or the entries of a directory to `next`.
    fn visit(
        &mut self,
        path: &str,
        origin: Origin,
        next: &mut Vec<String>,
    ) -> Result<(), Obstacle> {
        let whole = self.reader.directory.join(path);
        let unreadable = |error| Obstacle::Unreadable(path.to_owned(), error);
        // A path that stays is entered all the same if a label uploads something inside it.
        let has_upload = self.reader.uploads.iter().any(|upload| is_within(upload, path));
        if matches!(origin, Origin::Ignored | Origin::Excluded) && !has_upload {
            let is_empty = fs::read_dir(&whole).is_ok_and(|mut entries| entries.next().is_none());
            if origin == Origin::Ignored && !is_empty {
                self.contents.ignored.get_or_insert_with(|| path.to_owned());
            }
            return Ok(());
        }
        // A bind follows a link in its source.
        let metadata = if path == self.root { whole.metadata() } else { whole.symlink_metadata() };
        let metadata = metadata.map_err(unreadable)?;
        if !metadata.is_dir() {
            let entry = self.entry(path, &metadata, origin)?;
            // Part of a running database is in its journal, so even an unchanged file must not be replaced.
            let is_seed =
                matches!(&entry, Entry::File { content, .. } if is_of_sqlite(path, content));
            let origin = if is_seed { Origin::Uploaded } else { origin };
            return self.add(path, entry, origin);
        }
        let mut names = Vec::new();
        for item in fs::read_dir(&whole).map_err(unreadable)?.take(VISITS_MAX + 1) {
            let name = item.map_err(unreadable)?.file_name().into_string();
            names.push(
                name.map_err(|name| Obstacle::Special(format!("{path}/{}", name.display())))?,
            );
        }
        names.sort();
        if names.is_empty() && self.tracked.contains(path) {
            return Err(Obstacle::EmptySubmodule(path.to_owned()));
        }
        // A clone has no empty directories, and must give the same bundle.
        if names.is_empty() && (origin == Origin::Uploaded || !self.reader.git.is_repository()) {
            self.add(path, Entry::Directory, origin)?;
        }
        let inner = |name: String| if path == "." { name } else { format!("{path}/{name}") };
        next.extend(names.into_iter().filter(|name| name != ".git").map(inner));
        Ok(())
    }

    fn entry(
        &mut self,
        path: &str,
        metadata: &Metadata,
        origin: Origin,
    ) -> Result<Entry, Obstacle> {
        let whole = self.reader.directory.join(path);
        let unreadable = |error| Obstacle::Unreadable(path.to_owned(), error);
        let special = || Obstacle::Special(path.to_owned());
        if metadata.is_symlink() {
            let target = fs::read_link(&whole).map_err(unreadable)?;
            return Ok(Entry::Link { target: target.to_str().ok_or_else(special)?.to_owned() });
        }
        if !metadata.is_file() {
            return Err(special());
        }
        let mut content = Vec::new();
        let room = CONTENT_BYTES_MAX + 1 - self.bytes;
        File::open(&whole)
            .and_then(|file| file.take(room).read_to_end(&mut content))
            .map_err(unreadable)?;
        if origin == Origin::Untracked {
            let is_foreign =
                metadata.uid() != self.reader.directory.metadata().map_err(unreadable)?.uid();
            let may_be_written = self.reader.is_written && (content.contains(&0) || is_foreign);
            if may_be_written || is_of_database(path, &content) {
                return Err(Obstacle::LooksLikeData(path.to_owned()));
            }
            self.contents.untracked.get_or_insert_with(|| path.to_owned());
        }
        if origin == Origin::Tracked && self.reader.is_written && is_of_database(path, &[]) {
            return Err(Obstacle::LooksLikeData(path.to_owned()));
        }
        let is_extra = self.reader.git.is_repository() && !self.is_tracked(path);
        if origin == Origin::Uploaded && is_extra && !self.reader.is_written {
            self.contents.uploaded.push(path.to_owned());
        }
        self.bytes += content.len() as u64;
        if self.bytes > CONTENT_BYTES_MAX {
            return Err(Obstacle::TooLarge);
        }
        // Git records only whether a file is executable. The rest depends on the checkout's umask.
        let is_private = origin != Origin::Tracked && metadata.mode() & 0o044 == 0;
        let mode = if metadata.mode() & 0o100 == 0 { 0o644 } else { 0o755 };
        let owner = is_private.then(|| Owner { uid: metadata.uid(), gid: metadata.gid() });
        Ok(Entry::File { content, mode: if is_private { mode & 0o700 } else { mode }, owner })
    }

    fn add(&mut self, path: &str, entry: Entry, origin: Origin) -> Result<(), Obstacle> {
        let Bundle { files, seeds } = &mut self.contents.bundle;
        let count = files.len() + seeds.len();
        let entries =
            if origin == Origin::Uploaded && self.reader.is_written { seeds } else { files };
        let root = if self.root == "." { "" } else { self.root };
        let inner = Path::new(if path == "." { "" } else { path });
        let inner = inner.trim_prefix(root);
        let depth = inner.components().count();
        for parent in inner.ancestors().skip(1) {
            entries.insert(parent.display().to_string(), Entry::Directory);
        }
        entries.insert(inner.display().to_string(), entry);
        if count + depth < ENTRIES_MAX { Ok(()) } else { Err(Obstacle::TooLarge) }
    }

    /// Whether git tracks the path, or a file below it.
    fn is_tracked(&self, path: &str) -> bool {
        let prefix = format!("{path}/");
        path == "."
            || self.tracked.contains(path)
            || self
                .tracked
                .range(prefix.clone()..)
                .next()
                .is_some_and(|tracked| tracked.starts_with(&prefix))
    }
}

/// Whether the file belongs to a database. Even a read-only folder may have one, whose writer is in another profile or
/// outside of Compose.
fn is_of_database(path: &str, content: &[u8]) -> bool {
    content.starts_with(SQLITE_MAGIC)
        || DATABASE_FILES.iter().any(|name| Path::new(path).ends_with(name))
}

fn is_of_sqlite(path: &str, content: &[u8]) -> bool {
    content.starts_with(SQLITE_MAGIC)
        || ["-wal", "-shm", "-journal"].iter().any(|suffix| path.ends_with(suffix))
}

fn is_within(inner: &str, outer: &str) -> bool {
    (outer == "." && !inner.starts_with("../")) || Path::new(inner).starts_with(outer)
}

#[cfg(test)]
mod tests;
