//! The node's thread: sends heartbeats to the manager that invited it last.

use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::debug;

use crate::datagram::{DATAGRAM_BYTES, Name};
use crate::schedule::{Heard, Schedule};
use crate::{Invitation, raise_priority};

/// The maximum number of datagrams to process before sending heartbeats that are due.
const BURST_MAX: usize = 64;
/// Compensates for poll(2), which works in whole milliseconds.
const ROUND_UP: Duration = Duration::from_millis(1);

/// The state of the latest invitation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pulse {
    /// When the manager last answered; `None` if it never did.
    pub answered_at: Option<Instant>,
    /// When a datagram last claimed that the manager does not know this session. That should be checked over an
    /// authenticated connection.
    pub doubted_at: Option<Instant>,
}

/// The thread's next instruction, if any: an invitation, or `None` to stop sending.
type Next = Mutex<Option<Option<Invitation>>>;

/// The addresses of all managers, as far as the node knows.
type Others = Mutex<Vec<SocketAddr>>;

/// A thread that sends heartbeats. Dropping the sender ends it.
#[derive(Debug)]
pub struct Sender {
    next: Arc<Next>,
    others: Arc<Others>,
    wake: Mutex<PipeWriter>,
    pulse: Arc<watch::Sender<Pulse>>,
}

impl Sender {
    /// Starts the thread, which waits for an invitation.
    ///
    /// # Errors
    /// The I/O error if no thread or pipe can be created.
    pub fn start(node_id: &str) -> io::Result<Self> {
        let node = Name::new(node_id).ok_or(io::ErrorKind::InvalidInput)?;
        let (woken, wake) = io::pipe()?;
        let next = Arc::new(Next::default());
        let pulse = Arc::new(watch::Sender::default());
        let others = Arc::new(Others::default());
        let invitations = next.clone();
        let state = pulse.clone();
        let known = others.clone();
        let thread = std::thread::Builder::new().name("pulse-sender".to_owned());
        // The thread ends when the pipe is closed.
        thread.spawn(move || {
            if !raise_priority() {
                debug!("sending heartbeats at normal priority");
            }
            run(node, woken, &invitations, &known, &state);
        })?;
        Ok(Self { next, others, wake: Mutex::new(wake), pulse })
    }

    /// Sends heartbeats to the address in this invitation from now on, and drops the previous invitation.
    pub fn follow(&self, invitation: Invitation) {
        self.set_next(Some(invitation));
    }

    fn set_next(&self, invitation: Option<Invitation>) {
        self.pulse.send_replace(Pulse::default());
        *self.next.lock() = Some(invitation);
        // The thread keeps reading as long as this handle exists.
        let _ = self.wake.lock().write_all(&[0]);
    }

    /// Sets the managers' addresses (`ip:port`). They all get heartbeats while the manager that sent the invitation is
    /// silent.
    pub fn know<'a>(&self, managers: impl Iterator<Item = &'a str>) {
        let managers = managers.filter_map(|addr| addr.parse().ok()).collect();
        *self.others.lock() = managers;
    }

    /// Stops sending heartbeats: the manager does not support UDP.
    pub fn rest(&self) {
        self.set_next(None);
    }

    /// Reports the state of the latest invitation.
    pub fn pulse(&self) -> watch::Receiver<Pulse> {
        self.pulse.subscribe()
    }
}

/// The schedule of one invitation, and its socket.
struct Connection {
    socket: UdpSocket,
    to: SocketAddr,
    schedule: Schedule,
}

impl Connection {
    /// `None` if the address is not an `ip:port`, or if no socket can be created. Then there are only gRPC heartbeats.
    fn open(node: Name, invitation: Invitation) -> Option<Self> {
        let to: SocketAddr = invitation.addr.parse().ok()?;
        let any: SocketAddr = match to {
            SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
            SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
        };
        let socket = UdpSocket::bind(any).and_then(|socket| {
            socket.set_nonblocking(true)?;
            Ok(socket)
        });
        match socket {
            Ok(socket) => {
                Some(Self { socket, to, schedule: Schedule::new(invitation, node, Instant::now()) })
            }
            Err(error) => {
                debug!(%error, "cannot create a socket for UDP heartbeats");
                None
            }
        }
    }

    fn take_all(&mut self, pulse: &watch::Sender<Pulse>, others: &Others) {
        let mut bytes = [0; DATAGRAM_BYTES + 1];
        for _ in 0..BURST_MAX {
            let (length, source) = match self.socket.recv_from(&mut bytes) {
                Ok(received) => received,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                // The error of an earlier heartbeat, for example because the port is closed.
                Err(_) => continue,
            };
            let now = Instant::now();
            match self.schedule.take(now, &bytes[..length]) {
                Heard::Answer => {
                    // A manager behind a NAT has several addresses, and the invitation names one.
                    if source != self.to && others.lock().contains(&source) {
                        self.to = source;
                    }
                    pulse.send_replace(Pulse { answered_at: Some(now), doubted_at: None });
                }
                Heard::Unknown => {
                    pulse.send_modify(|pulse| pulse.doubted_at = Some(now));
                }
                Heard::Probe | Heard::Nothing => {}
            }
        }
    }

