//! The receiver's file of the versions that it has, in the order of the walk. Each pass reads the previous one's.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::error::{CopyError, Result, at};
use crate::frame::{Entry, Frame, Listing, compare};
use crate::wire::Wire;

/// The manifest of the previous pass, and the one that this pass writes.
pub(crate) struct Manifest {
    path: PathBuf,
    /// `None` after its last listing.
    previous: Option<Wire<File>>,
    /// The rest of its current listing, the last entry first.
    entries: Vec<Entry>,
    next: Wire<File>,
}

impl Manifest {
    /// Removes the previous manifest from the disk: after a pass that fails, any file may be half written.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let path = directory.join("manifest");
        let previous = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            file => Some(Wire::new(file?)),
        };
        if previous.is_some() {
            fs::remove_file(&path)?;
        }
        let next = Wire::new(File::create(path.with_extension("next"))?);
        Ok(Self { path, previous, entries: Vec::new(), next })
    }

    /// Whether the previous pass got this version of the file. Entries must come in the order of the walk.
    pub(crate) fn has(&mut self, entry: &Entry) -> Result<bool> {
        loop {
            match self.entries.last() {
                Some(known) if compare(&known.path, &entry.path).is_lt() => {
                    drop(self.entries.pop())
                }
                Some(known) => {
                    return Ok(known.path == entry.path && known.version == entry.version);
                }
                None => {
                    let Some(previous) = &mut self.previous else { return Ok(false) };
                    match previous.receive().map_err(as_local)? {
                        Frame::Listing(listing) => self.entries = listing.entries,
                        _ => self.previous = None,
                    }
                    self.entries.reverse();
                }
            }
        }
    }

    pub(crate) fn add(&mut self, entries: Vec<Entry>) -> Result<()> {
        self.next.send(Frame::Listing(Listing { entries })).map_err(as_local)
    }

    pub(crate) fn finish(mut self) -> Result<()> {
        self.next.send(Frame::End(())).and_then(|()| self.next.flush()).map_err(as_local)?;
        fs::rename(self.path.with_extension("next"), &self.path).map_err(at(b""))
    }
}

/// The stream of a manifest is a file of this side.
fn as_local(error: CopyError) -> CopyError {
    match error {
        CopyError::Connection(error) => at(b"")(error),
        other => other,
    }
}
