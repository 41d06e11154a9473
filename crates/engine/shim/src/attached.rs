//! Clients that are attached to the container's standard streams.
//!
//! After `attach`, a client gets the output in frames: one byte for the stream (1 or 2), four bytes for the length, in
//! big-endian order, and the data. What it sends is the container's standard input. A client that does not read its
//! output blocks the container's writes, as a terminal does. A client that disconnects has no effect.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::os::unix::net::UnixStream;

use nix::poll::PollFlags;

use super::json_log::Stream;

/// How many clients can be attached at a time.
const CLIENTS_MAX: usize = 64;
/// How much output may be queued for a client while the container runs.
const WAITING_BYTES_MAX: usize = 64 * 1024;
/// The same after the container has ended: all output read up to this limit reaches the clients, however slow they are.
const LAST_BYTES_MAX: usize = 4 << 20;
/// How much input is read at a time.
const INPUT_BYTES: usize = 16 * 1024;

/// The streams that a client attaches to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) stdin: bool,
    pub(super) stdout: bool,
    pub(super) stderr: bool,
}

impl Wanted {
    /// Parses the argument of `attach`: `1` or `0` for each stream.
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text.as_bytes() {
            [stdin, stdout, stderr] => {
                let [stdin, stdout, stderr] = [stdin, stdout, stderr].map(|flag| *flag == b'1');
                Some(Self { stdin, stdout, stderr })
            }
            _ => None,
        }
    }
}

struct Client {
    connection: UnixStream,
    wanted: Wanted,
    waiting: Vec<u8>,
}

/// All clients, and the container's standard input.
pub(super) struct Attached {
    clients: Vec<Client>,
    input: Option<File>,
    input_waiting: Vec<u8>,
    /// Whether the input ends when the first client's input does.
    input_once: bool,
    /// How many clients have attached so far.
    pub(super) arrived: u32,
}

impl Attached {
    pub(super) fn new(input: Option<File>, input_once: bool) -> Self {
        let clients = Vec::new();
        let input_waiting = Vec::new();
        Self { clients, input, input_waiting, input_once, arrived: 0 }
    }

    /// Adds a client. If there are too many, closes the connection.
    pub(super) fn add(&mut self, connection: UnixStream, wanted: Wanted) {
        self.arrived += 1;
        if self.clients.len() < CLIENTS_MAX {
            self.clients.push(Client { connection, wanted, waiting: b"ok\n".to_vec() });
            self.flush();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    /// Whether all clients can take more output. `is_over` says whether the container has ended.
    pub(super) fn has_space(&self, is_over: bool) -> bool {
        let most = if is_over { LAST_BYTES_MAX } else { WAITING_BYTES_MAX };
        self.clients.iter().all(|client| client.waiting.len() < most)
    }

    /// Whether output is still queued for a client.
    pub(super) fn is_behind(&self) -> bool {
        self.clients.iter().any(|client| !client.waiting.is_empty())
    }

    /// Sends output to the clients.
    pub(super) fn write(&mut self, stream: Stream, data: &[u8]) {
        for client in &mut self.clients {
            let (number, wants) = match stream {
                Stream::Stdout => (1, client.wanted.stdout),
                Stream::Stderr => (2, client.wanted.stderr),
            };
            if wants {
                client.waiting.push(number);
                let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
                client.waiting.extend_from_slice(&length.to_be_bytes());
                client.waiting.extend_from_slice(data);
            }
        }
        self.flush();
    }

    /// The descriptors to poll. The container's input is among them only while data is queued for it.
    pub(super) fn polled(&self) -> Vec<(BorrowedFd<'_>, PollFlags)> {
        let mut polled = Vec::new();
        for client in &self.clients {
            let mut flags = PollFlags::empty();
            flags.set(PollFlags::POLLOUT, !client.waiting.is_empty());
            flags.set(PollFlags::POLLIN, client.wanted.stdin && self.input_waiting.is_empty());
            // A client that has left is kept until its input is passed on.
            if !(flags.is_empty() && client.wanted.stdin) {
                polled.push((client.connection.as_fd(), flags));
            }
        }
        if let Some(input) = self.input.as_ref().filter(|_| !self.input_waiting.is_empty()) {
            polled.push((input.as_fd(), PollFlags::POLLOUT));
        }
        polled
    }

    /// Handles an event on one of these descriptors.
    pub(super) fn handle(&mut self, fd: RawFd, ready: PollFlags) {
        self.flush();
        let Some(at) = self.clients.iter().position(|c| c.connection.as_raw_fd() == fd) else {
            return self.pass_input();
        };
        if ready.intersects(PollFlags::POLLIN) && self.clients[at].wanted.stdin {
            self.take_input(at);
        } else if ready.intersects(PollFlags::POLLHUP | PollFlags::POLLERR) {
            self.clients.swap_remove(at);
        }
    }

    fn take_input(&mut self, at: usize) {
        let mut buffer = [0u8; INPUT_BYTES];
        match self.clients[at].connection.read(&mut buffer) {
            Ok(0) => {
                self.clients[at].wanted.stdin = false;
                if self.input_once {
                    self.input = None;
                }
            }
            Ok(count) => {
                self.input_waiting.extend_from_slice(&buffer[..count]);
                self.pass_input();
            }
            Err(error) if is_temporary(&error) => {}
            Err(_) => drop(self.clients.swap_remove(at)),
        }
    }

    fn pass_input(&mut self) {
        match &mut self.input {
            Some(input) => {
                if !write_some(input, &mut self.input_waiting) {
                    // The container has closed its input.
                    self.input = None;
                    self.input_waiting.clear();
                }
            }
            None => self.input_waiting.clear(),
        }
    }

    /// Sends what the clients can take now, and removes those that have disconnected.
    fn flush(&mut self) {
        self.clients.retain_mut(|client| write_some(&mut client.connection, &mut client.waiting));
    }
}

/// Writes as much as possible without blocking; returns false if the other side is gone.
fn write_some(to: &mut impl Write, waiting: &mut Vec<u8>) -> bool {
    let mut written = 0;
    let is_open = loop {
        if written == waiting.len() {
            break true;
        }
        match to.write(&waiting[written..]) {
            Ok(0) => break false,
            Ok(count) => written += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => break error.kind() == io::ErrorKind::WouldBlock,
        }
    };
    waiting.drain(..written);
    if waiting.is_empty() {
        // Free the buffer, since a shim is idle most of the time.
        *waiting = Vec::new();
    }
    is_open
}

fn is_temporary(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::WouldBlock)
}
