//! The nodes that a manager invited, and the handling of their heartbeats, without I/O.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use swarm_proto::id::{NodeId, SessionId};

use crate::Invitation;
use crate::datagram::{DATAGRAM_BYTES, Datagram, Kind, Name, is_signed};
use crate::key::Key;
use crate::listener::HeartbeatHandler;

/// A node is probed repeatedly after this much silence, or after one and a half periods if that is longer.
pub(crate) const SILENCE: Duration = Duration::from_millis(1000);

/// The nodes that may send heartbeats in this term. Shared by the dispatcher, which invites them, and the listener.
#[derive(Debug, Default)]
pub struct Sessions {
    state: Mutex<State>,
    /// The last period sent to a node, in milliseconds.
    period_ms: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// The secret from which the nodes' keys are derived; `None` while this manager is not the leader.
    secret: Option<Vec<u8>>,
    /// The invitation and number of the latest heartbeat of each node that uses no valid invitation.
    uninvited: HashMap<NodeId, (u64, u64)>,
    by_id: HashMap<u64, Session>,
    by_node: HashMap<NodeId, u64>,
}

#[derive(Debug)]
struct Session {
    node_id: NodeId,
    session_id: SessionId,
    node: Name,
    key: Key,
    heard: u64,
    heard_at: Instant,
    asked: u64,
    /// The source address of its latest heartbeat; `None` before the first one.
    from: Option<SocketAddr>,
}

impl State {
    /// Whether a heartbeat without a valid invitation comes from the node that it names, and is not a
    /// repetition. `None` outside a term.
    fn accept_uninvited(&mut self, heartbeat: &Datagram, bytes: &[u8]) -> Option<bool> {
        let secret = self.secret.as_ref()?;
        let node_id = heartbeat.node.as_str();
        // A busy manager's new invitation may take seconds to arrive. Once the node uses it, earlier ones prove nothing.
        let newest = self.by_node.get(node_id).and_then(|id| self.by_id.get(id));
        let uses_newest = newest.is_some_and(|session| session.heard > 0);
        if uses_newest || !is_signed(bytes, &Key::derive(secret, node_id)) {
            return Some(false);
        }
        let known = self.uninvited.get(node_id);
        let is_new = known
            .is_none_or(|(id, number)| *id != heartbeat.invitation || *number < heartbeat.number);
        if is_new {
            self.uninvited.insert(node_id.into(), (heartbeat.invitation, heartbeat.number));
        }
        Some(is_new)
    }
}

impl Session {
    fn probe(&mut self, id: u64) -> Option<(SocketAddr, [u8; DATAGRAM_BYTES])> {
        let from = self.from?;
        self.asked += 1;
        Some((from, Datagram::new(Kind::Probe, self.node, id, self.asked).encode(Some(&self.key))))
    }
}

impl Sessions {
    /// Starts a term. `secret` is shared by all managers.
    pub fn begin(&self, secret: Vec<u8>) {
        *self.state() = State { secret: Some(secret), ..State::default() };
    }

    /// Invites the node to send heartbeats for this session to `addr`, and revokes its previous invitation. `None`
    /// outside a term.
    pub fn invite(&self, node_id: &str, session_id: &str, addr: &str) -> Option<Invitation> {
        let mut state = self.state();
        let node = Name::new(node_id)?;
        let invitation = Invitation::new(addr, Key::derive(state.secret.as_ref()?, node_id));
        let session = Session {
            node_id: node_id.into(),
            session_id: session_id.into(),
            node,
            key: invitation.key.clone(),
            heard: 0,
            heard_at: Instant::now(),
            asked: 0,
            from: None,
        };
        state.uninvited.remove(node_id);
        if let Some(old) = state.by_node.insert(node_id.into(), invitation.id) {
            state.by_id.remove(&old);
        }
        state.by_id.insert(invitation.id, session);
        Some(invitation)
    }

    /// Revokes the invitation of a session that has ended.
    pub fn dismiss(&self, node_id: &str, session_id: &str) {
        let mut state = self.state();
        let Some(id) = state.by_node.get(node_id).copied() else { return };
        if state.by_id.get(&id).is_some_and(|session| session.session_id.as_str() == session_id) {
            state.by_node.remove(node_id);
            state.by_id.remove(&id);
        }
    }

    /// Ends the term.
    pub fn clear(&self) {
        *self.state() = State::default();
    }

