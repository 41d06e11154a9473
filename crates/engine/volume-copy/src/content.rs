//! Sends and receives the content of a regular file: its data without the holes, or only the blocks that differ.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt as _;

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::unistd::{Whence, lseek};
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use swarm_files::space::Space;

use crate::error::{CopyError, Result, at};
use crate::frame::{Data, Entry, Frame, Range};
use crate::wire::Wire;

/// The unit in which files are compared and sent.
pub(crate) const BLOCK_BYTES: u64 = 256 << 10;
/// How much is compared for each round trip.
pub(crate) const WINDOW_BYTES: u64 = 256 * BLOCK_BYTES;
/// Smaller files that have changed are sent whole, which is quicker than a round trip.
pub(crate) const COMPARED_BYTES_MIN: u64 = 4 * BLOCK_BYTES;
/// A copy fails rather than take the last of a disk, which the node and its other containers need. On a small disk,
/// a twentieth stays free.
const RESERVE_BYTES_MAX: u64 = 256 << 20;

/// For the windows of a file that have been compared already, the blocks that the receiver lacks.
pub(crate) type Compared = HashMap<Range, Vec<Range>>;

/// Sends the first `entry.size` bytes of a file. If the file has shrunk, the rest is left out. `base` is set if
/// the receiver has an earlier version.
pub(crate) fn send(
    wire: &mut Wire<impl Read + Write>,
    entry: &Entry,
    file: &File,
    mut base: Option<Compared>,
) -> Result<()> {
    let mut position = 0;
    while position < entry.size {
        let data = next_data(file, position, entry.size).map_err(at(&entry.path))?;
        if base.is_some() && data.start > position {
            wire.send(Frame::Hole(Range { start: position, end: data.start }))?;
        }
        if let Some(compared) = &mut base {
            for window in parts(data, WINDOW_BYTES) {
                let blocks = match compared.remove(&window) {
                    Some(blocks) => blocks,
                    None => compare(wire, entry, file, window)?,
                };
                for block in blocks {
                    send_block(wire, entry, file, block)?;
                }
            }
        } else {
            for block in parts(data, BLOCK_BYTES) {
                send_block(wire, entry, file, block)?;
            }
        }
        position = data.end;
    }
    Ok(())
}

/// Writes what the sender sends, up to the end of its answer. `progress` gets the number of bytes of each write.
pub(crate) fn receive(
    wire: &mut Wire<impl Read + Write>,
    entry: &Entry,
    file: &File,
    progress: &mut dyn FnMut(u64),
) -> Result<()> {
    let is_inside = |range: Range| range.start < range.end && range.end <= entry.size;
    loop {
        match wire.receive()? {
            Frame::Data(Data { offset, bytes })
                if offset.saturating_add(bytes.len() as u64) <= entry.size =>
            {
                check_space(file).map_err(at(&entry.path))?;
                file.write_all_at(&bytes, offset).map_err(at(&entry.path))?;
                progress(bytes.len() as u64);
            }
            Frame::Hole(range) if is_inside(range) => {
                punch_hole(file, range).map_err(at(&entry.path))?
            }
            Frame::Compare(range) if is_window(range, entry) => {
                wire.send(Frame::Digests(digests(file, range).map_err(at(&entry.path))?))?;
            }
            Frame::End(()) => return set_size(file, entry.size).map_err(at(&entry.path)),
            _ => return Err(CopyError::Protocol("something else than a part of the file")),
        }
    }
}

/// Most files have got their size from their data, and setting it would cost an entry in the file system's journal.
fn set_size(file: &File, size: u64) -> io::Result<()> {
    if file.metadata()?.len() == size { Ok(()) } else { file.set_len(size) }
}

/// Whether a sender may ask for the digests of this range.
pub(crate) fn is_window(range: Range, entry: &Entry) -> bool {
    range.start < range.end && range.end <= entry.size && range.end - range.start <= WINDOW_BYTES
}

