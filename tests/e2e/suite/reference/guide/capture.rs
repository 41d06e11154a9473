//! Looks for readable data in all frames that pass a lab's switch.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::sync::mpsc::{self, TryRecvError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::libc;
use nix::sys::socket::{setsockopt, sockopt};
use regex::bytes::Regex;
use socket2::{Domain, Protocol, Socket, Type};
use swarm_network::netns;
use swarm_testkit::Lab;

/// The TCP ports on which the page's own clients talk to a node. TLS shows the server's name.
const CLIENT_PORTS: [u16; 3] = [80, 443, 8080];
/// Enough for the transfer of an image, so that no frame is lost meanwhile.
const BUFFER_BYTES: usize = 256 << 20;
/// A frame that the kernel has not yet divided into segments.
const FRAME_BYTES_MAX: usize = 80_000;
/// The capture ends after this much silence.
const POLL: Duration = Duration::from_millis(10);

pub(super) struct Capture {
    /// Dropping it ends the thread.
    running: mpsc::Sender<()>,
    thread: JoinHandle<Found>,
}

/// The texts that were readable.
#[derive(Default)]
pub(super) struct Found {
    pub(super) with_clients: BTreeSet<String>,
    pub(super) between_nodes: BTreeSet<String>,
}

impl Capture {
    pub(super) fn start(lab: &Lab, pattern: &str) -> Self {
        let pattern = Regex::new(pattern).expect("a pattern");
        let all = Protocol::from(i32::from((libc::ETH_P_ALL as u16).to_be()));
        let open =
            || Socket::new(Domain::from(libc::AF_PACKET), Type::from(libc::SOCK_RAW), Some(all));
        let opened = netns::run_in(lab.directory().join("switch"), open);
        let mut socket = opened.expect("the switch").expect("a socket");
        setsockopt(&socket, sockopt::RcvBufForce, &BUFFER_BYTES).expect("an option");
        socket.set_read_timeout(Some(POLL)).expect("an option");
        let (running, ended) = mpsc::channel();
        let thread = thread::spawn(move || {
            let mut found = Found::default();
            let mut buffer = vec![0; FRAME_BYTES_MAX];
            loop {
                let frame = match socket.read(&mut buffer) {
                    Ok(length) => &buffer[..length],
                    Err(_) if ended.try_recv() == Err(TryRecvError::Disconnected) => return found,
                    Err(_) => continue,
                };
                let is_clients = tcp_ports(frame)
                    .is_some_and(|ports| ports.iter().any(|it| CLIENT_PORTS.contains(it)));
                let texts =
                    if is_clients { &mut found.with_clients } else { &mut found.between_nodes };
                texts.extend(
                    pattern.find_iter(frame).map(|it| it.as_bytes().escape_ascii().to_string()),
                );
            }
        });
        Self { running, thread }
    }

    pub(super) fn finish(self) -> Found {
        drop(self.running);
        self.thread.join().expect("the capture")
    }
}

/// The ports of the outermost packet, if it is TCP without options in IP.
fn tcp_ports(frame: &[u8]) -> Option<[u16; 2]> {
    let (protocol, header) = match frame.get(12..14)? {
        [0x08, 0x00] => (frame.get(23)?, frame.get(34..38)?),
        [0x86, 0xdd] => (frame.get(20)?, frame.get(54..58)?),
        _ => return None,
    };
    let port = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
    (i32::from(*protocol) == libc::IPPROTO_TCP).then(|| [port(0), port(2)])
}
