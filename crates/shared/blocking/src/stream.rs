//! A connection to another node for code that blocks, such as the code that packs and unpacks archives.

use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_util::sync::CancellationToken;

use crate::Waiter;

/// A peer that moves less than this within the patience has stalled, so that single bytes keep no transfer alive.
const PROGRESS_BYTES_MIN: usize = 64 << 10;

/// Reads and writes on a thread that may block. Both fail if the peer stalls, or after a cancellation.
pub struct BlockingStream<S> {
    stream: S,
    limits: Limits,
}

struct Limits {
    waiter: Waiter,
    patience: Duration,
    /// The time spent waiting for the peer, and the bytes moved, since the last [`PROGRESS_BYTES_MIN`].
    waited: Duration,
    moved_bytes: usize,
}

impl<S: AsyncWrite + Unpin> BlockingStream<S> {
    /// `patience` is how long the peer may stall. Must be called within a runtime.
    pub fn new(stream: S, patience: Duration, cancel: CancellationToken) -> Self {
        let waiter = Waiter::new(cancel, "the transfer was cancelled");
        let limits = Limits { waiter, patience, waited: Duration::ZERO, moved_bytes: 0 };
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
        let count = match self.waiter.wait(limited)? {
            // The TLS library's text for this is written for programmers.
            Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                return Err(io::Error::new(
                    error.kind(),
                    "the other node has closed the connection",
                ));
            }
            Ok(outcome) => outcome?,
            Err(_) => {
                let why = format!("the other node has stalled for {} s", self.patience.as_secs());
                return Err(io::Error::new(io::ErrorKind::TimedOut, why));
            }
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

impl<S: AsyncRead + Unpin> Read for BlockingStream<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.limits.run(self.stream.read(buffer))
    }
}

impl<S: AsyncWrite + Unpin> Write for BlockingStream<S> {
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
        let mut stream = BlockingStream::new(stream, Duration::from_secs(1), cancel);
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
