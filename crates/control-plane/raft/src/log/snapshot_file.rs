//! Snapshot files. Each is written under a temporary name, flushed and renamed before a record may refer to it.
//!
//! ```text
//!   magic 8 | format u32 | CRC u32 of the encrypted body || encrypted body: length u32 | metadata | data
//! ```
//!
//! A file of the reserve keeps its size. It has another magic, and ends with zeros and the length of the body as a u64.
//!
//! The name contains the index and the checksum, so a file never changes once it has its final name.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use protobuf::Message as _;
use raft::eraftpb::{Snapshot, SnapshotMetadata};

use super::batch::SnapshotRef;
use super::directory::{UNFINISHED, sync_directory};
use super::error::{FORMAT, LogError, corrupt, place, storage};
use super::{Position, Reserve, position};
use crate::sealer::Sealer;

const MAGIC: &[u8; 8] = b"swarmsnp";
const PADDED_MAGIC: &[u8; 8] = b"swarmsnr";
const LENGTH_BYTES: usize = 8;
const HEADER_BYTES: usize = 16;
const PREFIX: &str = "snapshot-";
/// Snapshots are flushed in parts of this size. So a concurrent write to the log waits for one part at most.
const FLUSH_BYTES: usize = 1 << 20;

/// The path of the snapshot that `reference` identifies.
pub(super) fn path(dir: &Path, reference: SnapshotRef) -> PathBuf {
    dir.join(name(reference))
}

/// Whether a file is a snapshot other than the one that `reference` identifies.
pub(super) fn is_other(name_found: &str, reference: SnapshotRef) -> bool {
    name_found.starts_with(PREFIX) && name_found != name(reference)
}

/// Writes a snapshot and returns the reference for its record.
pub(super) fn write(
    dir: &Path,
    sealer: &dyn Sealer,
    reserve: Option<&Reserve>,
    snapshot: &Snapshot,
) -> Result<SnapshotRef, LogError> {
    let body = sealer.seal(encode(snapshot));
    let reference = SnapshotRef { at: position(snapshot), checksum: crc32fast::hash(&body) };
    let path = path(dir, reference);
    let unfinished = dir.join(format!("{}{UNFINISHED}", name(reference)));
    let create =
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&unfinished);
    let written = create.and_then(|file| fill(&file, MAGIC, reference, &body)).or_else(|error| {
        let bytes = (HEADER_BYTES + body.len() + LENGTH_BYTES) as u64;
        if !reserve.is_some_and(|reserve| reserve.take(bytes, &unfinished)) {
            return Err(error);
        }
        let file = OpenOptions::new().write(true).open(&unfinished)?;
        let end = file.metadata()?.len() - LENGTH_BYTES as u64;
        file.write_all_at(&(body.len() as u64).to_le_bytes(), end)?;
        fill(&file, PADDED_MAGIC, reference, &body)
    });
    written
        .and_then(|()| fs::rename(&unfinished, &path))
        .and_then(|()| sync_directory(dir))
        .inspect_err(|_| {
            // Frees the space on a full disk. If this fails, the next start removes the file.
            let _ = fs::remove_file(&unfinished);
        })
        .map_err(storage("writing a snapshot of"))?;
    Ok(reference)
}

fn fill(mut file: &File, magic: &[u8; 8], reference: SnapshotRef, body: &[u8]) -> io::Result<()> {
    file.write_all(magic)?;
    file.write_all(&FORMAT.to_le_bytes())?;
    file.write_all(&reference.checksum.to_le_bytes())?;
    for part in body.chunks(FLUSH_BYTES) {
        file.write_all(part)?;
        file.sync_data()?;
    }
    file.sync_all()
}

/// The body among the bytes after the header.
fn body_in<'a>(magic: &[u8], rest: &'a [u8]) -> Option<&'a [u8]> {
    if magic != PADDED_MAGIC {
        return (magic == MAGIC).then_some(rest);
    }
    let (padded, length) = rest.split_last_chunk::<LENGTH_BYTES>()?;
    padded.get(..usize::try_from(u64::from_le_bytes(*length)).ok()?)
}

/// Reads the snapshot that a record refers to; an empty one if there is no reference.
pub(super) fn read(
    dir: &Path,
    sealer: &dyn Sealer,
    reference: SnapshotRef,
) -> Result<Snapshot, LogError> {
    if reference == SnapshotRef::default() {
        return Ok(Snapshot::default());
    }
    let path = path(dir, reference);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(corrupt(&path, 0, "the snapshot is missing"));
        }
        read => read.map_err(storage("reading a snapshot of"))?,
    };
    let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return Err(corrupt(&path, 0, "the snapshot is too short"));
    };
    let expected = [FORMAT.to_le_bytes(), reference.checksum.to_le_bytes()].concat();
    let Some(body) = body_in(&header[..8], rest).filter(|_| header[8..] == expected) else {
        return Err(corrupt(&path, 0, "the snapshot's header does not match its record"));
    };
    if crc32fast::hash(body) != reference.checksum {
        return Err(corrupt(&path, HEADER_BYTES, "the snapshot does not match its checksum"));
    }
    let plain = sealer
        .open(body)
        .map_err(|source| LogError::Sealed { place: place(&path, HEADER_BYTES), source })?;
    decode(plain)
        .filter(|snapshot| position(snapshot) == reference.at)
        .ok_or_else(|| corrupt(&path, HEADER_BYTES, "the snapshot does not match its record"))
}

fn name(SnapshotRef { at: Position { index, .. }, checksum }: SnapshotRef) -> String {
    format!("{PREFIX}{index:020}-{checksum:08x}")
}

/// Does not use `Snapshot`'s own encoding, which would copy the state once more.
pub(super) fn encode(snapshot: &Snapshot) -> Vec<u8> {
    let metadata = snapshot
        .get_metadata()
        .write_to_bytes()
        .expect("a message is written into memory and has no required fields");
    let length = u32::try_from(metadata.len()).expect("it holds the members' identifiers");
    let mut plain = Vec::with_capacity(4 + metadata.len() + snapshot.data.len());
    plain.extend_from_slice(&length.to_le_bytes());
    plain.extend_from_slice(&metadata);
    plain.extend_from_slice(&snapshot.data);
    plain
}

pub(super) fn decode(plain: Vec<u8>) -> Option<Snapshot> {
    let (length, rest) = plain.split_first_chunk::<4>()?;
    let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
    let (metadata, data) = rest.split_at_checked(length)?;
    let metadata = SnapshotMetadata::parse_from_bytes(metadata).ok()?;
    let mut snapshot = Snapshot { data: data.to_vec().into(), ..Snapshot::default() };
    snapshot.set_metadata(metadata);
    Some(snapshot)
}
