//! Detects that a manager has failed. Before the node leaves a silent manager, it asks the other managers. It leaves at
//! once if the manager is no longer the leader.
//!
//! ```text
//!   no answer for a while ──> a heartbeat through the next manager, on a new connection, every 300 ms
//!        "no such session" ──> the leader has changed: start a new session with it
//!        an answer, but none on the session's own connection ──> resume through that manager
//!        no answer at all ──> choose another manager
//! ```
//!
//! These queries also count as heartbeats, so a network failure of two seconds does not make the node look dead. TCP
//! alone would wait longer than the failure lasted before it retries on the old connection. Every manager forwards the
//! queries to the leader. SwarmKit ends a session if a heartbeat gets no answer for five seconds.
//!
//! A manager with many nodes assigns longer heartbeat periods. All delays here grow in proportion, so that the nodes'
//! reactions cannot keep an overloaded manager busy.
//!
//! The delays are for a local network. With a distant leader, the node asks one round trip later, and waits longer by the
//! [`allowance`] for that round trip before it gives up a query, a connection or the session.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::{Mutex, MutexGuard};
use swarm_heartbeat::{Pulse, allowance};
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::connector::{Connection, Connector};
use crate::controller::Executor;
use crate::leader_query::{ANSWER_MAX, ask};

/// The shortest and the longest period that our managers assign. The delays below are for the shortest one. Stock
/// managers always assign five seconds.
pub(crate) const PERIOD_USUAL: Duration = Duration::from_millis(500);
pub(crate) const PERIOD_MAX: Duration = Duration::from_millis(1500);
/// The silence, in addition to the period, after which a node asks other managers.
const ASK_AFTER: Duration = Duration::from_millis(500);
/// The interval between these queries. Each uses a new connection, as packet loss may block the earlier ones.
const ASK_INTERVAL: Duration = Duration::from_millis(300);
/// The interval if the manager is alive and only the session's connection is silent.
const STUCK_ASK_INTERVAL: Duration = Duration::from_secs(1);
/// After a confirmed session, further doubts are ignored for this long, because anyone could forge the datagrams that
/// cause them.
const DOUBT_INTERVAL: Duration = Duration::from_secs(1);
/// After this much silence on the session's connection, the node switches to a working one.
const STUCK_AFTER: Duration = Duration::from_millis(1500);
/// The silence of all managers, in addition to the period, that ends the session.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The maximum number of concurrent queries.
const QUERIES_MAX: usize = 10;
/// How often the state is evaluated.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// When the managers last answered in this session.
pub(crate) struct Heartbeats {
    datagrams: Option<watch::Receiver<Pulse>>,
    grpc: Mutex<GrpcHeartbeats>,
}

/// The gRPC heartbeats on the session's connection.
#[derive(Debug, Clone, Copy)]
struct GrpcHeartbeats {
    period: Duration,
    /// When the heartbeat that still waits for its answer was sent.
    asked_at: Option<Instant>,
    answered_at: Instant,
    /// How long the last answer took.
    round_trip: Duration,
    /// How long the quickest answer took. Unlike the last one, it shows the distance without load and lost packets.
    quickest: Duration,
}

impl Heartbeats {
    /// The registration counts as the first answer. `round_trip` is how long it took.
    pub(crate) fn new(datagrams: Option<watch::Receiver<Pulse>>, round_trip: Duration) -> Self {
        let grpc = GrpcHeartbeats {
            period: Duration::ZERO,
            round_trip: Duration::ZERO,
            quickest: round_trip,
            asked_at: None,
            answered_at: Instant::now(),
        };
        Self { datagrams, grpc: Mutex::new(grpc) }
    }

    pub(crate) fn asked(&self) {
        self.grpc().asked_at = Some(Instant::now());
    }

    pub(crate) fn answered(&self, period: Duration) {
        let mut grpc = self.grpc();
        let round_trip = grpc.asked_at.map_or_default(|at| at.elapsed());
        let quickest = grpc.quickest.min(round_trip);
        *grpc = GrpcHeartbeats {
            period,
            round_trip,
            quickest,
            asked_at: None,
            answered_at: Instant::now(),
        };
    }

