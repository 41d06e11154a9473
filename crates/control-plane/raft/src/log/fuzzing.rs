//! Runs the log's readers on bytes instead of files. Unencrypted, since records are decrypted before they are parsed.

use std::path::Path;

use super::recovery::read_only_segment;
use super::segment::{HEADER_BYTES, Header};
use super::{LogError, Recovered, frame, snapshot_file};

/// Reads a log with this single segment file.
///
/// # Errors
/// [`LogError`], as when a member starts.
pub(crate) fn segment(bytes: &[u8]) -> Result<Recovered, LogError> {
    read_only_segment(Header::read(Path::new("1.wal"), bytes, 1)?, bytes)
}

/// Reads a log with these records, each framed with valid checksums.
///
/// # Errors
/// As [`segment`].
pub(crate) fn records<'a>(
    records: impl IntoIterator<Item = &'a [u8]>,
) -> Result<Recovered, LogError> {
    let salt = 0;
    let mut previous = 0;
    let header = Header { number: 1, size: 0, salt, previous, checksum: previous };
    let mut bytes = vec![0; HEADER_BYTES];
    for record in records.into_iter().filter(|record| !record.is_empty()) {
        let (framed, checksum) = frame::frame(salt, previous, record);
        bytes.extend(framed);
        previous = checksum;
    }
    read_only_segment(header, &bytes)
}

/// A parsed snapshot survives a round trip.
pub(crate) fn snapshot(body: &[u8]) {
    if let Some(read) = snapshot_file::decode(body.to_vec()) {
        let again = snapshot_file::decode(snapshot_file::encode(&read));
        // Compared as text to ignore unknown fields, which are not preserved.
        assert_eq!(again.map(|again| format!("{again:?}")), Some(format!("{read:?}")));
    }
}
