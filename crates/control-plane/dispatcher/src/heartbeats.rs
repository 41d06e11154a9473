//! The dispatcher's side of UDP heartbeats: invites nodes to send them, and processes those that arrive.

use std::net::UdpSocket;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use swarm_heartbeat::{HeartbeatHandler, INVITATION_HEADER, Listener, Sessions};
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::{Dispatcher, Event};

/// The sessions that may send heartbeats, and the address to send them to. Clones share the state. No node is invited
/// until there is a listener.
#[derive(Clone, Default)]
pub(crate) struct Heartbeats {
    sessions: Arc<Sessions>,
    addr: Arc<OnceLock<String>>,
}

impl Heartbeats {
    /// Starts a term with the secret that all managers share.
    pub(crate) fn begin(&self, secret: Vec<u8>) {
        self.sessions.begin(secret);
    }

    /// Adds the address for heartbeats to the first response of a session.
    pub(crate) fn invite(&self, node_id: &str, session_id: &str, answer: &mut MetadataMap) {
        let Some(addr) = self.addr.get() else { return };
        let invitation = self.sessions.invite(node_id, session_id, addr);
        let text = invitation.map(|invitation| MetadataValue::try_from(invitation.to_text()));
        if let Some(Ok(mut value)) = text {
            value.set_sensitive(true);
            answer.insert(INVITATION_HEADER, value);
        }
    }

    pub(crate) fn dismiss(&self, node_id: &str, session_id: &str) {
        self.sessions.dismiss(node_id, session_id);
    }

    /// Records that the node's connection broke.
    pub(crate) fn suspect(&self, node_id: &str) {
        self.sessions.suspect(node_id);
    }

    pub(crate) fn clear(&self) {
        self.sessions.clear();
    }

    /// Passes heartbeats from the socket to the dispatcher. Nodes are told to send them to `addr`.
    pub(crate) fn listen(
        &self,
        socket: UdpSocket,
        addr: String,
        dispatcher: Dispatcher,
    ) -> io::Result<Listener> {
        let listener = Listener::start(socket, self.sessions.clone(), Arc::new(dispatcher))?;
        // Setting it twice would be a bug in the caller; the first listener's address stays.
        let _ = self.addr.set(addr);
        Ok(listener)
    }
}

impl fmt::Debug for Heartbeats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Heartbeats").field("addr", &self.addr).finish_non_exhaustive()
    }
}

impl HeartbeatHandler for Dispatcher {
    fn heartbeat(&self, node_id: &str, session_id: &str) -> Option<Duration> {
        self.heard(Event::Datagram { node_id: node_id.into(), session_id: session_id.into() }).ok()
    }

    fn measured(&self, node_id: &str, session_id: &str, round_trip: Duration) {
        self.record_round_trip(node_id.into(), session_id.into(), round_trip);
    }

    fn unregistered(&self, node_id: &str) {
        self.record_sign_of_life(node_id.into());
    }
}
