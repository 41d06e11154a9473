//! Limits how long heartbeats over UDP keep a node alive. Without a connection, it gets no tasks and no endpoints.

use std::time::Instant;

use swarm_proto::id::{NodeId, SessionId};

use super::{Command, Core, Session};

impl Core {
    /// Records that the node's connection works.
    pub(super) fn record_call(&mut self, now: Instant, node_id: &NodeId, session_id: &SessionId) {
        let call_due_at = now + self.timing.call_interval_max();
        if let Some(session) = self.session_mut(node_id, session_id) {
            session.call_due_at = call_due_at;
            session.is_cut_off = false;
        }
    }

    /// Keeps the peak, or the nodes that reconnect first would take away the time of the last.
    pub(super) fn count_overdue_calls(&mut self, now: Instant) {
        let sessions = self.alive.values().filter_map(|node| node.session.as_ref());
        let overdue = sessions.filter(|it| it.is_swift && it.call_due_at < now).count();
        self.overdue_calls = if overdue == 0 { 0 } else { self.overdue_calls.max(overdue) };
    }

    /// Counts a datagram as a heartbeat. Once the connection has been silent for too long, the first datagram is the last
    /// that counts. The node then has its usual timeout, in which a stalled manager reads the calls that have waited.
    pub(super) fn datagram(
        &mut self,
        now: Instant,
        node_id: &NodeId,
        session_id: &SessionId,
    ) -> Command {
        let delay_max = self.timing.call_delay_max(self.overdue_calls);
        if let Some(session) = self.session_mut(node_id, session_id)
            && now.saturating_duration_since(session.call_due_at) > delay_max
            && std::mem::replace(&mut session.is_cut_off, true)
        {
            self.heard(now, node_id);
            return Command::NextHeartbeat(self.timing.period(true, self.alive.len()));
        }
        self.heartbeat(now, node_id, session_id)
    }

    /// A node that has registered may still wait for the answer of a busy leader. If it were declared down meanwhile, its
    /// tasks would be replaced and it would register again, which makes the leader busier still.
    pub(super) fn uninvited_datagram(&mut self, now: Instant, node_id: &NodeId) {
        let session = self.alive.get(node_id).and_then(|node| node.session.as_ref());
        match session.map(|session| session.id.clone()) {
            Some(session_id) => drop(self.datagram(now, node_id, &session_id)),
            None => self.record_sign_of_life(now, node_id),
        }
    }

    pub(super) fn session_mut(
        &mut self,
        node_id: &NodeId,
        session_id: &SessionId,
    ) -> Option<&mut Session> {
        self.alive.get_mut(node_id)?.session.as_mut().filter(|session| session.id == *session_id)
    }
}
