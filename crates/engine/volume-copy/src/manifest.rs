//! The receiver's file of the entries that it has, in the order of the walk. Each pass reads the previous one's.
//!
//! An entry is settled there only if the receiver is sure to have that version. A pass with a scope leaves the manifest
//! as it is, and first lists its paths in a file beside it. What the manifest says about those no longer counts.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::error::{CopyError, Result, at};
use crate::frame::{Entry, Frame, Listing, compare};
use crate::scope::Scope;
use crate::wire::Wire;

const MANIFEST: &str = "manifest";
const OUTDATED: &str = "outdated";
/// Few enough for several threads to share a small manifest.
const LISTING_ENTRIES: usize = 512;

/// The manifest of the previous pass, and the one that this pass writes.
pub(crate) struct Manifest {
    path: PathBuf,
    previous: Listings,
    outdated: HashSet<Vec<u8>>,
    /// The rest of its current listing, the last entry first.
    entries: Vec<Entry>,
    next: Wire<File>,
}

/// Reads a manifest. It holds `None` after the last listing.
pub(crate) struct Listings(Option<Wire<File>>);

impl Manifest {
    /// Removes the manifest in `directory` unless it was written for `data`, and since the machine has started. A crash
    /// may keep a manifest, and lose the content that it lists.
    pub(crate) fn bind(directory: &Path, data: &Path) -> io::Result<()> {
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        let status = data.metadata()?;
        let subject =
            format!("{boot}{} {} {:?}", status.dev(), status.ino(), status.created().ok());
        let path = directory.join("subject");
        if fs::read(&path).is_ok_and(|known| known == subject.as_bytes()) {
            return Ok(());
        }
        Self::forget(directory)?;
        fs::write(path, subject)
    }

    /// After this, no file counts as known.
    pub(crate) fn forget(directory: &Path) -> io::Result<()> {
        if_present(fs::remove_file(directory.join(MANIFEST)))?;
        if_present(fs::remove_file(directory.join(OUTDATED))).map(drop)
    }

    /// Records that the files of a scope are about to change.
    pub(crate) fn outdate(directory: &Path, scope: &Scope) -> io::Result<()> {
        let paths = scope.paths().flat_map(|path| path.into_iter().chain([0]));
        fs::write(directory.join(OUTDATED), paths.collect::<Vec<u8>>())
    }

    /// Removes the previous manifest from the disk: after a pass that fails, any file may be half written.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let path = directory.join(MANIFEST);
        let previous = Listings(if_present(File::open(&path))?.map(Wire::new));
        // The empty path after the last separator is the root, which every scope has.
        let outdated = if_present(fs::read(directory.join(OUTDATED)))?;
        let outdated = outdated.iter().flat_map(|paths| paths.split(|byte| *byte == 0));
        let outdated = outdated.map(<[u8]>::to_vec).collect();
        Self::forget(directory)?;
        let next = Wire::new(File::create(path.with_extension("next"))?);
        Ok(Self { path, previous, outdated, entries: Vec::new(), next })
    }

    /// Whether the previous pass got this version of the file. Entries must come in the order of the walk.
    pub(crate) fn has(&mut self, entry: &Entry) -> Result<bool> {
        loop {
            match self.entries.last() {
                Some(known) if compare(&known.path, &entry.path).is_lt() => {
                    drop(self.entries.pop())
                }
                Some(known) => {
                    let is_same = known.path == entry.path && known.version == entry.version;
                    return Ok(is_same && known.is_settled && !self.outdated.contains(&entry.path));
                }
                None => {
                    let Some(entries) = self.previous.next()? else { return Ok(false) };
                    self.entries = entries;
                    self.entries.reverse();
                }
            }
        }
    }

    pub(crate) fn add(&mut self, entries: Vec<Entry>) -> Result<()> {
        let mut entries = entries.into_iter().peekable();
        while entries.peek().is_some() {
            let entries = entries.by_ref().take(LISTING_ENTRIES).collect();
            self.next.send(Frame::Listing(Listing { entries })).map_err(as_local)?;
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<()> {
        self.next.send(Frame::End(())).and_then(|()| self.next.flush()).map_err(as_local)?;
        fs::rename(self.path.with_extension("next"), &self.path).map_err(at(b""))
    }
}

impl Listings {
    /// The manifest in `directory`, if it lists every file that the copy has.
    pub(crate) fn of_whole_copy(directory: &Path) -> Option<Self> {
        if directory.join(OUTDATED).try_exists().ok()? {
            return None;
        }
        Some(Self(Some(Wire::new(File::open(directory.join(MANIFEST)).ok()?))))
    }

    pub(crate) fn next(&mut self) -> Result<Option<Vec<Entry>>> {
        let Some(wire) = &mut self.0 else { return Ok(None) };
        if let Frame::Listing(listing) = wire.receive().map_err(as_local)? {
            return Ok(Some(listing.entries));
        }
        self.0 = None;
        Ok(None)
    }
}

fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// The stream of a manifest is a file of this side.
fn as_local(error: CopyError) -> CopyError {
    match error {
        CopyError::Connection(error) => at(b"")(error),
        other => other,
    }
}
