//! Simulates a worker: a machine with an engine, task records and an agent. Sessions behave like `swarm_agent`'s. The
//! module `agent` handles the tasks.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_proto::endpoints::Frame;
use swarm_proto::id::SessionId;
use swarm_proto::v1::assignments_message::Type;
use swarm_proto::v1::{Task, TaskState, TaskStatus};
use swarm_task_rules::lifecycle::Operation;

use crate::engine::Engine;
use crate::env::{Answer, Call, Effect, Env, Timer};
use crate::net::ConnId;
use crate::reports::Reports;

/// The same as in `swarm_agent`: after this time without an answer, the agent gives up on a manager.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// A worker that joins again gets an ID that is higher by this, and keeps its machine.
pub(crate) const REJOINED: u64 = 100;

/// The number of a node's machine.
pub(crate) fn machine_of_node(node_id: &str) -> u8 {
    let id: u64 = node_id.trim_start_matches('w').parse().unwrap_or_default();
    (id % REJOINED) as u8
}

/// The address of a node's machine.
pub(crate) fn address_of(node_id: &str) -> String {
    format!("192.0.2.{}", machine_of_node(node_id))
}

/// A machine that runs an agent, or used to.
pub(crate) struct Worker {
    pub(crate) id: u64,
    pub(crate) boot: u64,
    pub(crate) engine: Engine,
    /// The task records, which are replaced atomically but not flushed.
    pub(crate) records: BTreeMap<String, Task>,
    /// The previous versions of the records, which a power cut may bring back.
    pub(crate) older: BTreeMap<String, Option<Task>>,
    pub(crate) agent: Option<Agent>,
    session: Option<Session>,
    /// The ID of the last session, to resume it.
    pub(crate) session_id: SessionId,
}

/// The agent's process.
#[derive(Debug, Default)]
pub(crate) struct Agent {
    pub(crate) driven: BTreeMap<String, Driven>,
    /// Tasks that are no longer assigned and whose containers are being removed, by operation number.
    pub(crate) removals: BTreeMap<u64, String>,
    /// Tasks whose `next_image` is being fetched, by operation number.
    pub(crate) fetches: BTreeMap<u64, String>,
    pub(crate) reports: Reports,
    pub(crate) work_last: u64,
}

/// A task that the agent runs, and the operation in progress.
#[derive(Debug)]
pub(crate) struct Driven {
    pub(crate) task: Task,
    pub(crate) status: TaskStatus,
    pub(crate) work: Option<(u64, Operation, TaskState, &'static str)>,
}

/// A session, starting with the registration.
pub(crate) struct Session {
    conn: ConnId,
    is_registered: bool,
    /// The last applied assignments message.
    applied: String,
    /// The number of heartbeats and registrations that were sent.
    asked: u64,
    answered: u64,
    /// The frames of endpoints that are not applied yet.
    pub(crate) frames: Vec<Frame>,
}

impl Worker {
    pub(crate) fn new(id: u64) -> Self {
        Self {
            id,
            boot: 0,
            engine: Engine::default(),
            records: BTreeMap::new(),
            older: BTreeMap::new(),
            agent: None,
            session: None,
            session_id: SessionId::default(),
        }
    }

    pub(crate) fn node_id(&self) -> String {
        format!("w{}", self.id)
    }

    /// Starts the agent with the existing records.
    pub(crate) fn start(&mut self, env: &mut Env) {
        self.boot += 1;
        self.session = None;
        self.session_id = SessionId::default();
        env.note(format_args!("worker {} starts ({})", self.id, self.boot));
        self.agent = Some(Agent::default());
        for task in self.records.values().cloned().collect::<Vec<_>>() {
            self.resume(env, task);
        }
        self.timer(env, Duration::from_millis(10), Timer::Connect);
    }

    /// Stops the agent. Its containers and records remain.
    pub(crate) fn stop_agent(&mut self, env: &mut Env) {
        env.note(format_args!("worker {} loses its agent", self.id));
        self.agent = None;
        self.session = None;
    }

    /// Simulates a power cut: containers stop, and some records revert to their previous versions.
    pub(crate) fn crash(&mut self, env: &mut Env) {
        env.note(format_args!("worker {} loses power", self.id));
        self.agent = None;
        self.session = None;
        self.engine.crash();
        env.checks.views.remove(&self.node_id());
        for (id, older) in std::mem::take(&mut self.older) {
            if env.random.chance(500) {
                match older {
                    Some(task) => self.records.insert(id, task),
                    None => self.records.remove(&id),
                };
            }
        }
    }

