//! The entries of a container's log, and which of them a reader wants.

/// The stream that a container wrote to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogSource {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// One line of a log, or a piece of a long one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The stream that the container wrote it to.
    pub source: LogSource,
    /// The time in nanoseconds since the epoch.
    pub time_nanos: u64,
    /// The text with its newline.
    pub line: bytes::Bytes,
}

/// What to read from a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogOptions {
    /// Lines of standard output.
    pub stdout: bool,
    /// Lines of standard error.
    pub stderr: bool,
    /// Continue until the container ends.
    pub follow: bool,
    /// Only this many of the last lines.
    pub tail: Option<usize>,
    /// Only lines from this time on, in nanoseconds.
    pub since_nanos: Option<u64>,
    /// Only lines up to this time, in nanoseconds.
    pub until_nanos: Option<u64>,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            stdout: true,
            stderr: true,
            follow: false,
            tail: None,
            since_nanos: None,
            until_nanos: None,
        }
    }
}

impl LogOptions {
    pub(super) fn passes(&self, entry: &LogEntry) -> bool {
        let source = match entry.source {
            LogSource::Stdout => self.stdout,
            LogSource::Stderr => self.stderr,
        };
        source
            && self.since_nanos.is_none_or(|since| entry.time_nanos >= since)
            && self.until_nanos.is_none_or(|until| entry.time_nanos <= until)
    }
}
