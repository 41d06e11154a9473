//! The socket from a container's monitor to its logger.
//!
//! A frame has a byte for the stream, the time in eight bytes, the length in four, and a piece of output. The monitor
//! never blocks here. While frames wait, it reads no more output, so the container waits for a slow receiver.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::json_log::Stream;
use super::line_splitter::LINE_BYTES_MAX;

/// How much may wait once the container has ended: its two pipes full of empty lines, each with a frame.
const LAST_BYTES_MAX: usize = 2 << 20;

/// The monitor's end.
pub(super) struct LogFeed {
    socket: UnixStream,
    pending: Vec<u8>,
}

impl LogFeed {
    pub(super) fn new(socket: OwnedFd) -> io::Result<Self> {
        let socket = UnixStream::from(socket);
        socket.set_nonblocking(true).map(|()| Self { socket, pending: Vec::new() })
    }

    pub(super) fn push(&mut self, stream: Stream, piece: &[u8], nanos: u64) {
        self.pending.push(u8::from(stream == Stream::Stderr));
        self.pending.extend(nanos.to_be_bytes());
        self.pending.extend((piece.len() as u32).to_be_bytes());
        self.pending.extend(piece);
    }

    /// Sends what the socket takes. If the logger is gone, the frames are dropped.
    pub(super) fn flush(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        match self.socket.write(&self.pending) {
            Ok(count) => drop(self.pending.drain(..count)),
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                ) => {}
            Err(_) => self.pending.clear(),
        }
    }

    /// Whether the monitor may read more output.
    pub(super) fn has_space(&self, is_over: bool) -> bool {
        self.pending.is_empty() || (is_over && self.pending.len() < LAST_BYTES_MAX)
    }

    /// The socket, while frames wait for it.
    pub(super) fn waiting(&self) -> Option<BorrowedFd<'_>> {
        (!self.pending.is_empty()).then(|| self.socket.as_fd())
    }

    /// Ends the feed, and waits until the logger has sent everything and has ended, at most for `limit`.
    pub(super) fn finish(&mut self, limit: Duration) {
        let deadline = Instant::now() + limit;
        let wait = |socket: &UnixStream, flags| {
            let left = deadline.saturating_duration_since(Instant::now());
            let timeout = PollTimeout::try_from(left).unwrap_or(PollTimeout::ZERO);
            poll(&mut [PollFd::new(socket.as_fd(), flags)], timeout).is_ok_and(|ready| ready > 0)
        };
        while !self.pending.is_empty() {
            if !wait(&self.socket, PollFlags::POLLOUT) {
                return;
            }
            self.flush();
        }
        let _ = self.socket.shutdown(Shutdown::Write);
        wait(&self.socket, PollFlags::POLLIN);
    }
}

/// Reads a frame: whether it is from standard error, its time and its piece. `None` at the end of the feed.
pub(super) fn read_frame(feed: &mut impl Read) -> Option<(bool, u64, Vec<u8>)> {
    let mut stream = [0];
    let mut nanos = [0; 8];
    let mut length = [0; 4];
    for field in [&mut stream[..], &mut nanos, &mut length] {
        feed.read_exact(field).ok()?;
    }
    let mut piece = vec![0; (u32::from_be_bytes(length) as usize).min(LINE_BYTES_MAX)];
    feed.read_exact(&mut piece).ok()?;
    Some((stream == [1], u64::from_be_bytes(nanos), piece))
}
