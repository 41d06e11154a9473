//! The environment of all simulated processes: time, random numbers, the trace, the checks, and a list for their
//! effects.

use std::time::{Duration, Instant};

use swarm_proto::endpoints::Frame;
use swarm_proto::id::SessionId;
use swarm_proto::v1::AssignmentsMessage;
use swarm_proto::v1::update_task_status_request::TaskStatusUpdate;

use crate::checks::Checks;
use crate::net::ConnId;
use crate::options::Options;
use crate::random::Random;
use crate::rough::Roughness;
use crate::trace::Trace;

/// An agent's call to a dispatcher.
#[derive(Debug, Clone)]
pub(crate) enum Call {
    Session { session_id: SessionId },
    Heartbeat { session_id: SessionId },
    Assignments { session_id: SessionId },
    Follow { session_id: SessionId },
    Acknowledge { session_id: SessionId, sequence: u64 },
    Statuses { session_id: SessionId, updates: Vec<TaskStatusUpdate> },
}

/// A dispatcher's answer to an agent.
#[derive(Debug, Clone)]
pub(crate) enum Answer {
    Session { session_id: SessionId },
    Heartbeat(Duration),
    Assignments(Box<AssignmentsMessage>),
    Frame(Box<Frame>),
    StatusesTaken,
    Refused(String),
}

/// The outcome of a client's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The leader of this term has committed it.
    Acknowledged { term: u64 },
    /// It was refused and had no effect.
    Refused,
    /// It may have been committed or not.
    Unknown,
}

/// An action of a process that affects the outside world.
#[derive(Debug)]
pub(crate) enum Effect {
    Raft {
        from: u64,
        to: u64,
        body: Vec<u8>,
        is_snapshot: bool,
    },
    Call {
        conn: ConnId,
        call: Call,
    },
    Answer {
        conn: ConnId,
        answer: Answer,
    },
    /// One side closes the connection.
    Close {
        conn: ConnId,
    },
    Done {
        request: u64,
        outcome: Outcome,
    },
    Timer {
        worker: u64,
        boot: u64,
        after: Duration,
        timer: Timer,
    },
}

/// The purpose of an agent's timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Timer {
    Connect,
    Heartbeat(ConnId),
    /// The answer to a heartbeat or a registration is overdue.
    Overdue(ConnId, u64),
    Work(u64),
    /// The frames that arrived on this connection are applied.
    Apply(ConnId),
}

/// The environment of all processes.
#[derive(Debug)]
pub(crate) struct Env {
    pub(crate) now: Duration,
    pub(crate) random: Random,
    pub(crate) trace: Trace,
    pub(crate) checks: Checks,
    pub(crate) options: Options,
    /// The conditions of a rough run.
    pub(crate) roughness: Option<Roughness>,
    pub(crate) effects: Vec<Effect>,
    /// Whether faults are injected now.
    pub(crate) has_faults: bool,
    /// An arbitrary instant, since instants are only compared.
    start: Instant,
}

impl Env {
    pub(crate) fn new(seed: u64, options: Options) -> Self {
        let mut random = Random::new(seed);
        Self {
            now: Duration::ZERO,
            roughness: options.is_rough.then(|| Roughness::draw(&mut random)),
            random,
            trace: Trace::new(options.is_verbose),
            checks: Checks::default(),
            options,
            effects: Vec::new(),
            has_faults: false,
            start: Instant::now(),
        }
    }

    /// The round trip between any two machines, without the noise of the network.
    pub(crate) fn round_trip(&self) -> Duration {
        self.roughness.map_or(Duration::ZERO, |roughness| roughness.round_trip)
    }

    pub(crate) fn instant(&self) -> Instant {
        self.start + self.now
    }

    pub(crate) fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.trace.note(self.now, what);
    }
}
