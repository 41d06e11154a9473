//! Limits how long heartbeats over UDP keep a node alive. Without a connection, it gets no tasks and no endpoints.

use std::time::Instant;

use swarm_proto::id::{NodeId, SessionId};

use super::{Command, Core, Session};

impl Core {
    /// Records that the node's connection works.
    pub(super) fn record_call(&mut self, now: Instant, node_id: &NodeId, session_id: &SessionId) {
        if let Some(session) = self.session_mut(node_id, session_id) {
            session.called_at = now;
            session.is_cut_off = false;
        }
    }

    /// Counts a datagram as a heartbeat. Once the connection has been silent for too long, the first datagram is the last
    /// that counts. The node then has its usual timeout, in which a stalled manager reads the calls that have waited.
    pub(super) fn datagram(
        &mut self,
        now: Instant,
        node_id: &NodeId,
        session_id: &SessionId,
    ) -> Command {
        let silence_max = self.timing.connection_silence_max();
        if let Some(session) = self.session_mut(node_id, session_id)
            && now.saturating_duration_since(session.called_at) > silence_max
            && std::mem::replace(&mut session.is_cut_off, true)
        {
            self.heard(now, node_id);
            return Command::NextHeartbeat(self.timing.period(true, self.alive.len()));
        }
        self.heartbeat(now, node_id, session_id)
    }

    fn session_mut(&mut self, node_id: &NodeId, session_id: &SessionId) -> Option<&mut Session> {
        self.alive.get_mut(node_id)?.session.as_mut().filter(|session| session.id == *session_id)
    }
}