    fn send_if_due(&mut self, others: &Others) {
        let now = Instant::now();
        if now >= self.schedule.due() {
            let heartbeat = self.schedule.next_heartbeat(now);
            // If the network is unreachable now, the next heartbeat may get through.
            let _ = self.socket.send_to(&heartbeat, self.to);
            if self.schedule.is_unanswered() {
                let others = others.lock().clone();
                for other in others.into_iter().filter(|other| *other != self.to) {
                    let _ = self.socket.send_to(&heartbeat, other);
                }
            }
        }
    }
}

fn run(
    node: Name,
    mut woken: PipeReader,
    next: &Next,
    others: &Others,
    pulse: &watch::Sender<Pulse>,
) {
    let mut connection: Option<Connection> = None;
    loop {
        let wait = match &connection {
            Some(connection) => {
                let left = connection.schedule.due().saturating_duration_since(Instant::now());
                // Rounded up to whole milliseconds: being a little late is better than a busy wait.
                PollTimeout::try_from(left + ROUND_UP).unwrap_or(PollTimeout::MAX)
            }
            None => PollTimeout::NONE,
        };
        let mut ready = vec![PollFd::new(woken.as_fd(), PollFlags::POLLIN)];
        ready.extend(connection.iter().map(|b| PollFd::new(b.socket.as_fd(), PollFlags::POLLIN)));
        // If the call was interrupted or timed out, the code below checks what is due.
        let _ = poll(&mut ready, wait);
        let is_woken = ready[0].any().unwrap_or(true);
        if is_woken {
            match woken.read(&mut [0; 16]) {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
            let instruction = next.lock().take();
            if let Some(invitation) = instruction {
                connection = invitation.and_then(|invitation| Connection::open(node, invitation));
            }
        }
        if let Some(connection) = &mut connection {
            connection.take_all(pulse, others);
            connection.send_if_due(others);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{HeartbeatHandler, Listener, Sessions};

    struct AnyNode;

    impl HeartbeatHandler for AnyNode {
        fn heartbeat(&self, _: &str, session_id: &str) -> Option<Duration> {
            (session_id == "known").then_some(Duration::from_millis(100))
        }

        fn unregistered(&self, _: &str) {}
    }

    async fn until(pulse: &mut watch::Receiver<Pulse>, what: impl FnMut(&Pulse) -> bool) {
        let waited = tokio::time::timeout(Duration::from_secs(10), pulse.wait_for(what)).await;
        drop(waited.expect("in time").expect("a sender"));
    }

    #[test]
    fn heartbeats_go_to_the_known_address_at_which_the_manager_answers() {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
        let public = socket.local_addr().expect("an address");
        let silent = UdpSocket::bind("127.0.0.1:0").expect("a port");
        let private = silent.local_addr().expect("an address").to_string();
        let sessions = Arc::new(Sessions::default());
        sessions.begin(b"secret".to_vec());
        let _listener =
            Listener::start(socket, sessions.clone(), Arc::new(AnyNode)).expect("a thread");
        let invitation = sessions.invite("n", "known", &private).expect("invited");
        let mut connection =
            Connection::open(Name::new("n").expect("short"), invitation).expect("a socket");
        let (others, pulse) = (Others::new(vec![public]), watch::Sender::<Pulse>::default());
        let deadline = Instant::now() + Duration::from_secs(10);
        while pulse.borrow().answered_at.is_none() && Instant::now() < deadline {
            connection.send_if_due(&others);
            std::thread::sleep(Duration::from_millis(10));
            connection.take_all(&pulse, &others);
        }
        assert_eq!(connection.to, public);
    }

    #[tokio::test]
    async fn heartbeats_are_answered_until_the_session_ends() {
        let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
        let addr = socket.local_addr().expect("an address").to_string();
        let sessions = Arc::new(Sessions::default());
        sessions.begin(b"secret".to_vec());
        let listener =
            Listener::start(socket, sessions.clone(), Arc::new(AnyNode)).expect("a thread");
        let sender = Sender::start("n").expect("a thread");
        let mut pulse = sender.pulse();
        sender.follow(sessions.invite("n", "known", &addr).expect("invited"));
        until(&mut pulse, |pulse| pulse.answered_at.is_some()).await;
        let first = pulse.borrow_and_update().answered_at;
        until(&mut pulse, |pulse| pulse.answered_at > first).await;
        sessions.begin(b"secret".to_vec());
        until(&mut pulse, |pulse| pulse.doubted_at.is_some()).await;
        sender.follow(sessions.invite("n", "known", &addr).expect("invited"));
        until(&mut pulse, |pulse| pulse.answered_at.is_some()).await;
        drop(listener);
        UdpSocket::bind(addr).expect("the port is free");
    }
}
