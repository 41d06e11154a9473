//! A stand-in for Consul, of which Debian has no package.
//!
//! It serves the part of Consul's HTTP API that standalone Swarm uses, as Consul documents it: keys and values
//! (`recurse`, `acquire`, `release`, `cas`, `flags`), sessions (TTL, behaviours `release` and `delete`), and blocking queries.
//!
//! As in Consul, a session lives for twice its TTL after its last renewal, TTLs below `session_ttl_min` are refused, a
//! key that is locked by another session is not acquired (`false`), `LockIndex` counts acquisitions, and each write
//! that changes something increases the index. A session also ends when it is destroyed or its node is
//! [deregistered](Consul::deregister_node). However it ends, nobody can acquire its keys during its `LockDelay`.
//!
//! ACLs are [one token](Consul::require_token) that may do everything. Data centres, health checks and transactions are
//! missing. The data survives [`Consul::kill`], like a Consul's data directory.

mod server;
mod state;

use std::io::Read as _;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::{KeyStore, START_TIMEOUT};
use crate::{Host, wait_until};
use parking_lot::{Condvar, Mutex};
use state::ConsulState;

const PORT: u16 = 8500;

/// The state that a stand-in's threads share.
#[derive(Debug)]
struct Shared {
    state: Mutex<ConsulState>,
    changed: Condvar,
}

/// A stand-in for a Consul agent on a host.
#[derive(Debug)]
pub struct Consul {
    host: Host,
    shared: Arc<Shared>,
    /// Tells the running server to stop.
    is_over: Arc<AtomicBool>,
}

impl Consul {
    /// Starts a stand-in that accepts session TTLs of at least this length.
    pub fn start(host: Host, session_ttl_min: Duration) -> Self {
        let state = Mutex::new(ConsulState::new(session_ttl_min));
        let shared = Shared { state, changed: Condvar::new() };
        let mut consul = Self { host, shared: Arc::new(shared), is_over: Arc::default() };
        consul.restart();
        consul
    }

    /// Ends all sessions at once, as Consul does when it removes their node, such as a dead server, from its catalog.
    pub fn deregister_node(&self) {
        self.shared.state.lock().destroy_all();
        self.shared.changed.notify_all();
    }

    /// From now on denies everything to requests without this token.
    pub fn require_token(&self, token: &str) {
        self.shared.state.lock().token = Some(token.to_owned());
    }

    fn address(&self) -> (std::net::Ipv4Addr, u16) {
        (self.host.address(), PORT)
    }
}

impl KeyStore for Consul {
    fn url(&self) -> String {
        format!("consul://{}:{PORT}", self.host.address())
    }

    fn kill(&mut self) {
        self.is_over.store(true, Ordering::SeqCst);
        self.shared.changed.notify_all();
        // Wakes up the listener.
        let address = self.address();
        self.host.in_network(move || drop(TcpStream::connect(address)));
        let is_free = || self.host.in_network(move || TcpListener::bind(address).is_ok());
        wait_until(START_TIMEOUT, "the stand-in to end", || is_free().then_some(()));
    }

    fn wipe(&mut self) {
        self.shared.state.lock().wipe();
    }

    fn restart(&mut self) {
        self.is_over = Arc::default();
        // With a new leader, the TTL of each session starts again.
        self.shared.state.lock().renew_all();
        let address = self.address();
        let listener = self.host.in_network(move || TcpListener::bind(address)).expect("listen");
        let shared = self.shared.clone();
        let is_over = self.is_over.clone();
        std::thread::spawn(move || server::run(&listener, &shared, &is_over));
    }
}

impl Drop for Consul {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::SeqCst);
        self.shared.changed.notify_all();
        let address = self.address();
        self.host.in_network(move || {
            if let Ok(mut stream) = TcpStream::connect(address) {
                let _ = stream.read(&mut [0]);
            }
        });
    }
}