    /// Makes the listener probe the node at its next check, because its connection broke.
    pub fn suspect(&self, node_id: &str) {
        let mut state = self.state();
        let Some(id) = state.by_node.get(node_id).copied() else { return };
        if let Some(session) = state.by_id.get_mut(&id) {
            session.heard_at =
                session.heard_at.checked_sub(self.silence()).unwrap_or(session.heard_at);
        }
    }

    /// Processes a datagram. Returns the answer, if any.
    pub(crate) fn take(
        &self,
        now: Instant,
        bytes: &[u8],
        from: SocketAddr,
        handler: &dyn HeartbeatHandler,
    ) -> Option<[u8; DATAGRAM_BYTES]> {
        let heartbeat =
            Datagram::read(bytes).filter(|datagram| datagram.kind == Kind::Heartbeat)?;
        let unknown =
            Datagram::new(Kind::Unknown, heartbeat.node, heartbeat.invitation, heartbeat.number)
                .encode(None);
        let (node_id, session_id, key) = {
            let mut state = self.state();
            let Some(session) = state.by_id.get_mut(&heartbeat.invitation) else {
                let is_genuine = state.accept_uninvited(&heartbeat, bytes)?;
                drop(state);
                if is_genuine {
                    handler.unregistered(heartbeat.node.as_str());
                }
                return Some(unknown);
            };
            if heartbeat.number <= session.heard || !is_signed(bytes, &session.key) {
                return None;
            }
            session.heard = heartbeat.number;
            session.heard_at = now;
            session.from = Some(from);
            (session.node_id.clone(), session.session_id.clone(), session.key.clone())
        };
        if let Some(round_trip) = heartbeat.round_trip() {
            handler.measured(&node_id, &session_id, round_trip);
        }
        match handler.heartbeat(&node_id, &session_id) {
            Some(period) => {
                let millis = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
                self.period_ms.store(millis, Ordering::Relaxed);
                let answer = Datagram::new(
                    Kind::Answer,
                    heartbeat.node,
                    heartbeat.invitation,
                    heartbeat.number,
                );
                Some(Datagram { period, ..answer }.encode(Some(&key)))
            }
            None => Some(unknown),
        }
    }

    /// The probes for silent nodes.
    pub(crate) fn probes(&self, now: Instant) -> Vec<(SocketAddr, [u8; DATAGRAM_BYTES])> {
        let silence = self.silence();
        let mut state = self.state();
        state
            .by_id
            .iter_mut()
            .filter(|(_, session)| now.saturating_duration_since(session.heard_at) >= silence)
            .filter_map(|(id, session)| session.probe(*id))
            .collect()
    }

    fn silence(&self) -> Duration {
        SILENCE.max(Duration::from_millis(self.period_ms.load(Ordering::Relaxed)).mul_f64(1.5))
    }

    // The maps are consistent between any two statements that could panic.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schedule::{Heard, Schedule};

    /// Knows session `s1` of node `n`.
    struct OneSession;

    impl HeartbeatHandler for OneSession {
        fn heartbeat(&self, node_id: &str, session_id: &str) -> Option<Duration> {
            (node_id == "n" && session_id == "s1").then_some(Duration::from_millis(500))
        }

        fn unregistered(&self, node_id: &str) {
            panic!("{node_id} was invited");
        }
    }

    /// Records nodes without an invitation.
    #[derive(Default)]
    struct Uninvited(Mutex<Vec<String>>);

    impl HeartbeatHandler for Uninvited {
        fn heartbeat(&self, _: &str, _: &str) -> Option<Duration> {
            None
        }

        fn unregistered(&self, node_id: &str) {
            self.0.lock().push(node_id.to_owned());
        }
    }

    fn new_term() -> Sessions {
        let sessions = Sessions::default();
        sessions.begin(b"secret".to_vec());
        sessions
    }

    fn invited(sessions: &Sessions, session_id: &str, now: Instant) -> Schedule {
        let invitation = sessions.invite("n", session_id, "a").expect("a term");
        Schedule::new(invitation, Name::new("n").expect("short"), now)
    }

    #[test]
    fn a_new_leader_accepts_heartbeats_of_nodes_that_the_old_one_invited() {
        let now = Instant::now();
        let mut schedule = invited(&new_term(), "s1", now);
        let follower = Sessions::default();
        let next = new_term();
        let uninvited = Uninvited::default();
        let heard = || uninvited.0.lock().len();
        let heartbeat = schedule.next_heartbeat(now);
        assert_eq!(follower.take(now, &heartbeat, here(), &uninvited), None, "it does not lead");
        for expect in [1, 1] {
            let answer = next.take(now, &heartbeat, here(), &uninvited).expect("an answer");
            assert_eq!(schedule.take(now, &answer), Heard::Unknown);
            assert_eq!(heard(), expect);
        }
        let mut forged = schedule.next_heartbeat(now);
        forged[30] ^= 1;
        assert!(next.take(now, &forged, here(), &uninvited).is_some());
        assert_eq!(heard(), 1);
        next.take(now, &schedule.next_heartbeat(now), here(), &uninvited);
        assert_eq!(heard(), 2);
    }

