//! The exchange with one peer. Datagrams go to its configured endpoint, unless a NAT may lie between the nodes.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use boringtun::noise::errors::WireGuardError;
use boringtun::noise::{Tunn, TunnResult};

use super::Output;
use crate::Peer;

/// The pause before an unanswered handshake is first repeated; it doubles each time. WireGuard waits 5 seconds, but two
/// nodes learn of each other at slightly different times, so a first handshake often comes too early.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(200);
/// Beyond this pause, WireGuard's own timer repeats the handshake.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);

/// The first bytes of two of WireGuard's messages.
const INITIATION: u8 = 1;
const COOKIE: u8 = 3;

pub(super) struct Session {
    pub(super) peer: Peer,
    /// Where the peer was last heard, or else its likeliest endpoint.
    endpoint: SocketAddr,
    noise: Tunn,
    /// While packets wait for keys: when the last handshake was sent, and the pause before the next.
    retry: Option<(Instant, Duration)>,
}

impl Session {
    pub(super) fn new(peer: Peer, noise: Tunn) -> Self {
        Self { endpoint: peer.likeliest(), peer, noise, retry: None }
    }

    pub(super) fn set_peer(&mut self, peer: Peer) {
        if !peer.keeps(self.endpoint, Some(&self.peer)) {
            self.endpoint = peer.likeliest();
        }
        self.peer = peer;
    }

    pub(super) fn send(
        &mut self,
        now: Instant,
        packet: &[u8],
        buffer: &mut [u8],
        output: &mut impl Output,
    ) {
        if let TunnResult::WriteToNetwork(datagram) = self.noise.encapsulate(packet, buffer) {
            self.emit(datagram, output);
        }
        if self.retry.is_none() && !self.has_keys() {
            self.retry = Some((now, RETRY_DELAY_MIN));
        }
    }

    /// Delivers only packets from the peer's address to `local`.
    pub(super) fn receive(
        &mut self,
        from: SocketAddr,
        local: Ipv4Addr,
        datagram: &[u8],
        buffer: &mut [u8],
        output: &mut impl Output,
    ) {
        let result = self.noise.decapsulate(Some(from.ip()), datagram, buffer);
        // Anybody can cause a cookie, and an eavesdropper can send one.
        let is_authentic = match &result {
            TunnResult::Err(_) => return,
            TunnResult::WriteToNetwork(reply) => reply.first() != Some(&COOKIE),
            _ => datagram.first() != Some(&COOKIE),
        };
        if is_authentic && self.peer.nat.is_some() {
            self.endpoint = from;
        }
        match result {
            TunnResult::WriteToTunnelV4(packet, source) => {
                if source == self.peer.address && Tunn::dst_address(packet) == Some(local.into()) {
                    output.deliver(packet);
                }
            }
            TunnResult::WriteToNetwork(cookie) if !is_authentic => output.send(from, cookie),
            TunnResult::WriteToNetwork(reply) => self.emit(reply, output),
            TunnResult::Done | TunnResult::WriteToTunnelV6(..) | TunnResult::Err(_) => {}
        }
        if self.retry.is_some() && self.has_keys() {
            self.retry = None;
            while let TunnResult::WriteToNetwork(queued) = self.noise.decapsulate(None, &[], buffer)
            {
                self.emit(queued, output);
            }
        }
    }

    /// Runs the timers. Returns `false` if the session has expired.
    pub(super) fn tick(
        &mut self,
        now: Instant,
        buffer: &mut [u8],
        output: &mut impl Output,
    ) -> bool {
        match self.noise.update_timers(buffer) {
            TunnResult::WriteToNetwork(datagram) => self.emit(datagram, output),
            TunnResult::Err(WireGuardError::ConnectionExpired) => return false,
            _ => {}
        }
        if let Some((sent, delay)) = self.retry
            && delay <= RETRY_DELAY_MAX
            && now >= sent + delay
        {
            self.retry = Some((now, delay * 2));
            if let TunnResult::WriteToNetwork(datagram) =
                self.noise.format_handshake_initiation(buffer, true)
            {
                self.emit(datagram, output);
            }
        }
        true
    }

    /// A handshake begins at all endpoints at once. The answer tells which of them works.
    fn emit(&self, datagram: &[u8], output: &mut impl Output) {
        output.send(self.endpoint, datagram);
        if datagram.first() == Some(&INITIATION) {
            let others = self.peer.candidates().filter(|other| *other != self.endpoint);
            others.for_each(|other| output.send(other, datagram));
        }
    }

    fn has_keys(&self) -> bool {
        self.noise.time_since_last_handshake().is_some()
    }
}
