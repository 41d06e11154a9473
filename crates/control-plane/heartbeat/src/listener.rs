//! The manager's thread: receives and answers heartbeats, and probes silent nodes.

use std::io::{self, PipeReader, PipeWriter, Write as _};
use std::net::UdpSocket;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tracing::{debug, warn};

use crate::datagram::DATAGRAM_BYTES;
use crate::{Sessions, raise_priority};

/// How often to check for silent nodes.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of datagrams to process before checking for silent nodes.
const BURST_MAX: usize = 1024;
/// Compensates for poll(2), which works in whole milliseconds.
const ROUND_UP: Duration = Duration::from_millis(1);

/// Handles received heartbeats.
pub trait HeartbeatHandler: Send + Sync {
    /// A node in this session is alive. Returns the time until its next heartbeat; `None` if the session has ended.
    fn heartbeat(&self, node_id: &str, session_id: &str) -> Option<Duration>;

    /// A node in this session has measured its round trip to this manager, in whole milliseconds. The heartbeat that
    /// reports it follows.
    fn measured(&self, _node_id: &str, _session_id: &str, _round_trip: Duration) {}

    /// A node is alive, but has no valid invitation, or has not received it yet.
    fn unregistered(&self, node_id: &str);
}

/// A running listener. Dropping it ends the thread and frees the port.
#[derive(Debug)]
pub struct Listener {
    stop: Option<PipeWriter>,
    thread: Option<JoinHandle<()>>,
}

impl Listener {
    /// Starts to receive datagrams from this socket.
    ///
    /// # Errors
    /// The I/O error if no thread or pipe can be created.
    pub fn start(
        socket: UdpSocket,
        sessions: Arc<Sessions>,
        handler: Arc<dyn HeartbeatHandler>,
    ) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let (stopped, stop) = io::pipe()?;
        let thread = std::thread::Builder::new().name("pulse-listener".to_owned());
        let thread = thread.spawn(move || {
            if !raise_priority() {
                debug!("receiving heartbeats at normal priority");
            }
            if let Err(error) = listen(&socket, &stopped, &sessions, &*handler) {
                warn!(%error, "the listener for UDP heartbeats failed");
            }
        })?;
        Ok(Self { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Some(mut stop) = self.stop.take() {
            // If the thread has ended already, nothing reads this.
            let _ = stop.write_all(&[0]);
        }
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has ended too.
            let _ = thread.join();
        }
    }
}

fn listen(
    socket: &UdpSocket,
    stopped: &PipeReader,
    sessions: &Sessions,
    handler: &dyn HeartbeatHandler,
) -> io::Result<()> {
    let mut next_check = Instant::now() + CHECK_INTERVAL;
    loop {
        let left = next_check.saturating_duration_since(Instant::now());
        let mut ready = [
            PollFd::new(socket.as_fd(), PollFlags::POLLIN),
            PollFd::new(stopped.as_fd(), PollFlags::POLLIN),
        ];
        let wait = PollTimeout::try_from(left + ROUND_UP).unwrap_or(PollTimeout::MAX);
        match poll(&mut ready, wait) {
            Err(nix::errno::Errno::EINTR) => continue,
            result => result?,
        };
        if ready[1].any().unwrap_or(true) {
            return Ok(());
        }
        take_all(socket, sessions, handler);
        let now = Instant::now();
        if now >= next_check {
            next_check = now + CHECK_INTERVAL;
            for (to, probe) in sessions.probes(now) {
                // A lost probe is repeated.
                let _ = socket.send_to(&probe, to);
            }
        }
    }
}

fn take_all(socket: &UdpSocket, sessions: &Sessions, handler: &dyn HeartbeatHandler) {
    let mut bytes = [0; DATAGRAM_BYTES + 1];
    for _ in 0..BURST_MAX {
        match socket.recv_from(&mut bytes) {
            Ok((length, from)) => {
                let answer = sessions.take(Instant::now(), &bytes[..length], from, handler);
                if let Some(answer) = answer {
                    // If the answer is lost, the node repeats its heartbeat.
                    let _ = socket.send_to(&answer, from);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
            // The error of an earlier answer, for example because the port is closed by now.
            Err(_) => {}
        }
    }
}