    /// The period that the manager last assigned.
    pub(crate) fn period(&self) -> Duration {
        self.grpc().period
    }

    /// Whether the datagram heartbeats are answered.
    pub(crate) fn has_datagram_answers(&self, period: Duration) -> bool {
        let answered_at = self.datagrams().answered_at.map(Instant::from_std);
        answered_at.is_some_and(|at| at.elapsed() <= period * 2)
    }

    fn datagrams(&self) -> Pulse {
        self.datagrams.as_ref().map_or_default(|datagrams| *datagrams.borrow())
    }

    fn grpc(&self) -> MutexGuard<'_, GrpcHeartbeats> {
        self.grpc.lock()
    }
}

/// The state to evaluate at one moment.
#[derive(Debug, Clone, Copy)]
struct Snapshot {
    now: Instant,
    grpc: GrpcHeartbeats,
    datagrams: Pulse,
    /// When a manager last confirmed that the leader knows this session.
    confirmed_at: Option<Instant>,
}

/// The action to take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    /// The session works.
    Healthy,
    /// Ask other managers, at this interval.
    Ask(Duration),
    /// No manager answers.
    GiveUp,
}

impl Snapshot {
    /// The time since the leader's last answer on any way.
    fn silence(&self) -> Duration {
        let datagrams = self.datagrams.answered_at.map(Instant::from_std);
        let last_answer = [Some(self.grpc.answered_at), datagrams, self.confirmed_at];
        let last_answer = last_answer.into_iter().flatten().max().unwrap_or(self.now);
        self.now.saturating_duration_since(last_answer)
    }

    fn is_answer_late(&self) -> bool {
        self.silence() > self.grpc.period + self.scaled(ASK_AFTER) + self.grpc.quickest
    }

    fn evaluate(&self) -> Action {
        if self.silence() > self.grpc.period + SILENCE_MAX + allowance(self.grpc.quickest) {
            return Action::GiveUp;
        }
        if self.is_answer_late() {
            return Action::Ask(self.scaled(ASK_INTERVAL));
        }
        let is_settled =
            self.confirmed_at.is_some_and(|at| self.now.duration_since(at) < DOUBT_INTERVAL);
        if self.datagrams.doubted_at.is_some() && !is_settled {
            return Action::Ask(self.scaled(ASK_INTERVAL));
        }
        if self.is_stuck() {
            return Action::Ask(self.scaled(STUCK_ASK_INTERVAL));
        }
        Action::Healthy
    }

    /// Whether the session's own connection is silent. A manager that was slow before gets more time, since new
    /// connections would slow it further.
    fn is_stuck(&self) -> bool {
        self.is_slower_than(self.grpc.round_trip)
    }

    /// Whether the session's own connection has been silent for much longer than another call took.
    fn is_slower_than(&self, round_trip: Duration) -> bool {
        let waits = self.grpc.asked_at.map(|at| self.now.saturating_duration_since(at));
        let limit = self.scaled(STUCK_AFTER) + allowance(self.grpc.quickest) + round_trip * 2;
        waits.is_some_and(|waits| waits > limit)
    }

    /// Scales a delay to this manager's heartbeat period.
    fn scaled(&self, time: Duration) -> Duration {
        match self.grpc.period {
            period if period > PERIOD_MAX => time,
            period => time.mul_f64(period.max(PERIOD_USUAL).div_duration_f64(PERIOD_USUAL)),
        }
    }
}

/// Why the session ended.
pub(crate) struct Failure {
    pub(crate) status: Status,
    /// The address of a manager that has just answered.
    pub(crate) next_manager: Option<String>,
}

/// Monitors one session.
pub(crate) struct FailureDetector<'a> {
    pub(crate) session_id: &'a str,
    /// The session's manager. It is asked last.
    pub(crate) address: &'a str,
    pub(crate) connector: &'a dyn Connector,
    pub(crate) heartbeats: &'a Heartbeats,
    /// It is told while the leader answers.
    pub(crate) executor: &'a dyn Executor,
}

