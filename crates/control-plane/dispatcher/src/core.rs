//! Sessions and heartbeats: decides which nodes are alive, without I/O.
//!
//! ```text
//!   Lead, Configure, Register, Heartbeat, StreamEnded, Restarting, NodeRemoved, Tick, … ──> Core::step ──> Command, …
//! ```
//!
//! A node is in one of three states here: *unknown* (from the leader's start until the node registers or times out),
//! *registered* (it has a session) or *down* (until it registers again, or for 24 hours, after which its tasks are
//! orphaned). Mirrors SwarmKit's `manager/dispatcher/nodes.go` and the sessions of `dispatcher.go`. The crate
//! documentation explains where the time limits differ from SwarmKit's. The store and the streams are left to the
//! driver, which executes the commands.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use swarm_heartbeat::allowance;
use swarm_proto::id::{NodeId, SessionId};
use swarm_proto::v1::node_status::State;

use crate::clones::{Claim, Holder};
use crate::config::Timing;
use crate::error::SessionError;

mod datagrams;
mod distance;
mod grace;
mod interface;

pub use distance::NodeDistance;
pub use interface::{Command, Event, KnownNode, Registration, StreamId};

/// What is known about a node that is not down.
#[derive(Debug)]
struct Liveness {
    /// `None` while the node is unknown.
    session: Option<Session>,
    deadline: Instant,
    /// The address of its last call.
    addr: String,
    /// Every timeout of the node is longer by the [`allowance`] for this round trip.
    round_trip: Duration,
    /// Whether it has no session in this term yet, but is known to be alive.
    is_looking: bool,
    /// Whether its timeout was extended because no other node was heard either.
    is_extended: bool,
}

#[derive(Debug)]
struct Session {
    id: SessionId,
    stream: StreamId,
    is_swift: bool,
    /// Whether the latest stream has ended and no new one was opened yet.
    is_suspect: bool,
    /// Whether its daemon has announced a restart. Its last heartbeats and the end of its stream then move no deadline.
    is_restarting: bool,
    registered_at: Instant,
    /// When it must use its connection again. The agent waits by the period that it was told at its last call, so a
    /// later change of the period does not move this.
    call_due_at: Instant,
    /// Whether only its datagrams arrive, and no longer count.
    is_cut_off: bool,
    /// The round trip of the slower link, while the node's round trip is the sum of two.
    longer_hop: Option<Duration>,
    attempts: u32,
    holder: Holder,
}

/// The state machine of all sessions.
#[derive(Debug)]
pub struct Core {
    timing: Timing,
    /// The node that this manager runs on, whose heartbeats arrive even if the network fails.
    own_node: NodeId,
    /// When any other node was last heard.
    others_heard_at: Option<Instant>,
    /// When the term began.
    led_at: Option<Instant>,
    /// When a node last registered for the first time in this term.
    registered_at_last: Option<Instant>,
    alive: BTreeMap<NodeId, Liveness>,
    /// Nodes that are down, and when to orphan their tasks.
    down: BTreeMap<NodeId, Instant>,
    /// A lower bound for all deadlines. Heartbeats move the earliest deadline; the tick at this time recomputes the
    /// bound.
    earliest: Option<Instant>,
    /// Whether any node's timeout was extended. Usually none was, and then a heartbeat concerns only its own node.
    has_extended: bool,
    /// The largest number of our agents whose calls were overdue at once, since the last tick without any.
    overdue_calls: usize,
    jitter: StdRng,
}

impl Core {
    /// Creates a core without nodes, for the manager on `own_node`. The seed determines how heartbeat periods are
    /// spread.
    pub fn new(timing: Timing, own_node: &str, seed: u64) -> Self {
        Self {
            timing,
            own_node: own_node.into(),
            others_heard_at: None,
            led_at: None,
            registered_at_last: None,
            alive: BTreeMap::new(),
            down: BTreeMap::new(),
            earliest: None,
            has_extended: false,
            overdue_calls: 0,
            jitter: StdRng::seed_from_u64(seed),
        }
    }

