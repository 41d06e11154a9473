//! The process: copies the traffic, and applies the requests of one daemon after the other.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::SocketAddrV6;
use std::time::{Duration, Instant};

use mio::Token;
use mio::net::{UnixListener, UnixStream};

use super::{Ports, RelayedPort};
use crate::proxy::{CONNECTIONS_MAX, Copier, ProxiedPort, listen};
use crate::sidecar::Reply;

/// How often a port is tried that another program has. It may be a task in host mode that an update replaces.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The files that the clients leave of `OPEN_FILES_MAX`, less a few for the process itself.
const PORTS_MAX: usize = 12_000;

/// Serves until there is neither a daemon, nor a port, nor a connection.
pub fn serve(control: std::os::unix::net::UnixListener) -> io::Result<()> {
    control.set_nonblocking(true)?;
    // Makes this process the peer that later daemons see, instead of the daemon that created the socket.
    nix::sys::socket::listen(&control, nix::sys::socket::Backlog::MAXCONN)?;
    let mut server = Server {
        copier: Copier::new(CONNECTIONS_MAX)?,
        control: UnixListener::from_std(control),
        daemon: None,
        received: Vec::new(),
        ports: BTreeMap::new(),
        retry_at: None,
    };
    server.copier.watch_control(&mut server.control)?;
    // The first daemon has connected before it started this process.
    server.follow_daemons()?;
    while server.daemon.is_some() || !server.ports.is_empty() || server.copier.has_connections() {
        let patience = server.retry_at.map(|at| at.saturating_duration_since(Instant::now()));
        if server.copier.take_turn(patience)? {
            server.follow_daemons()?;
        }
        if server.retry_at.is_some_and(|at| at <= Instant::now()) {
            let _ = server.open_ports();
        }
    }
    Ok(())
}

struct Server {
    copier: Copier,
    control: UnixListener,
    daemon: Option<UnixStream>,
    /// The beginning of the daemon's next request.
    received: Vec<u8>,
    /// Each has a handle once it is open.
    ports: BTreeMap<RelayedPort, Option<Token>>,
    /// Set while a port is not open.
    retry_at: Option<Instant>,
}

impl Server {
    /// Handles what daemons have sent. A daemon waits until the previous one has disconnected.
    fn follow_daemons(&mut self) -> io::Result<()> {
        loop {
            if let Some(mut daemon) = self.daemon.take()
                && self.answer(&mut daemon).is_err_and(|it| it.kind() == io::ErrorKind::WouldBlock)
            {
                self.daemon = Some(daemon);
                return Ok(());
            }
            self.received.clear();
            let Ok((mut daemon, _)) = self.control.accept() else { return Ok(()) };
            self.copier.watch_control(&mut daemon)?;
            self.daemon = Some(daemon);
        }
    }

    /// Succeeds if the daemon has disconnected.
    fn answer(&mut self, daemon: &mut UnixStream) -> io::Result<()> {
        let read = daemon.read_to_end(&mut self.received);
        while let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
            let request: Vec<u8> = self.received.drain(..=end).collect();
            let reply = self.replace_ports(serde_json::from_slice(&request)?);
            // The daemon waits for this short line, so it fits.
            daemon.write_all((serde_json::to_string(&reply)? + "\n").as_bytes())?;
        }
        read.map(drop)
    }

    fn replace_ports(&mut self, wanted: Ports) -> Reply {
        let removed = self.ports.extract_if(.., |port, _| !wanted.contains(port));
        self.copier.remove(&removed.filter_map(|(_, handle)| handle).collect::<Vec<_>>());
        let count = wanted.len();
        for port in wanted {
            if self.ports.len() < PORTS_MAX {
                self.ports.entry(port).or_default();
            }
        }
        self.open_ports()?;
        if count > PORTS_MAX { Err(format!("there are more than {PORTS_MAX}")) } else { Ok(()) }
    }

    /// Names the first port that stays closed.
    fn open_ports(&mut self) -> Reply {
        let mut reply = Ok(());
        for (port, handle) in self.ports.iter_mut().filter(|(_, handle)| handle.is_none()) {
            let RelayedPort { protocol, number, from, to } = *port;
            let from = SocketAddrV6::new(from, number, 0, 0);
            let add =
                |socket| self.copier.add(ProxiedPort { protocol, socket, to: (to, number).into() });
            match listen(from, protocol).and_then(add) {
                Ok(added) => *handle = Some(added),
                Err(error) => {
                    reply = reply.and_then(|()| Err(format!("{from}/{protocol}: {error}")))
                }
            }
        }
        self.retry_at = reply.is_err().then(|| Instant::now() + RETRY_INTERVAL);
        reply
    }
}
