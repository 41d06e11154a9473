//! Detects clones: two machines with one node's certificate, as after a virtual machine was cloned. If each could take
//! over the other's session, both would be told to stop their tasks.
//!
//! A restarted daemon also requests a new session, and must get it at once, whichever agent it runs. These rules tell
//! the two cases apart:
//!
//! | the session's holder | the requester | |
//! |---|---|---|
//! | sends heartbeats, and its connection is up | has another address | is a clone |
//! | sent a heartbeat just now, and its connection is up | has the same address | is a clone: a restart takes longer |
//! | took over its session from a live machine | is that machine | both are alive: refuse the requester from now on |
//! | lost its connection, or has sent no heartbeat yet | was refused before | is a clone, and has to wait until the holder is declared dead |
//! | anything else | | is the node itself, restarted |

use std::time::{Duration, Instant};

use swarm_proto::id::SessionId;

/// A request for a session while the node already has one.
#[derive(Debug)]
pub(crate) struct Claim<'a> {
    /// The requester's previous session, if any.
    pub(crate) session_id: &'a SessionId,
    pub(crate) addr: &'a str,
    /// Whether the requester's address differs from the holder's.
    pub(crate) is_elsewhere: bool,
}

/// What is known about the machine that holds the session.
#[derive(Debug, Default)]
pub(crate) struct Holder {
    last_heartbeat: Option<Instant>,
    /// The session that it took over from a machine whose connection was up.
    taken_over: Option<SessionId>,
    /// Whether that machine came back.
    is_contested: bool,
    /// The address of the last clone that was refused.
    clone_addr: Option<String>,
}

impl Holder {
    /// The holder of a new session that replaces this holder's. `is_suspect` tells whether the old session's connection
    /// had broken. A known clone stays known, or it could take the session from a node that has just restarted.
    pub(crate) fn successor(&self, session_id: &SessionId, is_suspect: bool) -> Self {
        Self {
            taken_over: (!is_suspect).then(|| session_id.clone()),
            clone_addr: self.clone_addr.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn record_heartbeat(&mut self, now: Instant) {
        self.last_heartbeat = Some(now);
    }

    /// `None` if the requester may take over the session. Otherwise, whether this clone was not reported yet. A
    /// heartbeat within `recent` proves that the holder is alive now; `recent` is `None` if heartbeats are too rare for
    /// that.
    pub(crate) fn refuses(
        &mut self,
        now: Instant,
        claim: &Claim<'_>,
        is_suspect: bool,
        recent: Option<Duration>,
    ) -> Option<bool> {
        let was_refused = self.clone_addr.as_deref() == Some(claim.addr);
        // A session without a heartbeat proves no life: the response with its ID may have been lost.
        let is_clone = if let Some(last_heartbeat) = self.last_heartbeat.filter(|_| !is_suspect) {
            self.is_contested |= self.taken_over.as_ref() == Some(claim.session_id);
            let is_recent = recent.is_some_and(|recent| now - last_heartbeat <= recent);
            claim.is_elsewhere || self.is_contested || is_recent
        } else {
            claim.is_elsewhere && was_refused
        };
        if !is_clone {
            return None;
        }
        self.clone_addr = Some(claim.addr.to_owned());
        Some(!was_refused)
    }
}
