//! The frame of one write: a header, the encrypted body of a batch, and a final mark.
//!
//! ```text
//!   length u32 | previous u32 | body CRC u32 | header CRC u32 || body || zeros up to 15 | mark u8
//! ```
//!
//! Frames are aligned to 16 bytes, so no header crosses a sector boundary. They are chained: `previous` is the header
//! CRC of the preceding frame. All checksums start with the segment's random salt, so neither an old frame nor a frame
//! inside a client's data can be mistaken for one of the log's. Unwritten space is zero. So after a power cut, an
//! incomplete write has sectors of zeros, while a flipped bit looks different. [`inspect`] tells the two apart, as
//! etcd's log does. It cannot detect damage to a last record whose own body contains a sector of zeros, which never
//! happens in encrypted bodies. The commit index may reveal that.

use std::ops::Range;

/// The size of the header.
const HEADER_BYTES: usize = 16;
/// The alignment of frames.
const ALIGNMENT: usize = 16;
/// The last byte of each frame. If it is zero and the body does not match its checksum, the end was not written.
const MARK: u8 = 0xA5;
/// The largest unit that a disk writes atomically.
const SECTOR_BYTES: usize = 512;

/// A valid frame in a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Frame {
    /// The position of its encrypted body.
    pub(super) body: Range<usize>,
    /// The position of the next frame.
    pub(super) end: usize,
    /// Its header CRC, which the next frame contains.
    pub(super) checksum: u32,
}

/// What was found at the position of a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Found {
    /// A valid frame that follows the preceding one.
    Frame(Frame),
    /// Only zeros until the end.
    End,
    /// A write that was interrupted by a power cut or a crash.
    Torn,
    /// Damage that no interrupted write can cause.
    Damaged(&'static str),
}

/// The size of a frame with a body of this length.
pub(super) fn frame_bytes(body: usize) -> usize {
    (HEADER_BYTES + body + 1).next_multiple_of(ALIGNMENT)
}

/// Encodes `body` as a frame that follows the one with the checksum `previous`. Returns it with its own checksum.
///
/// The caller must keep bodies far below 4 GiB.
pub(super) fn frame(salt: u64, previous: u32, body: &[u8]) -> (Vec<u8>, u32) {
    let length = u32::try_from(body.len()).expect("a batch is bounded by the messages it comes in");
    let header = Header { length, previous, body: checksum(salt, &[body]) };
    let own = header.checksum(salt);
    let mut bytes = Vec::with_capacity(frame_bytes(body.len()));
    for word in [header.length, header.previous, header.body, own] {
        bytes.extend_from_slice(&word.to_le_bytes());
    }
    bytes.extend_from_slice(body);
    bytes.resize(frame_bytes(body.len()), 0);
    if let Some(last) = bytes.last_mut() {
        *last = MARK;
    }
    (bytes, own)
}

/// Inspects a segment at `at`, after the frame with the checksum `previous`.
pub(super) fn inspect(segment: &[u8], at: usize, salt: u64, previous: u32) -> Found {
    let rest = segment.get(at..).unwrap_or_default();
    if is_zero(rest) {
        return Found::End;
    }
    let later_from = match read(rest, salt) {
        Read::Frame(length, header, own) if header.previous == previous => {
            let body = at + HEADER_BYTES..at + HEADER_BYTES + length;
            return Found::Frame(Frame { body, end: at + frame_bytes(length), checksum: own });
        }
        Read::Frame(..) => return Found::Damaged("a record before it is missing"),
        Read::Body(length) => frame_bytes(length),
        Read::Header => ALIGNMENT,
    };
    // A later record is written only after this one is on disk.
    if (later_from..rest.len())
        .step_by(ALIGNMENT)
        .any(|at| matches!(read(&rest[at..], salt), Read::Frame(..)))
    {
        return Found::Damaged("the checksum does not match, and later records follow");
    }
    let torn = match read(rest, salt) {
        Read::Body(length) => is_torn(&segment[..at + frame_bytes(length)], at),
        // The sector with the header was lost, or nothing after the header was written.
        _ => {
            let (header, after) = rest.split_at(HEADER_BYTES.min(rest.len()));
            is_zero(header) || is_zero(after)
        }
    };
    if torn { Found::Torn } else { Found::Damaged("the checksum does not match") }
}

/// A frame's header, without its checksum.
#[derive(Debug, Clone, Copy)]
struct Header {
    length: u32,
    previous: u32,
    body: u32,
}

impl Header {
    fn checksum(self, salt: u64) -> u32 {
        checksum(
            salt,
            &[&self.length.to_le_bytes(), &self.previous.to_le_bytes(), &self.body.to_le_bytes()],
        )
    }
}

/// What the data starts with.
enum Read {
    /// A valid frame: the length of its body, its header and the header's checksum.
    Frame(usize, Header, u32),
    /// A valid header with an invalid body of this length.
    Body(usize),
    /// An invalid header.
    Header,
}

fn read(bytes: &[u8], salt: u64) -> Read {
    let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return Read::Header;
    };
    let word = |at: usize| {
        u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]])
    };
    let header = Header { length: word(0), previous: word(4), body: word(8) };
    let own = word(12);
    let length = header.length as usize;
    if length == 0 || frame_bytes(length) > bytes.len() || own != header.checksum(salt) {
        return Read::Header;
    }
    // If all checksums match, the record is complete even without its mark. Treating it as torn would lose it.
    if checksum(salt, &[&rest[..length]]) == header.body {
        Read::Frame(length, header, own)
    } else {
        Read::Body(length)
    }
}

/// Whether the frame from `at` to the end of `segment` lacks its end or a whole sector.
fn is_torn(segment: &[u8], at: usize) -> bool {
    let sectors = at.next_multiple_of(SECTOR_BYTES).min(segment.len());
    segment.last() == Some(&0) || segment[sectors..].chunks(SECTOR_BYTES).any(is_zero)
}

/// Checks one sector at a time, since most of a segment may be zeros.
fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(SECTOR_BYTES).all(|part| part.iter().fold(0, |all, byte| all | byte) == 0)
}

fn checksum(salt: u64, parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}