    /// Processes one event and returns the resulting commands, in order.
    pub fn step(&mut self, now: Instant, event: Event) -> Vec<Command> {
        match event {
            Event::Lead(nodes) => {
                let commands = self.lead(now, nodes);
                self.earliest = self.first_deadline();
                commands
            }
            Event::Configure(period) => {
                self.timing.heartbeat_period = period;
                Vec::new()
            }
            Event::Register(registration) => self.register(now, registration),
            Event::TurnedAway(node_id) => self.await_upgrade(now, node_id),
            Event::KeptWaiting { node_id, stream } => {
                self.excuse_wait(now, &node_id, stream);
                Vec::new()
            }
            Event::Heartbeat { node_id, session_id } => {
                self.record_call(now, &node_id, &session_id);
                vec![self.heartbeat(now, &node_id, &session_id)]
            }
            Event::Datagram { node_id, session_id } => {
                vec![self.datagram(now, &node_id, &session_id)]
            }
            Event::Measured { node_id, session_id, round_trip } => {
                self.record_round_trip(&node_id, &session_id, round_trip);
                Vec::new()
            }
            Event::Forwarded { node_id, session_id, longer_hop } => {
                self.record_longer_hop(&node_id, &session_id, longer_hop);
                Vec::new()
            }
            Event::SignOfLife(node_id) => {
                self.uninvited_datagram(now, &node_id);
                Vec::new()
            }
            Event::StreamEnded { node_id, stream } => {
                self.stream_ended(now, &node_id, stream);
                Vec::new()
            }
            Event::Restarting(node_id) => {
                self.await_restart(now, &node_id);
                Vec::new()
            }
            Event::ShutDown(node_id) => {
                self.declare_down(now, node_id, "the machine was shut down")
            }
            Event::NodeRemoved(node_id) => {
                let commands = self.remove(&node_id);
                self.earliest = self.first_deadline();
                commands
            }
            Event::Tick => {
                let commands = self.tick(now);
                self.earliest = self.first_deadline();
                commands
            }
        }
    }

    /// When the next [`Event::Tick`] is due; `None` if nothing can expire.
    pub fn wakeup(&self) -> Option<Instant> {
        self.earliest
    }

    /// Records that a deadline was set to `at`.
    fn note_deadline(&mut self, at: Instant) {
        self.earliest = Some(self.earliest.map_or(at, |earliest| earliest.min(at)));
    }

    fn first_deadline(&self) -> Option<Instant> {
        let deadlines = self.alive.values().map(|node| node.deadline);
        deadlines.chain(self.down.values().copied()).min()
    }

    /// Checks that this is the node's session.
    ///
    /// # Errors [`SessionError::NotRegistered`] if the node has no session, [`SessionError::Invalid`] if it has another
    /// one.
    pub fn check(&self, node_id: &NodeId, session_id: &SessionId) -> Result<(), SessionError> {
        let node = self.alive.get(node_id).ok_or(SessionError::NotRegistered)?;
        match &node.session {
            Some(session) if session.id == *session_id => Ok(()),
            _ => Err(SessionError::Invalid),
        }
    }

    fn lead(&mut self, now: Instant, nodes: Vec<KnownNode>) -> Vec<Command> {
        self.alive.clear();
        self.down.clear();
        self.has_extended = false;
        // Silence is measured from here: a manager that hears no node from the start may be isolated.
        self.others_heard_at = Some(now);
        self.led_at = Some(now);
        self.registered_at_last = None;
        let count = nodes.len();
        // The round trips were measured by earlier leaders. A node that was near them may be far from this one.
        let live = nodes.iter().filter(|node| !node.is_down);
        let round_trip = live.map(|node| node.round_trip).max().unwrap_or_default();
        let mut commands = Vec::new();
        for KnownNode { node_id, is_down, is_swift, is_restarting, addr, .. } in nodes {
            if is_down {
                // A new leader does not know how long the node has been down, so the wait begins again.
                self.down.insert(node_id, now + self.timing.orphan_after);
                continue;
            }
            let mut grace = self.timing.unknown_grace(is_swift, count);
            if is_restarting {
                // The node announced its restart to an earlier leader, and can't look for this one until it is back.
                grace = grace.max(self.timing.restart_grace());
            }
            let deadline = now + grace + allowance(round_trip);
            let unknown = Liveness {
                session: None,
                deadline,
                addr,
                round_trip,
                is_looking: false,
                is_extended: false,
            };
            self.alive.insert(node_id.clone(), unknown);
            let message = "Node moved to \"unknown\" state due to leadership change in cluster";
            commands.push(Command::SetState { node_id, state: State::Unknown, message });
        }
        commands
    }

