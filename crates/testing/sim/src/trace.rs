//! Records what happens, line by line. Keeps the last lines to explain failures, and a digest of all lines to compare
//! runs.

use std::collections::VecDeque;
use std::fmt::Arguments;
use std::hash::Hasher as _;
use std::time::Duration;

use fnv::FnvHasher;

/// Enough to see the cause of a failure without being too much to read.
const LINES_KEPT: usize = 120;

/// The record of a run.
#[derive(Debug)]
pub(crate) struct Trace {
    lines: VecDeque<String>,
    digest: u64,
    /// Whether to print lines to standard error too, for replays.
    pub(crate) is_verbose: bool,
}

impl Trace {
    pub(crate) fn new(is_verbose: bool) -> Self {
        // FNV-1a gives the same digest on every machine.
        Self { lines: VecDeque::new(), digest: FnvHasher::default().finish(), is_verbose }
    }

    #[expect(clippy::print_stderr, reason = "replays are read by people")]
    pub(crate) fn note(&mut self, now: Duration, what: Arguments<'_>) {
        let line = format!("{:>10.4} {what}", now.as_secs_f64());
        let mut hasher = FnvHasher::with_key(self.digest);
        hasher.write(line.as_bytes());
        self.digest = hasher.finish();
        if self.is_verbose {
            eprintln!("{line}");
        }
        if self.lines.len() == LINES_KEPT {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn tail(&self) -> String {
        self.lines.iter().map(|line| format!("{line}\n")).collect()
    }
}