    pub(crate) fn timer(&self, env: &mut Env, after: Duration, timer: Timer) {
        env.effects.push(Effect::Timer { worker: self.id, boot: self.boot, after, timer });
    }

    pub(crate) fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// The session, if it uses this connection.
    pub(crate) fn session_on(&mut self, conn: ConnId) -> Option<&mut Session> {
        self.session.as_mut().filter(|session| session.conn == conn)
    }

    /// Registers on a new connection.
    pub(crate) fn connected(&mut self, env: &mut Env, conn: ConnId) {
        let is_registered = false;
        let applied = String::new();
        let frames = Vec::new();
        self.session =
            Some(Session { conn, is_registered, applied, asked: 0, answered: 0, frames });
        let session_id = self.session_id.clone();
        self.ask(env, Call::Session { session_id });
    }

    /// Sends a call that needs an answer in time.
    fn ask(&mut self, env: &mut Env, call: Call) {
        let Some(session) = &mut self.session else { return };
        session.asked += 1;
        let conn = session.conn;
        let asked = session.asked;
        env.effects.push(Effect::Call { conn, call });
        self.timer(env, ANSWER_MAX, Timer::Overdue(conn, asked));
    }

    /// Ends the session and soon starts another one.
    pub(crate) fn end_session(&mut self, env: &mut Env, conn: ConnId) {
        if self.session.as_ref().is_none_or(|session| session.conn != conn) {
            return;
        }
        self.session = None;
        if let Some(agent) = &mut self.agent {
            agent.reports.put_back();
        }
        env.effects.push(Effect::Close { conn });
        let pause = env.random.millis(100, 600);
        self.timer(env, pause, Timer::Connect);
    }

    pub(crate) fn answered(&mut self, env: &mut Env, conn: ConnId, answer: Answer) {
        let Some(session) = self.session.as_mut().filter(|session| session.conn == conn) else {
            return;
        };
        match answer {
            Answer::Session { session_id } => {
                session.is_registered = true;
                session.answered = session.asked;
                self.session_id.clone_from(&session_id);
                let follow = Call::Follow { session_id: session_id.clone() };
                env.effects.push(Effect::Call { conn, call: follow });
                env.effects.push(Effect::Call { conn, call: Call::Assignments { session_id } });
                self.heartbeat(env, conn);
                self.report(env);
            }
            Answer::Heartbeat(period) => {
                session.answered = session.asked;
                self.timer(env, period.max(Duration::from_millis(50)), Timer::Heartbeat(conn));
            }
            Answer::Assignments(message) => {
                let is_complete = message.r#type() == Type::Complete;
                if !is_complete && message.applies_to != session.applied {
                    env.note(format_args!("worker {} missed an assignment", self.id));
                    return self.end_session(env, conn);
                }
                session.applied.clone_from(&message.results_in);
                self.assign(env, *message);
                self.report(env);
            }
            Answer::Frame(frame) => self.receive_frame(env, conn, *frame),
            Answer::StatusesTaken => {
                if let Some(agent) = &mut self.agent {
                    agent.reports.accepted();
                }
                self.report(env);
            }
            Answer::Refused(why) => {
                env.note(format_args!("worker {} is refused: {why}", self.id));
                if !session.is_registered {
                    self.session_id = SessionId::default();
                }
                self.end_session(env, conn);
            }
        }
    }

    pub(crate) fn heartbeat(&mut self, env: &mut Env, conn: ConnId) {
        if self.session.as_ref().is_some_and(|session| session.conn == conn) {
            let session_id = self.session_id.clone();
            self.ask(env, Call::Heartbeat { session_id });
        }
    }

    pub(crate) fn overdue(&mut self, env: &mut Env, conn: ConnId, asked: u64) {
        let session = self.session.as_ref();
        if session.is_some_and(|session| session.conn == conn && session.answered < asked) {
            self.end_session(env, conn);
        }
    }

    /// Sends pending reports, one request at a time.
    pub(crate) fn report(&mut self, env: &mut Env) {
        let Some(session) = self.session.as_ref().filter(|session| session.is_registered) else {
            return;
        };
        let Some(updates) = self.agent.as_mut().and_then(|agent| agent.reports.take()) else {
            return;
        };
        let call = Call::Statuses { session_id: self.session_id.clone(), updates };
        env.effects.push(Effect::Call { conn: session.conn, call });
    }
}
