//! Receives a directory: asks for the files that the copy lacks, and writes them.
//!
//! A sender lists no digests, so a file with its old size and time may still have changed. Such files are asked for
//! too, and compared with the copy.

use std::collections::HashMap;
use std::io;
use std::path::Path;

use bytes::Bytes;

use super::backlog::Backlog;
use super::incoming::IncomingFile;
use super::mirror::{Mirror, Need, about};
use super::{Kind, Packet, Stat};

/// How many files are asked for at a time. It hides the round trips, and bounds the open files.
const REQUESTS_MAX: usize = 256;
/// The files that look unchanged are compared if they have at most this size together, which takes about a second on
/// the daemon's machine. A larger context would slow down every build, so its sizes and times are trusted.
const COMPARED_BYTES_MAX: u64 = 256 << 20;
/// A request costs about as much as this many bytes of content, so a smaller file counts as this size.
const REQUEST_BYTES: u64 = 4096;

struct Receiver {
    mirror: Mirror,
    next_id: u32,
    is_listed: bool,
    waiting: Backlog,
    /// The files that look unchanged, and their size. The end of the list decides whether they are asked for.
    unproven: Backlog,
    unproven_bytes: u64,
    requested: HashMap<u32, IncomingFile>,
}

/// Updates `copy` from a sender's packets. `reply` must not block: a sender stops reading while nobody reads from it.
pub(crate) fn receive(
    copy: &Path,
    mut packets: impl Iterator<Item = io::Result<Packet>>,
    mut reply: impl FnMut(Packet),
) -> io::Result<()> {
    let mut receiver = Receiver {
        mirror: Mirror::open(copy)?,
        next_id: 0,
        is_listed: false,
        waiting: Backlog::new(copy),
        unproven: Backlog::new(copy),
        unproven_bytes: 0,
        requested: HashMap::new(),
    };
    while !(receiver.is_listed && receiver.requested.is_empty()) {
        receiver.take(packets.next().unwrap_or_else(|| Err(ended_early()))?)?;
        // Requests go out in batches.
        if receiver.requested.len() <= REQUESTS_MAX / 2 {
            receiver.request(&mut reply)?;
        }
    }
    reply(Packet::new(Kind::Finish, 0, Bytes::new()));
    receiver.mirror.finish()?;
    // Without its answer being read, the sender would see a cancelled call.
    packets.next();
    Ok(())
}

impl Receiver {
    fn take(&mut self, packet: Packet) -> io::Result<()> {
        match (Kind::try_from(packet.kind), packet.stat) {
            (Ok(Kind::Stat), Some(stat)) => self.list(stat),
            (Ok(Kind::Stat), None) => {
                self.is_listed = true;
                self.mirror.end_list()
            }
            (Ok(Kind::Data), _) => self.write(packet.id, &packet.data),
            (Ok(Kind::Failure), _) => {
                let message = String::from_utf8_lossy(&packet.data);
                Err(io::Error::other(format!("error from sender: {message}")))
            }
            _ => Err(ended_early()),
        }
    }

    fn list(&mut self, stat: Stat) -> io::Result<()> {
        let id = self.next_id;
        self.next_id = id.checked_add(1).ok_or_else(|| io::Error::other("too many files"))?;
        match self.mirror.add(&stat).map_err(about(&stat.path))? {
            Need::Nothing => Ok(()),
            Need::Content if stat.size == 0 => IncomingFile::new(stat).write(&self.mirror, &[]),
            Need::Content => {
                self.waiting.push(&Packet { id, stat: Some(stat), ..Packet::default() })
            }
            Need::Proof => {
                let bytes = stat.size.unsigned_abs().max(REQUEST_BYTES);
                self.unproven_bytes = self.unproven_bytes.saturating_add(bytes);
                if self.unproven_bytes > COMPARED_BYTES_MAX {
                    return Ok(());
                }
                self.unproven.push(&Packet { id, stat: Some(stat), ..Packet::default() })
            }
        }
    }

    /// The next file to ask for.
    fn next_wanted(&mut self) -> io::Result<Option<Packet>> {
        let compares = self.is_listed && self.unproven_bytes <= COMPARED_BYTES_MAX;
        match self.waiting.pop()? {
            None if compares => self.unproven.pop(),
            next => Ok(next),
        }
    }

    fn request(&mut self, reply: &mut impl FnMut(Packet)) -> io::Result<()> {
        while self.requested.len() < REQUESTS_MAX
            && let Some(Packet { id, stat: Some(stat), .. }) = self.next_wanted()?
        {
            self.requested.insert(id, IncomingFile::new(stat));
            reply(Packet::new(Kind::Request, id, Bytes::new()));
        }
        Ok(())
    }

    fn write(&mut self, id: u32, data: &[u8]) -> io::Result<()> {
        let unasked = || io::Error::other(format!("file {id} was not asked for"));
        self.requested.get_mut(&id).ok_or_else(unasked)?.write(&self.mirror, data)?;
        if data.is_empty() {
            self.requested.remove(&id);
        }
        Ok(())
    }
}

fn ended_early() -> io::Error {
    io::Error::other("the sender ended the transfer early")
}
