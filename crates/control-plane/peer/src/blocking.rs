//! A stream for code that blocks, such as the code that packs and unpacks archives.

use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::PeerStream;

/// A peer that moves less than this within the patience has stalled, so that single bytes keep no transfer alive.
const PROGRESS_BYTES_MIN: usize = 64 << 10;

/// Reads and writes on a thread that may block. Both fail if the peer stalls, or after a cancellation.
pub struct BlockingStream {
    stream: PeerStream,
    limits: Limits,
}

struct Limits {
    runtime: Handle,
    cancel: CancellationToken,
    patience: Duration,
    /// The time spent waiting for the peer, and the bytes moved, since the last [`PROGRESS_BYTES_MIN`].
    waited: Duration,
    moved_bytes: usize,
}

impl BlockingStream {
    /// `patience` is how long the peer may stall. Must be called within a runtime.
    pub fn new(stream: PeerStream, patience: Duration, cancel: CancellationToken) -> Self {
        let runtime = Handle::current();
        let limits = Limits { runtime, cancel, patience, waited: Duration::ZERO, moved_bytes: 0 };
        Self { stream, limits }
    }

    /// Ends this direction after all that was written. A stream that is only dropped may lose its last bytes.
    pub fn shutdown(&mut self) -> io::Result<()> {
        self.limits.run(async { self.stream.shutdown().await.map(|()| 0) }).map(drop)
    }
}

impl Limits {
    fn run(&mut self, work: impl Future<Output = io::Result<usize>>) -> io::Result<usize> {
        let began = Instant::now();
        let left = self.patience.saturating_sub(self.waited);
        let limited = async { tokio::time::timeout(left, work).await };
        let count = match self.runtime.block_on(self.cancel.run_until_cancelled(limited)) {
            // The TLS library's text for this is written for programmers.
            Some(Ok(Err(error))) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(io::Error::new(
                    error.kind(),
                    "the other node has closed the connection",
                ));
            }
            Some(Ok(outcome)) => outcome?,
            Some(Err(_)) => {
                let why = format!("the other node has stalled for {} s", self.patience.as_secs());
                return Err(io::Error::new(io::ErrorKind::TimedOut, why));
            }
            None => return Err(io::Error::other("the transfer was cancelled")),
        };
        self.waited += began.elapsed();
        self.moved_bytes += count;
        if self.moved_bytes >= PROGRESS_BYTES_MIN {
            self.waited = Duration::ZERO;
            self.moved_bytes = 0;
        }
        Ok(count)
    }
}

impl Read for BlockingStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.limits.run(self.stream.read(buffer))
    }
}

impl Write for BlockingStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.limits.run(self.stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.limits.run(async { self.stream.flush().await.map(|()| 0) }).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read_all(stream: tokio::io::DuplexStream, cancel: CancellationToken) -> String {
        let mut stream = BlockingStream::new(Box::new(stream), Duration::from_secs(1), cancel);
        let read = tokio::task::spawn_blocking(move || io::copy(&mut stream, &mut io::sink()));
        read.await.expect("no panic").expect_err("it never ends").to_string()
    }

    #[tokio::test]
    async fn a_trickle_counts_as_a_stall() {
        let (near, mut far) = tokio::io::duplex(16);
        tokio::spawn(async move {
            while far.write_u8(0).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        });
        let error = read_all(near, CancellationToken::new()).await;
        assert_eq!(error, "the other node has stalled for 1 s");
    }

    #[tokio::test]
    async fn a_cancellation_ends_the_wait() {
        let (near, _far) = tokio::io::duplex(16);
        let cancel = CancellationToken::new();
        cancel.cancel();
        assert_eq!(read_all(near, cancel).await, "the transfer was cancelled");
    }
}
