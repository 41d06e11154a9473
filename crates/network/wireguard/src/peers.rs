//! The peers and their sessions: turns packets into datagrams, and datagrams into packets.
//!
//! A peer has a session only from its first packet until it has been silent for some minutes. So an idle peer costs a
//! few table entries, and neither timers nor key computations. A peer beyond a NAT always has a session.

mod session;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use boringtun::noise::handshake::parse_handshake_anon;
use boringtun::noise::rate_limiter::RateLimiter;
use boringtun::noise::{Packet, Tunn, TunnResult};
use boringtun::x25519::{PublicKey, StaticSecret};

use crate::config::KEEPALIVE_SECONDS;
use crate::{OVERHEAD_BYTES, Peer, PrivateKey};
use session::Session;

/// The size of a buffer that holds any packet or datagram.
pub(crate) const BUFFER_BYTES: usize = 1 << 16;
/// Beyond this many handshake messages in a second, a sender has to prove its address with a cookie. 250 handshakes
/// take about a tenth of a second. A peer's message is checked twice, and counts twice.
const HANDSHAKES_PER_SECOND: u64 = 2 * 250;
/// The time between two handshakes from addresses that belong to no peer. A peer with several addresses may send these.
const STRANGER_INTERVAL: Duration = Duration::from_millis(20);
/// How many peers beyond a NAT are called in one tick. More would exceed the limit of handshakes.
const CALLS_PER_TICK: usize = 32;
/// The lowest bits of a receiver's index count its handshakes. The others identify the session.
const INDEX_SHIFT: u32 = 8;

/// Where the results go.
pub(crate) trait Output {
    /// Sends a datagram over the network.
    fn send(&mut self, to: SocketAddr, datagram: &[u8]);
    /// Passes a decrypted packet to this node.
    fn deliver(&mut self, packet: &[u8]);
}

pub(crate) struct Peers {
    secret: StaticSecret,
    public: PublicKey,
    address: Ipv4Addr,
    limiter: Arc<RateLimiter>,
    next_stranger: Option<Instant>,
    table: Table,
    sessions: HashMap<u32, Box<Session>>,
    buffer: Vec<u8>,
}

/// The configured peers. The maps lead to positions in `entries`.
#[derive(Default)]
struct Table {
    entries: Vec<Entry>,
    by_key: HashMap<[u8; 32], usize>,
    by_address: HashMap<Ipv4Addr, usize>,
    by_host: HashMap<IpAddr, usize>,
    /// The peers beyond a NAT.
    translated: Vec<usize>,
}

struct Entry {
    peer: Peer,
    /// The index of its session, unless that has expired.
    session: Option<u32>,
}

impl Peers {
    pub(crate) fn new(key: &PrivateKey) -> Self {
        let secret = key.secret();
        let public = PublicKey::from(&secret);
        Self {
            limiter: Arc::new(RateLimiter::new(&public, HANDSHAKES_PER_SECOND)),
            secret,
            public,
            address: Ipv4Addr::UNSPECIFIED,
            next_stranger: None,
            table: Table::default(),
            sessions: HashMap::new(),
            buffer: vec![0; BUFFER_BYTES],
        }
    }

    /// Sets this node's address and replaces the peers, which have no duplicates. Those that stay keep their sessions.
    pub(crate) fn set(&mut self, address: Ipv4Addr, peers: &[Peer]) {
        let mut table = Table::default();
        for peer in peers {
            let position = table.entries.len();
            table.by_key.insert(peer.public_key, position);
            table.by_address.insert(peer.address, position);
            table.by_host.extend(peer.candidates().map(|it| (it.ip().to_canonical(), position)));
            table.translated.extend(peer.nat.map(|_| position));
            table.entries.push(Entry { peer: peer.clone(), session: None });
        }
        self.sessions.retain(|index, session| {
            let Some(position) = table.by_key.get(&session.peer.public_key) else { return false };
            let entry = &mut table.entries[*position];
            entry.session = Some(*index);
            session.set_peer(entry.peer.clone());
            true
        });
        (self.address, self.table) = (address, table);
    }

    /// Whether [`Peers::tick`] has work to do.
    pub(crate) fn has_sessions(&self) -> bool {
        !self.sessions.is_empty() || !self.table.translated.is_empty()
    }