    #[test]
    fn a_revoked_invitation_shows_life_until_the_node_uses_the_new_one() {
        let now = Instant::now();
        let sessions = new_term();
        let uninvited = Uninvited::default();
        let signs_after = |schedule: &mut Schedule| {
            sessions.take(now, &schedule.next_heartbeat(now), here(), &uninvited);
            uninvited.0.lock().len()
        };
        let mut old = invited(&sessions, "s1", now);
        assert_eq!(signs_after(&mut old), 0);
        let mut new = invited(&sessions, "s1", now);
        assert_eq!(signs_after(&mut old), 1);
        assert_eq!(signs_after(&mut new), 1);
        assert_eq!(signs_after(&mut old), 1);
    }

    fn here() -> SocketAddr {
        ([127, 0, 0, 1], 9).into()
    }

    #[test]
    fn a_heartbeat_counts_once_and_only_in_its_session() {
        let sessions = new_term();
        let now = Instant::now();
        let mut schedule = invited(&sessions, "s1", now);
        let heartbeat = schedule.next_heartbeat(now);
        let answer = sessions.take(now, &heartbeat, here(), &OneSession).expect("an answer");
        assert_eq!(schedule.take(now, &answer), Heard::Answer);
        assert_eq!(
            sessions.take(now, &heartbeat, here(), &OneSession),
            None,
            "a repeated datagram"
        );
        let mut forged = schedule.next_heartbeat(now);
        forged[72] ^= 1;
        assert_eq!(sessions.take(now, &forged, here(), &OneSession), None, "an invalid signature");

        let mut next = invited(&sessions, "s2", now);
        for schedule in [&mut next, &mut schedule] {
            let heartbeat = schedule.next_heartbeat(now);
            let answer = sessions.take(now, &heartbeat, here(), &OneSession).expect("an answer");
            assert_eq!(schedule.take(now, &answer), Heard::Unknown);
        }
    }

    #[test]
    fn the_handler_learns_the_round_trip_that_a_node_has_measured() {
        #[derive(Default)]
        struct Measurements(Mutex<Vec<Duration>>);

        impl HeartbeatHandler for Measurements {
            fn heartbeat(&self, _: &str, _: &str) -> Option<Duration> {
                Some(Duration::from_millis(500))
            }

            fn measured(&self, _: &str, _: &str, round_trip: Duration) {
                self.0.lock().push(round_trip);
            }

            fn unregistered(&self, _: &str) {}
        }

        let sessions = new_term();
        let mut now = Instant::now();
        let mut schedule = invited(&sessions, "s1", now);
        let handler = Measurements::default();
        for _ in 0..4 {
            let heartbeat = schedule.next_heartbeat(now);
            let answer = sessions.take(now, &heartbeat, here(), &handler).expect("an answer");
            now += Duration::from_micros(80_400);
            schedule.take(now, &answer);
        }
        assert_eq!(*handler.0.lock(), [Duration::from_millis(80)]);
    }

    #[test]
    fn silent_nodes_are_probed() {
        let sessions = new_term();
        let now = Instant::now();
        let mut schedule = invited(&sessions, "s1", now);
        assert!(
            sessions.probes(now + SILENCE).is_empty(),
            "its address is unknown before the first heartbeat"
        );
        let heartbeat = schedule.next_heartbeat(now);
        sessions.take(now, &heartbeat, here(), &OneSession);
        assert!(sessions.probes(now).is_empty());
        sessions.suspect("n");
        for _ in 0..2 {
            let probes = sessions.probes(now + SILENCE);
            let [(to, probe)] = &probes[..] else { panic!("one probe, not {}", probes.len()) };
            assert_eq!(*to, here());
            assert_eq!(schedule.take(now, probe), Heard::Probe);
        }
        sessions.dismiss("n", "s0");
        assert!(!sessions.probes(now + SILENCE).is_empty());
        sessions.dismiss("n", "s1");
        assert!(sessions.probes(now + SILENCE).is_empty());
    }
}
