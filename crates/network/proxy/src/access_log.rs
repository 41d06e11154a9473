//! Writes a line for each request to the standard output. A slow reader loses lines, and never delays a request.

use std::fmt::{Arguments, Write as _};
use std::io::Write as _;
use std::time::Duration;

use parking_lot::Mutex;

const INTERVAL: Duration = Duration::from_millis(100);
/// Enough for 100,000 requests a second.
const BUFFER_BYTES_MAX: usize = 2 << 20;

#[derive(Default)]
pub(crate) struct AccessLog(Mutex<Pending>);

#[derive(Default)]
struct Pending {
    text: String,
    lost: u64,
}

impl AccessLog {
    pub(crate) fn add(&self, line: Arguments<'_>) {
        let mut pending = self.0.lock();
        if pending.text.len() < BUFFER_BYTES_MAX {
            let _ = writeln!(pending.text, "{line}");
        } else {
            pending.lost += 1;
        }
    }

    pub(crate) fn keep_writing(&self) {
        loop {
            std::thread::sleep(INTERVAL);
            self.flush();
        }
    }

    pub(crate) fn flush(&self) {
        let _ = std::io::stdout().write_all(self.take().as_bytes());
    }

    /// The lines since the last call.
    pub(crate) fn take(&self) -> String {
        let Pending { mut text, lost } = std::mem::take(&mut *self.0.lock());
        if lost > 0 {
            let _ = writeln!(text, "{lost} requests were not logged, because the log is too slow");
        }
        text
    }
}
