//! Extends the timeouts of nodes whose silence may have another cause than their death.

use std::time::{Duration, Instant};

use swarm_heartbeat::allowance;
use swarm_proto::id::NodeId;

use super::{Command, Core, Liveness, StreamId};
use crate::error::SessionError;

impl Core {
    /// A node that is alive but cannot register, because packets are lost or the machine is busy, gets as much time as
    /// stock agents get.
    pub(super) fn record_sign_of_life(&mut self, now: Instant, node_id: &NodeId) {
        let Some(node) = self.alive.get_mut(node_id).filter(|node| node.session.is_none()) else {
            return;
        };
        let last = self.led_at.unwrap_or(now) + self.timing.unknown_grace(false, 0);
        node.is_looking = true;
        let until = (now + self.timing.suspect_grace()).min(last) + allowance(node.round_trip);
        node.deadline = node.deadline.max(until);
        self.heard(now, node_id);
    }

    /// Starts the timeout of a registering node again, since the time that this manager takes to answer is not the
    /// node's silence. The answer waits for a commit, which takes seconds on a slow disk.
    pub(super) fn excuse_wait(&mut self, now: Instant, node_id: &NodeId, stream: StreamId) {
        if let Some(node) = self.alive.get_mut(node_id)
            && let Some(session) = node.session.as_ref().filter(|session| session.stream == stream)
        {
            let grace = self.timing.grace(session.is_swift) + allowance(node.round_trip);
            node.deadline = node.deadline.max(now + grace);
        }
    }

    /// Gives a node that has announced a restart of its daemon time to register again.
    pub(super) fn await_restart(&mut self, now: Instant, node_id: &NodeId) {
        if let Some(Liveness { session: Some(session), deadline, is_extended, .. }) =
            self.alive.get_mut(node_id)
        {
            session.is_restarting = true;
            *is_extended = false;
            *deadline = now + self.timing.restart_grace();
        }
    }

    /// Keeps a node of a retired version *unknown* for as long as it asks for sessions. Its containers still run. If it
    /// were down, its tasks would start a second time elsewhere, and without their volumes.
    pub(super) fn await_upgrade(&mut self, now: Instant, node_id: NodeId) -> Vec<Command> {
        let session = self.alive.get(&node_id).and_then(|node| node.session.as_ref());
        if session.is_some_and(|session| !session.is_suspect) {
            return Vec::new();
        }
        self.heard(now, &node_id);
        let mut commands = self.remove(&node_id);
        // The upgrade that ends this state restarts the daemon, which can't announce that without a session.
        let deadline = now + self.timing.restart_grace();
        let unknown = Liveness {
            session: None,
            deadline,
            addr: String::new(),
            round_trip: Duration::ZERO,
            is_looking: false,
            is_extended: false,
        };
        self.alive.insert(node_id, unknown);
        self.note_deadline(deadline);
        commands.push(Command::Refuse(SessionError::Retired));
        commands
    }

    /// Whether this tick is so late that the manager itself was stalled, for example by a stopped process or a paused
    /// machine. The nodes' heartbeats may be waiting in its sockets, so expired nodes get a little more time.
    pub(super) fn was_stalled(&mut self, now: Instant) -> bool {
        let due = self.alive.values().map(|node| node.deadline).min().unwrap_or(now);
        if now.saturating_duration_since(due) <= self.timing.stall_max {
            return false;
        }
        let grace = self.timing.suspect_grace();
        for node in self.alive.values_mut() {
            node.deadline = node.deadline.max(now + grace + allowance(node.round_trip));
        }
        true
    }

    /// Records that another node is alive. So the network works, and nodes whose timeouts were extended are silent for
    /// reasons of their own.
    pub(super) fn heard(&mut self, now: Instant, node_id: &NodeId) {
        if *node_id == self.own_node {
            return;
        }
        self.others_heard_at = Some(now);
        if !std::mem::take(&mut self.has_extended) {
            return;
        }
        let deadline = now + self.timing.suspect_grace();
        self.note_deadline(deadline);
        for (id, node) in self.alive.iter_mut().filter(|(_, node)| node.is_extended) {
            node.is_extended = false;
            let deadline = deadline + allowance(node.round_trip);
            node.deadline = if id == node_id { deadline } else { node.deadline.min(deadline) };
        }
    }

    /// If several other nodes fall silent at once, it is more likely that this manager is isolated than that all of
    /// them died, so they get more time, once. This does not apply to nodes whose connections were closed, since
    /// closing requires a working network.
    pub(super) fn extend_deadlines(&mut self, now: Instant) {
        let silent = |heard_at: Instant| {
            now.saturating_duration_since(heard_at) >= self.timing.isolation_silence
        };
        let own_node = &self.own_node;
        let mut others: Vec<&mut Liveness> =
            self.alive.iter_mut().filter(|(id, _)| *id != own_node).map(|(_, node)| node).collect();
        if others.len() < 2 || !self.others_heard_at.is_some_and(silent) {
            return;
        }
        for node in &mut others {
            let is_suspect = node.session.as_ref().is_some_and(|session| session.is_suspect);
            if node.deadline <= now && !node.is_extended && !is_suspect {
                node.is_extended = true;
                self.has_extended = true;
                node.deadline = now + self.timing.isolation_grace;
            }
        }
    }

    /// While nodes are still registering with this new leader, others may be about to. They get more time, up to a
    /// limit.
    pub(super) fn wait_for_registrations(&mut self) {
        let (Some(led_at), Some(registered_at_last)) = (self.led_at, self.registered_at_last)
        else {
            return;
        };
        let last = led_at + self.timing.unknown_grace(false, 0);
        let until = (registered_at_last + self.timing.registration_gap).min(last);
        for node in self.alive.values_mut().filter(|node| node.session.is_none()) {
            node.deadline = node.deadline.max(until);
        }
    }
}
