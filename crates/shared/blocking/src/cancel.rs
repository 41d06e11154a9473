//! Ends blocking work when a token is cancelled.

use std::io::{self, Read};

use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Waits for futures on a thread outside the runtime, until its work is cancelled.
#[derive(Debug, Clone)]
pub struct Waiter {
    runtime: Handle,
    cancel: CancellationToken,
    reason: &'static str,
}

impl Waiter {
    /// `reason` is the text of the error after a cancellation. Must be called within a runtime.
    pub fn new(cancel: CancellationToken, reason: &'static str) -> Self {
        Self { runtime: Handle::current(), cancel, reason }
    }

    /// Blocks until the future is ready, or fails after a cancellation.
    pub fn wait<T>(&self, future: impl Future<Output = T>) -> io::Result<T> {
        let outcome = self.runtime.block_on(self.cancel.run_until_cancelled(future));
        outcome.ok_or_else(|| io::Error::other(self.reason))
    }

    /// A reader that fails after the same cancellation.
    pub fn guard<R>(&self, reader: R) -> Cancellable<R> {
        Cancellable { cancel: self.cancel.clone(), reason: self.reason, reader }
    }
}

/// A reader that fails once its work is cancelled. A decompression may produce gigabytes without ever waiting.
#[derive(Debug)]
pub struct Cancellable<R> {
    cancel: CancellationToken,
    reason: &'static str,
    reader: R,
}

impl<R> Cancellable<R> {
    /// The error has Docker's text for a cancelled request.
    pub fn new(cancel: CancellationToken, reader: R) -> Self {
        Self { cancel, reason: "context canceled", reader }
    }
}

impl<R: Read> Read for Cancellable<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.cancel.is_cancelled() {
            return Err(io::Error::other(self.reason));
        }
        self.reader.read(buffer)
    }
}