/// Returns the blocks of a window that the receiver lacks.
fn compare(
    wire: &mut Wire<impl Read + Write>,
    entry: &Entry,
    file: &File,
    window: Range,
) -> Result<Vec<Range>> {
    // Both sides compute their digests at the same time.
    wire.send(Frame::Compare(window))?;
    wire.flush()?;
    let own = digests(file, window).map_err(at(&entry.path))?;
    differences(wire, window, &own)
}

/// Waits for the receiver's digests of a window, and returns the blocks whose `own` digests differ.
pub(crate) fn differences(
    wire: &mut Wire<impl Read + Write>,
    window: Range,
    own: &[u8],
) -> Result<Vec<Range>> {
    let theirs = match wire.receive()? {
        Frame::Digests(theirs) if theirs.len() == own.len() => theirs,
        _ => return Err(CopyError::Protocol("no digests")),
    };
    let pairs = own.chunks(SHA256_OUTPUT_LEN).zip(theirs.chunks(SHA256_OUTPUT_LEN));
    let blocks = parts(window, BLOCK_BYTES).zip(pairs);
    Ok(blocks.filter_map(|(block, (own, theirs))| (own != theirs).then_some(block)).collect())
}

fn send_block(
    wire: &mut Wire<impl Read + Write>,
    entry: &Entry,
    file: &File,
    block: Range,
) -> Result<()> {
    let bytes = read(file, block).map_err(at(&entry.path))?;
    if bytes.is_empty() {
        return Ok(());
    }
    wire.send(Frame::Data(Data { offset: block.start, bytes }))
}

/// The next range with data, from `position` up to `size` at most. If there is none, an empty range at `size`.
pub(crate) fn next_data(file: &File, position: u64, size: u64) -> io::Result<Range> {
    let seek = |from: u64, whence| lseek(file, from.cast_signed(), whence).map(i64::cast_unsigned);
    let found = seek(position, Whence::SeekData)
        .and_then(|start| Ok((start, seek(start, Whence::SeekHole)?)));
    match found {
        // The container may have made a hole there between the two calls.
        Ok((start, end)) => Ok(Range { start: start.min(size), end: end.max(start + 1).min(size) }),
        Err(Errno::ENXIO) => Ok(Range { start: size, end: size }),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn parts(range: Range, part_bytes: u64) -> impl Iterator<Item = Range> {
    let starts = (range.start..range.end).step_by(part_bytes as usize);
    starts.map(move |start| Range { start, end: range.end.min(start + part_bytes) })
}

pub(crate) fn digests(file: &File, range: Range) -> io::Result<Vec<u8>> {
    let mut digests = Vec::new();
    for block in parts(range, BLOCK_BYTES) {
        digests.extend_from_slice(digest(&SHA256, &read(file, block)?).as_ref());
    }
    Ok(digests)
}

/// The bytes of a block; fewer if the file ends before.
fn read(file: &File, block: Range) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; (block.end - block.start) as usize];
    let length = read_into(file, block, &mut bytes)?.len();
    bytes.truncate(length);
    Ok(bytes)
}

/// The same, in a buffer that has room for the block.
pub(crate) fn read_into<'a>(
    file: &File,
    block: Range,
    buffer: &'a mut [u8],
) -> io::Result<&'a [u8]> {
    let length = (block.end - block.start) as usize;
    let mut filled = 0;
    while filled < length {
        match file.read_at(&mut buffer[filled..length], block.start + filled as u64)? {
            0 => break,
            count => filled += count,
        }
    }
    Ok(&buffer[..filled])
}

pub(crate) fn punch_hole(file: &File, range: Range) -> io::Result<()> {
    let flags = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    Ok(fallocate(file, flags, range.start.cast_signed(), (range.end - range.start).cast_signed())?)
}

pub(crate) fn check_space(file: &File) -> io::Result<()> {
    let disk = Space::of(file)?;
    let reserve = RESERVE_BYTES_MAX.min(disk.total_bytes / 20);
    if disk.free_bytes < reserve || disk.is_full() { Err(Errno::ENOSPC.into()) } else { Ok(()) }
}