impl FailureDetector<'_> {
    /// Returns when the session must end.
    pub(crate) async fn run(&self) -> Failure {
        let mut queries = FuturesUnordered::new();
        let mut connections: Vec<Connection> = Vec::new();
        let mut asked_at = None::<Instant>;
        let mut confirmed_at = None;
        loop {
            let snapshot = self.snapshot(confirmed_at);
            if !snapshot.is_answer_late() {
                self.executor.note_working_session();
            }
            match snapshot.evaluate() {
                Action::Healthy => {
                    queries.clear();
                    connections.clear();
                }
                Action::GiveUp => {
                    let status = Status::deadline_exceeded("no manager answers");
                    return Failure { status, next_manager: None };
                }
                Action::Ask(every) => {
                    let is_due = asked_at.is_none_or(|at| at + every <= snapshot.now);
                    if is_due && queries.len() < QUERIES_MAX {
                        asked_at = Some(snapshot.now);
                        if connections.is_empty() {
                            connections = self.connections();
                        }
                        queries.extend(connections.pop().map(|connection| self.ask(connection)));
                    }
                }
            }
            let next_check = tokio::time::sleep(snapshot.scaled(CHECK_INTERVAL));
            tokio::select! {
                () = next_check => {}
                Some(Reply { address, answer, round_trip }) = queries.next() => {
                    if answer.is_ok() {
                        confirmed_at = Some(Instant::now());
                    }
                    // If the new connection was slow too, the manager is busy, and a new session would not help.
                    let snapshot = self.snapshot(confirmed_at);
                    let is_stuck = snapshot.is_stuck() && snapshot.is_slower_than(round_trip);
                    if let Some(status) = verdict(answer, is_stuck) {
                        return Failure { status, next_manager: Some(address) };
                    }
                }
            }
        }
    }

    fn snapshot(&self, confirmed_at: Option<Instant>) -> Snapshot {
        let grpc = *self.heartbeats.grpc();
        Snapshot { now: Instant::now(), grpc, datagrams: self.heartbeats.datagrams(), confirmed_at }
    }

    /// The managers to ask, in reverse order.
    fn connections(&self) -> Vec<Connection> {
        let mut connections = self.connector.connections();
        connections.sort_by_key(|connection| connection.address == self.address);
        connections.reverse();
        connections
    }

    async fn ask(&self, connection: Connection) -> Reply {
        let address = connection.address.clone();
        let start = Instant::now();
        let limit = ANSWER_MAX + allowance(self.heartbeats.grpc().quickest);
        let answer = ask(connection, self.session_id, limit).await;
        Reply { address, answer, round_trip: start.elapsed() }
    }
}

/// The outcome of a query on a new connection.
struct Reply {
    address: String,
    answer: Result<(), Status>,
    round_trip: Duration,
}