    /// Encrypts a packet for the peer that has its destination. Without a session, the packet waits for a handshake.
    pub(crate) fn send(&mut self, now: Instant, packet: &[u8], output: &mut impl Output) {
        if let Some(IpAddr::V4(to)) = Tunn::dst_address(packet)
            && packet.len() + OVERHEAD_BYTES as usize <= BUFFER_BYTES
            && let Some(position) = self.table.by_address.get(&to)
        {
            self.send_to(now, *position, packet, output);
        }
    }

    /// Handles a datagram of at most [`BUFFER_BYTES`] from anyone.
    pub(crate) fn receive(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
        output: &mut impl Output,
    ) {
        let index = match Tunn::parse_incoming_packet(datagram) {
            Ok(Packet::HandshakeInit(_)) => {
                let Some(position) = self.initiator(now, from, datagram, output) else { return };
                self.open_session(position)
            }
            Ok(Packet::HandshakeResponse(response)) => {
                self.limiter.reset_count();
                response.receiver_idx >> INDEX_SHIFT
            }
            Ok(Packet::PacketCookieReply(reply)) => reply.receiver_idx >> INDEX_SHIFT,
            Ok(Packet::PacketData(data)) => data.receiver_idx >> INDEX_SHIFT,
            Err(_) => return,
        };
        if let Some(session) = self.sessions.get_mut(&index) {
            session.receive(from, self.address, datagram, &mut self.buffer, output);
        } else if let Some(&position) = self.table.by_host.get(&from.ip())
            && self.table.entries[position].session.is_none()
        {
            // The peer uses the session of a process that has died, and would take 15 seconds to notice.
            self.send_to(now, position, &[], output);
        }
    }

    /// Repeats handshakes, renews keys, sends keepalives and forgets expired sessions.
    pub(crate) fn tick(&mut self, now: Instant, output: &mut impl Output) {
        self.sessions.retain(|_, session| {
            let is_alive = session.tick(now, &mut self.buffer, output);
            if !is_alive && let Some(position) = self.table.by_key.get(&session.peer.public_key) {
                self.table.entries[*position].session = None;
            }
            is_alive
        });
        let Table { translated, entries, .. } = &self.table;
        let silent = translated.iter().copied().filter(|at| entries[*at].session.is_none());
        for position in silent.take(CALLS_PER_TICK).collect::<Vec<_>>() {
            self.send_to(now, position, &[], output);
        }
    }

    fn send_to(&mut self, now: Instant, position: usize, packet: &[u8], output: &mut impl Output) {
        let index = self.open_session(position);
        if let Some(session) = self.sessions.get_mut(&index) {
            session.send(now, packet, &mut self.buffer, output);
        }
    }

    /// The peer that starts a handshake. The cheap checks come before the key computation.
    fn initiator(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
        output: &mut impl Output,
    ) -> Option<usize> {
        self.limiter.reset_count();
        let message = match self.limiter.verify_packet(Some(from.ip()), datagram, &mut self.buffer)
        {
            Ok(Packet::HandshakeInit(message)) => message,
            Err(TunnResult::WriteToNetwork(cookie)) => {
                output.send(from, cookie);
                return None;
            }
            _ => return None,
        };
        if !self.table.by_host.contains_key(&from.ip()) {
            if self.next_stranger.is_some_and(|next| now < next) {
                return None;
            }
            self.next_stranger = Some(now + STRANGER_INTERVAL);
        }
        let claim = parse_handshake_anon(&self.secret, &self.public, &message).ok()?;
        self.table.by_key.get(&claim.peer_static_public).copied()
    }

    /// The index of a peer's session, which is created if there is none.
    fn open_session(&mut self, position: usize) -> u32 {
        let entry = &mut self.table.entries[position];
        *entry.session.get_or_insert_with(|| {
            let index = loop {
                let index = rand::random::<u32>() >> INDEX_SHIFT;
                if !self.sessions.contains_key(&index) {
                    break index;
                }
            };
            let key = entry.peer.public_key.into();
            let limiter = Some(self.limiter.clone());
            let keepalive = entry.peer.nat.map(|_| KEEPALIVE_SECONDS);
            let noise = Tunn::new(self.secret.clone(), key, None, keepalive, index, limiter);
            self.sessions.insert(index, Box::new(Session::new(entry.peer.clone(), noise)));
            index
        })
    }
}
