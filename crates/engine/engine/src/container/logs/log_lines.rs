//! One line of a json-file log, and the limits for reading such lines.

use serde::Deserialize;
use swarm_docker_values::timestamp;

use super::log_entry::{LogEntry, LogSource};

/// How much is read at once.
pub(crate) const BLOCK_BYTES: u64 = 64 * 1024;

/// More than any line that the shim writes: 16 KiB, with at most six bytes for each byte. A longer line is damaged.
pub(crate) const LINE_BYTES_MAX: usize = 128 * 1024;

/// The lines of a block that are complete, without their newlines.
pub(crate) fn lines(block: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    memchr::memchr_iter(b'\n', block)
        .map(move |end| &block[std::mem::replace(&mut start, end + 1)..end])
}

/// Parses a line, which is one JSON object. Lines that a full disk cut short are skipped.
pub(crate) fn parse_line(line: &[u8]) -> Option<LogEntry> {
    #[derive(Deserialize)]
    struct Line<'a> {
        log: String,
        stream: &'a str,
        time: &'a str,
    }
    let line: Line<'_> = serde_json::from_str(str::from_utf8(line).ok()?).ok()?;
    Some(LogEntry {
        source: if line.stream == "stderr" { LogSource::Stderr } else { LogSource::Stdout },
        time_nanos: timestamp::parse(line.time)?,
        line: line.log.into(),
    })
}
