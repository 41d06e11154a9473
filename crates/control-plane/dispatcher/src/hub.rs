//! The open sessions and their streams: wakes the streams of a node when something changed for it, and ends them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard};
use swarm_proto::id::{NodeId, SessionId};
use tokio::sync::watch;

use crate::SessionError;

/// What a session's streams are notified of.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signal {
    /// Set when the session has ended.
    pub(crate) ended: Option<SessionError>,
}

/// The open sessions by node. Waking a session only marks it, so a slow stream neither blocks others nor accumulates
/// messages.
#[derive(Debug, Default)]
pub(crate) struct Hub {
    sessions: Mutex<BTreeMap<NodeId, Entry>>,
    count: Count,
}

/// A shared counter of the open sessions.
#[derive(Clone, Debug, Default)]
pub(crate) struct Count(Arc<AtomicUsize>);

impl Count {
    pub(crate) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    fn set(&self, count: usize) {
        self.0.store(count, Ordering::Relaxed);
    }
}

#[derive(Debug)]
struct Entry {
    session_id: SessionId,
    signal: watch::Sender<Signal>,
    /// For the streams of endpoints, which change much more often than the node's own tasks.
    followers: watch::Sender<Signal>,
}

impl Entry {
    fn end(self, reason: &SessionError) {
        for signal in [self.signal, self.followers] {
            signal.send_modify(|signal| signal.ended = Some(reason.clone()));
        }
    }
}

impl Hub {
    /// Opens a session, unless it is already open.
    pub(crate) fn open(&self, node_id: NodeId, session_id: SessionId) {
        let mut sessions = self.sessions();
        if sessions.get(&node_id).is_none_or(|entry| entry.session_id != session_id) {
            let (signal, followers) = Default::default();
            sessions.insert(node_id, Entry { session_id, signal, followers });
            self.count.set(sessions.len());
        }
    }

    /// Subscribes to the signal of an open session.
    pub(crate) fn listen(
        &self,
        node_id: &NodeId,
        session_id: &SessionId,
    ) -> Result<watch::Receiver<Signal>, SessionError> {
        self.subscribe(node_id, session_id, |entry| &entry.signal)
    }

    /// Subscribes to the signal for an open session's streams of endpoints.
    pub(crate) fn listen_as_follower(
        &self,
        node_id: &NodeId,
        session_id: &SessionId,
    ) -> Result<watch::Receiver<Signal>, SessionError> {
        self.subscribe(node_id, session_id, |entry| &entry.followers)
    }

    fn subscribe(
        &self,
        node_id: &NodeId,
        session_id: &SessionId,
        signal: fn(&Entry) -> &watch::Sender<Signal>,
    ) -> Result<watch::Receiver<Signal>, SessionError> {
        match self.sessions().get(node_id) {
            Some(entry) if entry.session_id == *session_id => Ok(signal(entry).subscribe()),
            Some(_) => Err(SessionError::Invalid),
            None => Err(SessionError::NotRegistered),
        }
    }

    /// Makes the node's streams check the tables again.
    pub(crate) fn wake(&self, node_id: &str) {
        if let Some(entry) = self.sessions().get(node_id) {
            entry.signal.send_modify(|_| {});
        }
    }

    /// Makes the node's streams of endpoints look for a new frame. Returns whether it has any.
    pub(crate) fn wake_follower(&self, node_id: &str) -> bool {
        self.sessions().get(node_id).is_some_and(|entry| {
            entry.followers.send_modify(|_| {});
            !entry.followers.is_closed()
        })
    }

    /// Makes all streams check the tables again.
    pub(crate) fn wake_all(&self) {
        for entry in self.sessions().values() {
            entry.signal.send_modify(|_| {});
        }
    }

    /// Ends a session, unless it was replaced.
    pub(crate) fn end(&self, node_id: &NodeId, session_id: &SessionId, reason: SessionError) {
        let mut sessions = self.sessions();
        if sessions.get(node_id).is_some_and(|entry| entry.session_id == *session_id)
            && let Some(entry) = sessions.remove(node_id)
        {
            entry.end(&reason);
            self.count.set(sessions.len());
        }
    }

    /// A counter of the open sessions.
    pub(crate) fn count(&self) -> Count {
        self.count.clone()
    }

    /// Ends all sessions.
    pub(crate) fn end_all(&self, reason: &SessionError) {
        for entry in std::mem::take(&mut *self.sessions()).into_values() {
            entry.end(reason);
        }
    }

    // The map is consistent between any two statements that could panic.
    fn sessions(&self) -> MutexGuard<'_, BTreeMap<NodeId, Entry>> {
        self.sessions.lock()
    }
}