    fn register(&mut self, now: Instant, registration: Registration) -> Vec<Command> {
        // This comes first, because a clone's request must not count as a sign of the node's life.
        if let Some(refusal) = self.refuse_clone(now, &registration) {
            return refusal;
        }
        let Registration {
            node_id,
            session_id,
            fresh_session_id,
            stream,
            is_swift,
            addr,
            round_trip,
        } = registration;
        let grace = self.timing.grace(is_swift) + allowance(round_trip);
        let suspect_grace = self.timing.suspect_grace() + allowance(round_trip);
        let call_due_at = now + self.timing.call_interval_max();
        let mut attempts = 0;
        let mut replaced = None;
        let mut holder = Holder::default();
        self.heard(now, &node_id);
        // Only an unknown node that registers shows that other unknown nodes may still be on their way.
        if self.alive.get(&node_id).is_some_and(|node| node.session.is_none()) {
            self.registered_at_last = Some(now);
        }
        if let Some(node) = self.alive.get_mut(&node_id)
            && let Some(session) = &mut node.session
        {
            if session.id == session_id {
                node.deadline = now + grace;
                node.addr = addr;
                node.round_trip = round_trip;
                // The previous stream may end later, and that must not make the resumed session suspect.
                session.stream = stream;
                session.call_due_at = call_due_at;
                session.is_cut_off = false;
                session.longer_hop = None;
                session.is_suspect = false;
                session.is_restarting = false;
                session.is_swift = is_swift;
                self.note_deadline(now + grace);
                return vec![Command::Accept { node_id, session_id }];
            }
            if now.duration_since(session.registered_at) > self.timing.rate_limit_period {
                session.attempts = 0;
            }
            session.attempts += 1;
            if session.attempts > self.timing.rate_limit_attempts {
                // A node that registers this often is alive. The rate limit must not cause it to be declared dead.
                node.deadline = node.deadline.max(now + suspect_grace);
                return vec![Command::Refuse(SessionError::RateLimited { node_id })];
            }
            // Each accepted attempt replaces the session, so the limit needs the count to carry over.
            attempts = session.attempts;
            replaced = Some(session.id.clone());
            holder = session.holder.successor(&session.id, session.is_suspect);
        }
        // The tasks of a node that has returned must not be orphaned.
        self.down.remove(&node_id);
        let id = fresh_session_id;
        let session = Session {
            id: id.clone(),
            stream,
            is_swift,
            is_suspect: false,
            is_restarting: false,
            registered_at: now,
            call_due_at,
            is_cut_off: false,
            longer_hop: None,
            attempts,
            holder,
        };
        let registered = Liveness {
            session: Some(session),
            deadline: now + grace,
            addr,
            round_trip,
            is_looking: false,
            is_extended: false,
        };
        self.alive.insert(node_id.clone(), registered);
        self.note_deadline(now + grace);
        let close = replaced.map(|session_id| Command::CloseSession {
            node_id: node_id.clone(),
            session_id,
            reason: SessionError::Invalid,
        });
        close.into_iter().chain([Command::Accept { node_id, session_id: id }]).collect()
    }

    /// The refusal of a clone: a machine with the certificate of a node that runs on another one.
    fn refuse_clone(&mut self, now: Instant, registration: &Registration) -> Option<Vec<Command>> {
        let Registration { node_id, session_id, addr, .. } = registration;
        let node = self.alive.get_mut(node_id)?;
        let is_elsewhere = node.addr != *addr && !node.addr.is_empty() && !addr.is_empty();
        let claim = Claim { session_id, addr, is_elsewhere };
        let is_new = match &mut node.session {
            Some(session) if session.id == *session_id => return None,
            Some(session) => {
                // Stock agents send heartbeats so rarely that the last one proves little.
                let recent = session.is_swift.then(|| self.timing.grace(true) / 4);
                session.holder.refuses(now, &claim, session.is_suspect, recent)?
            }
            // The node itself would present its old session when looking for the new leader; a clone never had one.
            None if node.is_looking && claim.is_elsewhere && session_id.is_empty() => true,
            None => return None,
        };
        let node_id = node_id.clone();
        let addr = node.addr.clone();
        let note = is_new.then(|| Command::ReportClone {
            node_id: node_id.clone(),
            addr: addr.clone(),
            clone_addr: registration.addr.clone(),
        });
        let refusal = Command::Refuse(SessionError::Copied { node_id, addr });
        Some(note.into_iter().chain([refusal]).collect())
    }

