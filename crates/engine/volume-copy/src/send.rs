//! The sender's side of a pass.
//!
//! Each file is opened without following a link. Everything else goes through that descriptor, so a container
//! can't swap the file for a link or a device between the check and the read.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use nix::fcntl::OFlag;
use nix::sys::stat::fstat;
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use nix::unistd::syncfs;
use swarm_files::root::through_proc;

use crate::content::Compared;
use crate::error::{CopyError, Result, at, shown};
use crate::frame::{Entry, Frame, Listing, Time, Want, Wants};
use crate::survey::{Candidate, survey};
use crate::tree::{Tree, is_gone};
use crate::walk::Walk;
use crate::wire::Wire;
use crate::{attributes, content};

/// The first listing is short, since the receiver is idle until it arrives.
const FIRST_LISTING_ENTRIES: usize = 1024;
/// How many entries are listed for each further round trip. Both sides keep them in memory.
pub(crate) const LISTING_ENTRIES_MAX: usize = 8192;
/// Keeps a listing of long paths within a frame.
const LISTING_PATH_BYTES_MAX: usize = 512 << 10;
/// Two writes within this time may give a file the same ctime, since some file systems store whole seconds.
pub(crate) const CTIME_STEP: Duration = Duration::from_secs(2);

/// Whether the volume may change during a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// A container may write to it.
    Live,
    /// Nothing may write to it, and the pass fails if it notices a change.
    Final,
}

/// Sends one pass over `directory`.
pub fn send(wire: &mut Wire<impl Read + Write>, directory: &Path, pass: Pass) -> Result<()> {
    let tree = Tree::new(directory).map_err(at(b""))?;
    let settled_before = settled_before(&tree, pass).map_err(at(b""))?;
    if pass == Pass::Live {
        syncfs(&tree.root).map_err(at(b""))?;
    }
    let mut walk = Walk::new(&tree);
    let mut entries = list(&mut walk, FIRST_LISTING_ENTRIES, settled_before)?;
    loop {
        wire.send(Frame::Listing(Listing { entries: entries.clone() }))?;
        wire.flush()?;
        if entries.is_empty() {
            return Ok(());
        }
        // Meanwhile the receiver looks at its own files.
        let next = list(&mut walk, LISTING_ENTRIES_MAX, settled_before)?;
        let Frame::Wants(wanted) = wire.receive()? else {
            return Err(CopyError::Protocol("no answer to a listing"));
        };
        send_wanted(wire, &tree, &entries, &wanted, pass)?;
        entries = next;
    }
}

fn send_wanted(
    wire: &mut Wire<impl Read + Write>,
    tree: &Tree,
    entries: &[Entry],
    wanted: &Wants,
    pass: Pass,
) -> Result<()> {
    let listed = |want: &Want| entries.get(usize::try_from(want.index).ok()?);
    let candidate = |want: &Want| {
        let entry = listed(want).filter(|entry| want.has_base && entry.is_file())?;
        Some(Candidate { index: want.index, entry })
    };
    let mut surveyed = HashMap::new();
    for (position, want) in wanted.wants.iter().enumerate() {
        let entry = listed(want).ok_or(CopyError::Protocol("a request for an unlisted file"))?;
        if wanted.answers_surveys && surveyed.is_empty() && want.has_base && entry.is_file() {
            surveyed = survey(wire, tree, wanted.wants[position..].iter().filter_map(candidate))?;
        }
        let base = want.has_base.then(|| surveyed.remove(&want.index).unwrap_or_default());
        send_entry(wire, tree, entry, base, pass)?;
    }
    Ok(())
}

/// Returns a time such that a file with an earlier ctime gets a new one with its next write, once it has been flushed.
pub(crate) fn settled_before(tree: &Tree, pass: Pass) -> io::Result<Time> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    // A write through a memory mapping changes the ctime only if the page was clean. Pages of tmpfs never are.
    if pass == Pass::Live && fstatfs(&tree.root)?.filesystem_type() == TMPFS_MAGIC {
        return Ok(Time { seconds: i64::MIN, nanos: 0 });
    }
    let time = now.saturating_sub(CTIME_STEP);
    Ok(Time { seconds: time.as_secs().cast_signed(), nanos: time.subsec_nanos() })
}

pub(crate) fn list(
    walk: &mut Walk<'_>,
    entries_max: usize,
    settled_before: Time,
) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    let mut path_bytes = 0;
    while entries.len() < entries_max
        && path_bytes < LISTING_PATH_BYTES_MAX
        && let Some(entry) = walk.next()?
    {
        path_bytes += entry.path.len();
        entries.push(Entry { is_settled: entry.version.changed < settled_before, ..entry });
    }
    Ok(entries)
}

fn send_entry(
    wire: &mut Wire<impl Read + Write>,
    tree: &Tree,
    entry: &Entry,
    base: Option<Compared>,
    pass: Pass,
) -> Result<()> {
    let path = &entry.path;
    let Some(handle) = reopen(tree, entry).map_err(at(path))? else {
        return match pass {
            Pass::Live => wire.send(Frame::Gone(())),
            Pass::Final => Err(CopyError::Changed(shown(path))),
        };
    };
    if entry.is_file() {
        let file = open(&handle).map_err(at(path))?;
        wire.send(Frame::Attributes(attributes::read_of_file(&file, entry).map_err(at(path))?))?;
        content::send(wire, entry, &file, base)?;
    } else {
        wire.send(Frame::Attributes(attributes::read(&handle, entry).map_err(at(path))?))?;
    }
    if pass == Pass::Final && status(&handle).map_err(at(path))?.version != entry.version {
        return Err(CopyError::Changed(shown(path)));
    }
    wire.send(Frame::End(()))
}

/// A handle of a listed file; `None` if its path no longer leads to it.
pub(crate) fn reopen(tree: &Tree, entry: &Entry) -> io::Result<Option<OwnedFd>> {
    let handle = match tree.handle(&entry.path) {
        Err(error) if is_gone(&error) => return Ok(None),
        handle => handle?,
    };
    Ok(status(&handle)?.is_same_file(entry).then_some(handle))
}

pub(crate) fn open(handle: &OwnedFd) -> io::Result<File> {
    File::options().read(true).custom_flags(OFlag::O_NOATIME.bits()).open(through_proc(handle))
}

pub(crate) fn status(handle: &OwnedFd) -> io::Result<Entry> {
    Ok(Entry::new(Vec::new(), &fstat(handle)?))
}