/// Why this answer ends the session, if it does.
fn verdict(answer: Result<(), Status>, is_stuck: bool) -> Option<Status> {
    match answer {
        Ok(()) if is_stuck => Some(Status::deadline_exceeded(
            "the session's connection is silent, but another one works",
        )),
        // The leader has another session of this node or none. Any manager may have forwarded its answer.
        Err(status)
            if matches!(
                status.code(),
                Code::NotFound | Code::InvalidArgument | Code::PermissionDenied
            ) =>
        {
            Some(status)
        }
        // The other manager may not reach the leader, or may not know one yet.
        Ok(()) | Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_answer_from_any_manager_counts() {
        let now = Instant::now() + Duration::from_secs(60);
        let ago = |seconds: f64| now - Duration::from_secs_f64(seconds);
        let ask = Action::Ask(ASK_INTERVAL);
        // The period, followed by how many seconds ago each of these happened: answered, asked, datagram answered,
        // doubted, confirmed.
        for (period, answered, asked, datagrams, doubted, confirmed, expect) in [
            (0.5, 0.4, None, None, None, None, Action::Healthy),
            (0.5, 1.1, Some(0.6), None, None, None, ask),
            (0.5, 1.1, Some(0.6), Some(0.4), None, None, Action::Healthy),
            (0.5, 2.0, Some(1.6), Some(0.4), None, None, Action::Ask(STUCK_ASK_INTERVAL)),
            (0.5, 2.0, Some(1.6), Some(1.9), None, Some(0.1), Action::Ask(STUCK_ASK_INTERVAL)),
            (0.5, 0.4, None, Some(0.3), Some(0.1), None, ask),
            (0.5, 0.4, None, Some(0.3), Some(0.1), Some(0.5), Action::Healthy),
            (0.5, 6.0, Some(5.0), Some(5.6), None, None, Action::GiveUp),
            (1.0, 1.9, Some(1.0), None, None, None, Action::Healthy),
            (1.0, 2.1, Some(1.2), None, None, None, Action::Ask(ASK_INTERVAL * 2)),
            (1.0, 3.5, Some(2.9), Some(0.4), None, None, Action::Healthy),
            (1.0, 3.5, Some(3.1), Some(0.4), None, None, Action::Ask(STUCK_ASK_INTERVAL * 2)),
            (5.0, 5.3, Some(0.2), None, None, None, Action::Healthy),
            (5.0, 5.8, Some(0.7), None, None, None, ask),
            (5.0, 10.1, Some(5.0), None, None, None, Action::GiveUp),
        ] {
            let snapshot = Snapshot {
                now,
                grpc: GrpcHeartbeats {
                    period: Duration::from_secs_f64(period),
                    asked_at: asked.map(ago),
                    answered_at: ago(answered),
                    round_trip: Duration::ZERO,
                    quickest: Duration::ZERO,
                },
                datagrams: Pulse {
                    answered_at: datagrams.map(|at| ago(at).into_std()),
                    doubted_at: doubted.map(|at| ago(at).into_std()),
                },
                confirmed_at: confirmed.map(ago),
            };
            assert_eq!(snapshot.evaluate(), expect, "{snapshot:?}");
        }
    }

    #[test]
    fn a_slow_manager_is_not_taken_for_a_stuck_connection() {
        let heartbeats = Heartbeats::new(None, Duration::ZERO);
        for (seconds, is_stuck) in [(1, false), (3, false), (0, false), (3, true)] {
            heartbeats.grpc().asked_at = Some(Instant::now() - Duration::from_secs(seconds));
            let grpc = *heartbeats.grpc();
            let snapshot = Snapshot {
                now: grpc.asked_at.expect("asked") + Duration::from_secs(seconds),
                grpc,
                datagrams: Pulse::default(),
                confirmed_at: None,
            };
            assert_eq!(snapshot.is_stuck(), is_stuck, "{snapshot:?}");
            heartbeats.answered(PERIOD_USUAL);
        }
    }

    #[test]
    fn a_distant_leader_gets_more_time() {
        let round_trip = Duration::from_millis(300);
        let grpc = *Heartbeats::new(None, round_trip).grpc();
        let start = grpc.answered_at;
        let grpc =
            GrpcHeartbeats { period: PERIOD_USUAL, asked_at: Some(start), round_trip, ..grpc };
        let ask = Action::Ask(ASK_INTERVAL);
        // The milliseconds of silence, whether datagrams are answered meanwhile, and the action.
        for (silence, has_datagrams, expect) in [
            (1200, false, Action::Healthy),
            (1400, false, ask),
            (8400, false, ask),
            (8600, false, Action::GiveUp),
            (5000, true, Action::Healthy),
            (5200, true, Action::Ask(STUCK_ASK_INTERVAL)),
        ] {
            let now = start + Duration::from_millis(silence);
            let datagrams =
                Pulse { answered_at: has_datagrams.then(|| now.into_std()), doubted_at: None };
            let snapshot = Snapshot { now, grpc, datagrams, confirmed_at: None };
            assert_eq!(snapshot.evaluate(), expect, "after {silence} ms");
        }
    }

    #[test]
    fn only_the_leaders_answer_ends_a_session() {
        for (answer, is_stuck, ends) in [
            (Ok(()), false, false),
            (Ok(()), true, true),
            (Err(Status::not_found("node not registered")), false, true),
            (Err(Status::invalid_argument("session invalid")), false, true),
            (Err(Status::unknown("The swarm does not have a leader.")), true, false),
            (Err(Status::unavailable("no route")), true, false),
            (Err(Status::aborted("dispatcher is stopped")), true, false),
        ] {
            assert_eq!(verdict(answer.clone(), is_stuck).is_some(), ends, "{answer:?}");
        }
    }
}