    fn heartbeat(&mut self, now: Instant, node_id: &NodeId, session_id: &SessionId) -> Command {
        if let Err(error) = self.check(node_id, session_id) {
            if !session_id.is_empty() {
                // Its session was with the previous leader: it is alive and looking for the new one.
                self.record_sign_of_life(now, node_id);
            }
            return Command::Refuse(error);
        }
        self.heard(now, node_id);
        let nodes = self.alive.len();
        let Some(Liveness { session: Some(session), deadline, round_trip, .. }) =
            self.alive.get_mut(node_id)
        else {
            return Command::Refuse(SessionError::NotRegistered);
        };
        session.holder.record_heartbeat(now);
        let base = self.timing.period(session.is_swift, nodes);
        let spread = if session.is_swift {
            Duration::ZERO
        } else {
            self.timing.heartbeat_epsilon.min(base / 2)
        };
        let period = base - spread + self.jitter.random_range(Duration::ZERO..=spread * 2);
        // Only a new stream ends a suspicion, so a suspect node keeps the short timeout. A stock agent waits for the
        // period in this answer, so its timeout follows that period, including the jitter.
        let grace = match (session.is_suspect, session.is_swift) {
            (true, _) => self.timing.suspect_grace(),
            (false, true) => self.timing.grace(true),
            (false, false) => self.timing.grace_of(period),
        };
        // A heartbeat that follows the announcement would cut the time for the restart back to the usual timeout.
        if !session.is_restarting {
            let at = now + grace + allowance(*round_trip);
            *deadline = at;
            self.note_deadline(at);
        }
        Command::NextHeartbeat(period)
    }

    fn stream_ended(&mut self, now: Instant, node_id: &NodeId, stream: StreamId) {
        let Some(Liveness { session: Some(session), deadline, round_trip, .. }) =
            self.alive.get_mut(node_id)
        else {
            return;
        };
        if session.stream != stream {
            return;
        }
        // The kernel closes the connections of a killed daemon at once, and a live agent reconnects in milliseconds. So
        // even a stock agent gets only the short timeout.
        session.is_suspect = true;
        if !session.is_restarting {
            let at = now + self.timing.suspect_grace() + allowance(*round_trip);
            *deadline = at;
            self.note_deadline(at);
        }
    }

    fn remove(&mut self, node_id: &NodeId) -> Vec<Command> {
        self.down.remove(node_id);
        let session = self.alive.remove(node_id).and_then(|node| node.session);
        let close = session.map(|session| Command::CloseSession {
            node_id: node_id.clone(),
            session_id: session.id,
            reason: SessionError::NodeNotFound,
        });
        close.into_iter().collect()
    }

    fn tick(&mut self, now: Instant) -> Vec<Command> {
        let mut commands = Vec::new();
        let orphaned: Vec<NodeId> = self
            .down
            .iter()
            .filter(|(_, at)| **at <= now)
            .map(|(node_id, _)| node_id.clone())
            .collect();
        for node_id in orphaned {
            self.down.remove(&node_id);
            commands.push(Command::OrphanTasks { node_id });
        }
        self.count_overdue_calls(now);
        // A stall shows in how late the earliest deadline is, so this check precedes the steps that move deadlines.
        if self.was_stalled(now) {
            return commands;
        }
        self.wait_for_registrations();
        self.extend_deadlines(now);
        let dead: Vec<NodeId> = self
            .alive
            .iter()
            .filter(|(_, node)| node.deadline <= now)
            .map(|(node_id, _)| node_id.clone())
            .collect();
        for node_id in dead {
            let message = match self.alive.get(&node_id).and_then(|node| node.session.as_ref()) {
                Some(session) if session.is_cut_off => {
                    "heartbeats arrive over UDP, but the node has no TCP connection to a manager"
                }
                Some(_) => "heartbeat failure",
                None => "heartbeat failure for node in \"unknown\" state",
            };
            commands.extend(self.declare_down(now, node_id, message));
        }
        commands
    }

    fn declare_down(
        &mut self,
        now: Instant,
        node_id: NodeId,
        message: &'static str,
    ) -> Vec<Command> {
        let session = self.alive.remove(&node_id).and_then(|node| node.session);
        let orphan_at = now + self.timing.orphan_after;
        self.down.insert(node_id.clone(), orphan_at);
        self.note_deadline(orphan_at);
        let down = Command::SetState { node_id: node_id.clone(), state: State::Down, message };
        let close = session.map(|session| Command::CloseSession {
            node_id,
            session_id: session.id,
            reason: SessionError::NotRegistered,
        });
        [down].into_iter().chain(close).collect()
    }
}

#[cfg(test)]
mod tests;
