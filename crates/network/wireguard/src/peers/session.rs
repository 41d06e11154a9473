//! The exchange with one peer. Datagrams always go to its configured endpoint: nodes do not roam.

use std::net::{IpAddr, Ipv4Addr};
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

pub(super) struct Session {
    pub(super) peer: Peer,
    noise: Tunn,
    /// While packets wait for keys: when the last handshake was sent, and the pause before the next.
    retry: Option<(Instant, Duration)>,
}

impl Session {
    pub(super) fn new(peer: Peer, noise: Tunn) -> Self {
        Self { peer, noise, retry: None }
    }

    pub(super) fn send(
        &mut self,
        now: Instant,
        packet: &[u8],
        buffer: &mut [u8],
        output: &mut impl Output,
    ) {
        if let TunnResult::WriteToNetwork(datagram) = self.noise.encapsulate(packet, buffer) {
            output.send(self.peer.endpoint, datagram);
        }
        if self.retry.is_none() && !self.has_keys() {
            self.retry = Some((now, RETRY_DELAY_MIN));
        }
    }

    /// Delivers only packets from the peer's address to `local`.
    pub(super) fn receive(
        &mut self,
        from: IpAddr,
        local: Ipv4Addr,
        datagram: &[u8],
        buffer: &mut [u8],
        output: &mut impl Output,
    ) {
        match self.noise.decapsulate(Some(from), datagram, buffer) {
            TunnResult::WriteToTunnelV4(packet, source) => {
                if source == self.peer.address && Tunn::dst_address(packet) == Some(local.into()) {
                    output.deliver(packet);
                }
            }
            TunnResult::WriteToNetwork(reply) => output.send(self.peer.endpoint, reply),
            TunnResult::Done | TunnResult::WriteToTunnelV6(..) => {}
            TunnResult::Err(_) => return,
        }
        if self.retry.is_some() && self.has_keys() {
            self.retry = None;
            while let TunnResult::WriteToNetwork(queued) = self.noise.decapsulate(None, &[], buffer)
            {
                output.send(self.peer.endpoint, queued);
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
            TunnResult::WriteToNetwork(datagram) => output.send(self.peer.endpoint, datagram),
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
                output.send(self.peer.endpoint, datagram);
            }
        }
        true
    }

    fn has_keys(&self) -> bool {
        self.noise.time_since_last_handshake().is_some()
    }
}
