//! One line of a json-file log, and the limits for reading such lines.

use serde::Deserialize;
use swarm_docker_values::timestamp;

use super::log_entry::{LogEntry, LogSource};

/// How much is read at once.
pub(crate) const BLOCK_BYTES: u64 = 64 * 1024;

/// More than any line that the shim writes: 16 KiB, with at most six bytes for each byte. A longer line is damaged.
pub(crate) const LINE_BYTES_MAX: usize = 128 * 1024;

/// Parses a line, which is one JSON object. Lines that a full disk cut short are skipped.
pub(crate) fn parse_line(line: &[u8]) -> Option<LogEntry> {
    #[derive(Deserialize)]
    struct Line {
        log: String,
        stream: String,
        time: String,
    }
    let line: Line = serde_json::from_slice(line).ok()?;
    Some(LogEntry {
        source: if line.stream == "stderr" { LogSource::Stderr } else { LogSource::Stdout },
        time_nanos: timestamp::parse(&line.time)?,
        line: line.log.into(),
    })
}
