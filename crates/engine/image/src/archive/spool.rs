//! The spool: copies an archive's files to numbered files and finds them by their names in the archive.
//!
//! Those names are only map keys, so none of them can reach the file system.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use serde::de::DeserializeOwned;
use swarm_archive::tarball::{Member, Tarball, inside};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_files::durable::{ScratchDirectory, is_host_error};
use tar::EntryType;

use crate::config::CONFIG_BYTES_MAX;

/// Manifests are read into memory like configs, and are no larger.
const JSON_BYTES_MAX: u64 = CONFIG_BYTES_MAX as u64;
/// The limit for a whole archive: a manifest may list one config a thousand times, and each image keeps a copy.
const JSON_BYTES_MAX_IN_ALL: u64 = 32 * 1024 * 1024;
/// An archive has a few entries per layer; more than this are an attempt to exhaust memory.
const ENTRIES_MAX: usize = 100_000;
/// The limit for all entry names and link targets together. Real names have less than a hundred bytes.
const NAME_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How many links in a row are followed (the kernel's own limit).
const LINKS_MAX: usize = 40;

pub(super) struct Spool {
    directory: ScratchDirectory,
    entries: HashMap<PathBuf, Content>,
    /// How many more bytes may be read into memory.
    json_bytes_left: AtomicU64,
}

enum Content {
    /// Stored in the file with this number.
    File(usize),
    Link(PathBuf),
}

impl Spool {
    /// Reads a whole archive.
    pub(super) fn fill(scratch: &Path, archive: impl Read) -> Result<Self> {
        let directory =
            ScratchDirectory::new(scratch).map_err(io_error("create temporary folder"))?;
        let json_bytes_left = AtomicU64::new(JSON_BYTES_MAX_IN_ALL);
        let mut spool = Self { directory, entries: HashMap::new(), json_bytes_left };

        let mut archive = Tarball::new(archive);
        let mut files = 0;
        let mut name_bytes = 0;
        while let Some(member) = archive.next_member().map_err(unreadable)? {
            let content = match member.kind {
                EntryType::Regular | EntryType::Continuous => {
                    files += 1;
                    spool.store(files, &member, &mut archive)?;
                    Content::File(files)
                }
                EntryType::Symlink => {
                    // Unlike that of a hard link, the target is relative to the link's directory.
                    let directory = member.path.parent().unwrap_or(Path::new(""));
                    Content::Link(inside(&directory.join(&member.target)))
                }
                EntryType::Link => Content::Link(inside(&member.target)),
                _ => continue,
            };

            // Files are counted separately, since files with the same name share an entry but each takes space on disk.
            name_bytes += member.path.as_os_str().len() + member.target.as_os_str().len();
            if files > ENTRIES_MAX
                || spool.entries.len() >= ENTRIES_MAX
                || name_bytes > NAME_BYTES_MAX
            {
                return Err(Error::invalid("invalid archive: too many entries"));
            }
            spool.entries.insert(member.path, content);
        }
        Ok(spool)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    pub(super) fn open(&self, name: &str) -> Result<File> {
        let Some(number) = self.find(name) else {
            return Err(Error::invalid(format!("invalid archive: {name} is missing")));
        };
        File::open(self.file(number)).map_err(io_error("open spooled file"))
    }

    /// Reads a small file.
    pub(super) fn read(&self, name: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let file = self.open(name)?;
        let length = file.metadata().map_err(io_error("read spooled file"))?.len();
        if length > JSON_BYTES_MAX {
            return Err(Error::invalid(format!(
                "invalid archive: {name} is too big: {length} bytes, more than {JSON_BYTES_MAX}"
            )));
        }
        let left = self.json_bytes_left.load(Ordering::Relaxed).checked_sub(length).ok_or_else(|| {
            Error::invalid(format!(
                "invalid archive: its manifests and configs have more than {JSON_BYTES_MAX_IN_ALL} bytes"
            ))
        })?;
        self.json_bytes_left.store(left, Ordering::Relaxed);
        file.take(length).read_to_end(&mut bytes).map_err(io_error("read spooled file"))?;
        Ok(bytes)
    }

    pub(super) fn json<T: DeserializeOwned>(&self, name: &str) -> Result<T> {
        serde_json::from_slice(&self.read(name)?).map_err(|e| {
            Error::invalid(format!("invalid archive: failed to decode {name}: {e}")).with_source(e)
        })
    }

    /// The number of the file that a name resolves to.
    fn find(&self, name: &str) -> Option<usize> {
        let mut name = &inside(Path::new(name));
        for _ in 0..LINKS_MAX {
            match self.entries.get(name)? {
                Content::File(number) => return Some(*number),
                Content::Link(target) => name = target,
            }
        }
        None
    }

    fn store(
        &self,
        number: usize,
        member: &Member,
        archive: &mut Tarball<impl Read>,
    ) -> Result<()> {
        let file = File::create_new(self.file(number));
        let mut file = file.map_err(io_error("create spooled file"))?;
        archive.write_content(member, &mut file).map_err(unreadable)?;
        Ok(())
    }

    fn file(&self, number: usize) -> PathBuf {
        self.directory.path().join(number.to_string())
    }
}

/// The error for an archive that can't be read. Failures of this machine, such as a full disk, remain system errors.
pub(super) fn unreadable(error: io::Error) -> Error {
    if is_host_error(&error) {
        return io_error("load archive")(error);
    }
    Error::invalid(format!("invalid archive: {error}")).with_source(error)
}
