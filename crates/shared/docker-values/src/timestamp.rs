//! RFC 3339 times with nanoseconds, as Docker writes and reads them.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use jiff::fmt::temporal::DateTimePrinter;

/// Go's zero time, which Docker shows for "never".
pub const ZERO: &str = "0001-01-01T00:00:00Z";

/// The current time in nanoseconds since the epoch.
pub fn now_nanos() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// The current time as Docker writes it.
pub fn now() -> String {
    format(now_nanos())
}

/// Formats a time like Go's `time.RFC3339Nano`, which leaves out trailing zeros of the fraction.
pub fn format(nanos: u64) -> String {
    timestamp(nanos).to_string()
}

/// Like [`format`], but appends to a buffer. The shim does this for every line of a log.
pub fn format_into(nanos: u64, out: &mut Vec<u8>) {
    DateTimePrinter::new()
        .print_timestamp(&timestamp(nanos), out)
        .expect("a vector takes any text");
}

fn timestamp(nanos: u64) -> Timestamp {
    Timestamp::UNIX_EPOCH + Duration::from_nanos(nanos)
}

/// Parses an RFC 3339 time; `None` if it is malformed or before the epoch.
pub fn parse(text: &str) -> Option<u64> {
    let since = swarm_base::calendar::parse_rfc3339(text)?.duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(since.as_nanos()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_what_it_parses() {
        for text in [
            "1970-01-01T00:00:00Z",
            "2000-02-29T23:59:59.5Z",
            "2026-11-21T11:13:45.000000001Z",
            "2100-03-01T00:00:00.12Z",
        ] {
            assert_eq!(parse(text).map(format).as_deref(), Some(text));
        }
        assert_eq!(parse("0001-01-01T00:00:00Z"), None);
    }
}
