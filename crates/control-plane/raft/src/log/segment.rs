//! One file of the log: a header, frames, and zeros up to its fixed size.
//!
//! A segment is filled with zeros before it gets its final name. So flushing a frame writes only the frame's blocks and
//! no metadata, a full disk is noticed before a batch is written, and unwritten space can be recognised.
//!
//! ```text
//!   magic 8 | format u32 | previous u32 | number u64 | size u64 | salt u64 | zeros | CRC u32
//! ```

use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use super::directory::{names, sync_directory};
use super::error::{FORMAT, LogError, corrupt};
use super::frame;

/// The position of the first frame.
pub(super) const HEADER_BYTES: usize = 64;

const MAGIC: &[u8; 8] = b"swarmwal";
/// How many zeros are flushed at a time while a segment is filled.
const FILL_BYTES: usize = 1 << 20;
/// The size of the writes that fill a segment. The page cache keeps a large write in one folio, and each later append
/// would examine all blocks of that folio.
const FILL_WRITE_BYTES: usize = 16 << 10;

/// A segment's header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    /// The segment's number, starting at 1.
    pub(super) number: u64,
    /// The size of the file.
    pub(super) size: u64,
    /// The initial value of all checksums in this segment.
    pub(super) salt: u64,
    /// The checksum of the last frame in the preceding segment; 0 for the first one.
    pub(super) previous: u32,
    /// The header's own checksum, which the first frame contains.
    pub(super) checksum: u32,
}

impl Header {
    fn new(number: u64, size: u64, previous: u32) -> (Self, [u8; HEADER_BYTES]) {
        let salt = RandomState::new().build_hasher().finish();
        let mut bytes = [0; HEADER_BYTES];
        bytes[..8].copy_from_slice(MAGIC);
        bytes[8..12].copy_from_slice(&FORMAT.to_le_bytes());
        bytes[12..16].copy_from_slice(&previous.to_le_bytes());
        for (at, word) in [(16, number), (24, size), (32, salt)] {
            bytes[at..at + 8].copy_from_slice(&word.to_le_bytes());
        }
        let checksum = crc32fast::hash(&bytes[..HEADER_BYTES - 4]);
        bytes[HEADER_BYTES - 4..].copy_from_slice(&checksum.to_le_bytes());
        (Self { number, size, salt, previous, checksum }, bytes)
    }

    /// Reads and verifies the header of the segment at `path`.
    pub(super) fn read(path: &Path, segment: &[u8], number: u64) -> Result<Self, LogError> {
        let damaged = |why| Err(corrupt(path, 0, why));
        let Some(bytes) = segment.first_chunk::<HEADER_BYTES>() else {
            return damaged("the file is too short");
        };
        let word = |at: usize| {
            u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
        };
        let long = |at: usize| u64::from(word(at)) | u64::from(word(at + 4)) << 32;
        let checksum = word(HEADER_BYTES - 4);
        if checksum != crc32fast::hash(&bytes[..HEADER_BYTES - 4]) || &bytes[..8] != MAGIC {
            return damaged("the file's header does not match its checksum");
        }
        if word(8) != FORMAT {
            return Err(LogError::Format { found: word(8), known: FORMAT });
        }
        let header =
            Self { number: long(16), size: long(24), salt: long(32), previous: word(12), checksum };
        if header.number != number {
            return damaged("the file contains another segment");
        }
        if header.size != segment.len() as u64 {
            return damaged("the file's size has changed");
        }
        Ok(header)
    }
}

/// The current segment.
#[derive(Debug)]
pub(super) struct Segment {
    file: File,
    header: Header,
    /// The position of the next frame.
    at: u64,
    /// The checksum of the last frame, or of the header if there is none.
    previous: u32,
}

impl Segment {
    /// Creates the segment that follows the frame with the checksum `previous`, from a file of zeros at `blank`.
    pub(super) fn create(dir: &Path, blank: &Path, number: u64, previous: u32) -> io::Result<Self> {
        let file = OpenOptions::new().write(true).open(blank)?;
        let (header, bytes) = Header::new(number, file.metadata()?.len(), previous);
        file.write_all_at(&bytes, 0)?;
        file.sync_all()?;
        fs::rename(blank, path(dir, number))?;
        sync_directory(dir)?;
        Ok(Self { file, header, at: HEADER_BYTES as u64, previous: header.checksum })
    }

    /// Continues at `at` in a segment that was read, after wiping the torn write there.
    pub(super) fn reopen(
        path: &Path,
        header: Header,
        at: usize,
        previous: u32,
        torn: usize,
    ) -> io::Result<Self> {
        let file = OpenOptions::new().write(true).open(path)?;
        if torn > 0 {
            file.write_all_at(&vec![0; torn], at as u64)?;
            file.sync_data()?;
        }
        Ok(Self { file, header, at: at as u64, previous })
    }

    /// Whether a body of this length fits.
    pub(super) fn fits(&self, body: usize) -> bool {
        self.at + frame::frame_bytes(body) as u64 <= self.header.size
    }

    /// Appends a frame and flushes it.
    pub(super) fn append(&mut self, body: &[u8]) -> io::Result<()> {
        let (bytes, checksum) = frame::frame(self.header.salt, self.previous, body);
        self.file.write_all_at(&bytes, self.at)?;
        self.file.sync_data()?;
        self.at += bytes.len() as u64;
        self.previous = checksum;
        Ok(())
    }

    pub(super) fn number(&self) -> u64 {
        self.header.number
    }

    pub(super) fn previous(&self) -> u32 {
        self.previous
    }

    /// Whether it contains no frames yet.
    pub(super) fn is_fresh(&self) -> bool {
        self.at == HEADER_BYTES as u64
    }

    /// The room after the last frame.
    pub(super) fn left_bytes(&self) -> u64 {
        self.header.size - self.at
    }

    /// Whether the next segment will be needed soon.
    pub(super) fn is_half_full(&self) -> bool {
        self.at > self.header.size / 2
    }
}

/// The path of the segment with this number.
pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:08}.wal"))
}

/// The number in a segment's file name.
fn number(name: &str) -> Option<u64> {
    name.strip_suffix(".wal")?.parse().ok()
}

/// The numbers of the segments, in ascending order.
pub(super) fn numbers(dir: &Path) -> io::Result<Vec<u64>> {
    let mut numbers: Vec<u64> = names(dir)?.iter().filter_map(|name| number(name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Creates a file of `size` zeros and flushes it.
pub(super) fn fill(path: &Path, size: u64) -> io::Result<()> {
    let fill = || {
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        let zeros = vec![0; FILL_BYTES];
        let mut left = size;
        while left > 0 {
            let part = usize::try_from(left).map_or(FILL_BYTES, |left| left.min(FILL_BYTES));
            zeros[..part].chunks(FILL_WRITE_BYTES).try_for_each(|chunk| file.write_all(chunk))?;
            // Flushed in parts, like snapshots, because the log is written at the same time.
            file.sync_data()?;
            left -= part as u64;
        }
        file.sync_all()
    };
    fill().inspect_err(|_| {
        // Frees the space on a full disk. If this fails, the next start removes the file.
        let _ = fs::remove_file(path);
    })
}
