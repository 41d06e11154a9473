//! Watches the bytes of a client's connection for what hyper does not report: silence, and ambiguous framing.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use crate::server::Client;

/// A connection ends when no byte has passed in either direction for this long. Nothing limits its total time.
const IDLE_MAX: Duration = Duration::from_mins(5);
/// How often that is checked. The first request must have come by the first check.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

const LENGTH: &[u8] = b"content-length:";
const CODING: &[u8] = b"transfer-encoding:";

pub(crate) trait Transport: AsyncRead + AsyncWrite + Send {}
impl<T: AsyncRead + AsyncWrite + Send> Transport for T {}

pub(crate) struct ClientStream {
    transport: Pin<Box<dyn Transport>>,
    client: Arc<Client>,
    check: Pin<Box<Sleep>>,
    idle: Duration,
    head: HeadScanner,
}

/// Finds a head with both a length and a transfer coding. hyper drops the length silently, and closes the connection after
/// the answer. That is safe too, and still happens to a request that is sent before the previous answer.
#[derive(Default)]
struct HeadScanner {
    line: [u8; CODING.len()],
    line_length: usize,
    bytes: usize,
    has_length: bool,
    has_coding: bool,
    has_ended: bool,
}

impl HeadScanner {
    fn scan(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if self.has_ended {
                return;
            }
            if *byte == b'\n' {
                let line = &self.line[..std::mem::take(&mut self.line_length)];
                self.has_length |= line.starts_with(LENGTH);
                self.has_coding |= line.starts_with(CODING);
                // An empty line may precede a request.
                self.has_ended = line.trim_ascii().is_empty() && self.bytes > 2;
            } else if let Some(place) = self.line.get_mut(self.line_length) {
                *place = byte.to_ascii_lowercase();
                self.line_length += 1;
            }
            self.bytes += 1;
            // Frames of HTTP/2 and websockets are no text.
            self.has_ended |= *byte == 0;
        }
    }
}

impl ClientStream {
    pub(crate) fn new(transport: Pin<Box<dyn Transport>>, client: Arc<Client>) -> Self {
        Self {
            transport,
            client,
            check: Box::pin(sleep(CHECK_INTERVAL)),
            idle: Duration::ZERO,
            head: HeadScanner::default(),
        }
    }

    /// Turns a wait into an error once the connection has been idle for too long.
    fn limited<T>(
        &mut self,
        context: &mut Context<'_>,
        result: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        while result.is_pending() && self.check.as_mut().poll(context).is_ready() {
            if self.idle >= IDLE_MAX || !self.client.has_asked.load(Relaxed) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.idle += CHECK_INTERVAL;
            self.check.as_mut().reset(Instant::now() + CHECK_INTERVAL);
        }
        result
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        let result = self.transport.as_mut().poll_read(context, buffer);
        if result.is_ready() {
            self.idle = Duration::ZERO;
            self.head.scan(&buffer.filled()[start..]);
            self.client.is_ambiguous.store(self.head.has_length && self.head.has_coding, Relaxed);
        }
        self.limited(context, result)
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = self.transport.as_mut().poll_write_vectored(context, slices);
        if result.is_ready() {
            self.idle = Duration::ZERO;
            self.head = HeadScanner::default();
        }
        self.limited(context, result)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = self.transport.as_mut().poll_flush(context);
        self.limited(context, result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = self.transport.as_mut().poll_shutdown(context);
        self.limited(context, result)
    }
}
