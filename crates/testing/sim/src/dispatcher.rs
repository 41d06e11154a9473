//! Simulates the dispatcher's driver: the real core, assignment sets and batches, with simulated connections instead of
//! gRPC. It does the same things in the same order as `swarm_dispatcher`'s service, leadership and writer.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt as _;
use swarm_dispatcher::{
    AffectedNodes, AssignmentSet, Batch, Command, Core, Event, KnownNode, NodeUpdate, Registration,
    Sequence, SessionError, Timing,
};
use swarm_proto::id::{NodeId, SessionId};
use swarm_proto::network::OVERLAY;
use swarm_proto::v1::node_status::{Absence, State};
use swarm_proto::v1::update_task_status_request::TaskStatusUpdate;
use swarm_proto::v1::{
    DataPath, EngineDescription, Node, NodeDescription, PluginDescription, Task,
};
use swarm_store::{Commit, Error, Store};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::env::{Answer, Call, Effect, Env};
use crate::net::ConnId;
use crate::options::Bug;
use crate::publishing::Publishing;
use crate::worker::{address_of, machine_of_node};

/// How long a returning node waits for the control loops, as in the real dispatcher.
const RETURN_MAX: Duration = Duration::from_secs(2);
/// The same limit as in `swarm_dispatcher`.
const CHANGES_PER_TRANSACTION_MAX: usize = 200;

/// The dispatcher of one term.
pub(crate) struct Dispatcher {
    core: Core,
    applied_by: String,
    sessions: BTreeMap<ConnId, Session>,
    publishing: Publishing,
    batch: Batch,
    waiters: Vec<Waiter>,
    returns: Vec<Return>,
    writing: Option<Writing>,
    /// Statuses that the injected bug writes without using the batch.
    raw: Vec<TaskStatusUpdate>,
}

struct Session {
    node_id: NodeId,
    session_id: SessionId,
    /// What was sent to the node since it requested assignments.
    sent: Option<(AssignmentSet, Sequence)>,
    is_touched: bool,
}

/// The recipient of an answer that is due after the commit.
struct Waiter {
    conn: ConnId,
    answer: Answer,
    /// The answer begins the session of a node that was down.
    is_return: bool,
}

/// A returning node, whose session begins once the control loops have decided which of its tasks go on.
struct Return {
    answer: Effect,
    version: u64,
    deadline: Duration,
}

struct Writing {
    committed: Option<oneshot::Receiver<Result<(), Error>>>,
    waiters: Vec<Waiter>,
}

impl Dispatcher {
    pub(crate) fn begin(env: &mut Env, manager: u64, store: &Store) -> Self {
        let applied_by = format!("m{manager}");
        let mut dispatcher = Self {
            core: Core::new(Timing::default(), &applied_by, env.random.seed()),
            applied_by,
            sessions: BTreeMap::new(),
            publishing: Publishing::begin(env, &store.view()),
            batch: Batch::default(),
            waiters: Vec::new(),
            returns: Vec::new(),
            writing: None,
            raw: Vec::new(),
        };
        let down = State::Down as i32;
        let known = |node: &std::sync::Arc<Node>| KnownNode {
            node_id: node.id.as_str().into(),
            is_down: node.status.as_ref().is_some_and(|status| status.state == down),
            is_swift: node.status.as_ref().is_some_and(|status| status.swift),
            is_restarting: node.absence() == Absence::Restarting,
            addr: node.id.clone(),
            round_trip: node.round_trip(),
        };
        let nodes = store.view().iter::<Node>().map(known).collect();
        dispatcher.step(env, Event::Lead(nodes));
        dispatcher
    }

    pub(crate) fn end(self, env: &mut Env) {
        env.effects.extend(self.sessions.into_keys().map(|conn| Effect::Close { conn }));
    }

    /// Passes an event to the core and executes its commands. Returns the command that answers the event, if any.
    fn step(&mut self, env: &mut Env, event: Event) -> Option<Command> {
        let mut answer = None;
        for command in self.core.step(env.instant(), event) {
            match command {
                Command::Accept { .. } | Command::NextHeartbeat(_) | Command::Refuse(_) => {
                    answer = Some(command);
                }
                Command::CloseSession { session_id, .. } => self.close(env, &session_id),
                Command::SetState { node_id, state, message } => {
                    env.note(format_args!("{} finds {node_id} {state:?}", self.applied_by));
                    let message = message.to_owned();
                    let update = NodeUpdate {
                        state,
                        message,
                        addr: None,
                        description: None,
                        is_swift: None,
                        round_trip: None,
                    };
                    self.batch.set_node(node_id, update);
                }
                Command::ReportClone { node_id, .. } => {
                    env.note(format_args!("{} refuses a clone of {node_id}", self.applied_by));
                }
                Command::OrphanTasks { node_id } => self.batch.orphan_tasks(node_id),
            }
        }
        answer
    }

    fn close(&mut self, env: &mut Env, session_id: &SessionId) {
        let closed = self.sessions.extract_if(.., |_, session| session.session_id == *session_id);
        for (conn, _) in closed {
            self.publishing.close(conn);
            env.effects.push(Effect::Close { conn });
        }
    }

    pub(crate) fn call(
        &mut self,
        env: &mut Env,
        store: &Store,
        conn: ConnId,
        node_id: &str,
        call: Call,
    ) {
        let answer = match call {
            Call::Session { session_id } => self.register(env, store, conn, node_id, session_id),
            Call::Heartbeat { session_id } => {
                let node_id = node_id.into();
                match self.step(env, Event::Heartbeat { node_id, session_id }) {
                    Some(Command::NextHeartbeat(period)) => Some(Answer::Heartbeat(period)),
                    other => Some(refused(other)),
                }
            }
            Call::Assignments { session_id } => {
                match self.core.check(&node_id.into(), &session_id) {
                    Ok(()) => {
                        let target = self.node_to_assign(env, node_id);
                        if let Some(session) = self.sessions.get_mut(&conn) {
                            session.sent = Some((AssignmentSet::new(&target), Sequence::default()));
                            session.is_touched = true;
                        }
                        None
                    }
                    Err(error) => Some(Answer::Refused(error.to_string())),
                }
            }
            Call::Follow { session_id } => {
                let checked = self.core.check(&node_id.into(), &session_id);
                refusal(checked.map(|()| self.publishing.follow(conn, node_id.into())))
            }
            Call::Acknowledge { session_id, sequence } => {
                let checked = self.core.check(&node_id.into(), &session_id);
                refusal(
                    checked.map(|()| self.publishing.acknowledge(env, &node_id.into(), sequence)),
                )
            }
            Call::Statuses { session_id, updates } => {
                match self.core.check(&node_id.into(), &session_id) {
                    Ok(()) => self.report(env, store, conn, node_id, updates),
                    Err(error) => Some(Answer::Refused(error.to_string())),
                }
            }
        };
        if let Some(answer) = answer {
            env.effects.push(Effect::Answer { conn, answer });
        }
    }

    /// Processes a heartbeat over UDP. Returns whether the node still has its session.
    pub(crate) fn datagram(
        &mut self,
        env: &mut Env,
        node_id: NodeId,
        session_id: SessionId,
    ) -> bool {
        let event = match env.options.bug {
            Some(Bug::TrustDatagrams) => Event::Heartbeat { node_id, session_id },
            _ => Event::Datagram { node_id, session_id },
        };
        matches!(self.step(env, event), Some(Command::NextHeartbeat(_)))
    }

    /// Returns the node itself, unless the injected bug is active.
    fn node_to_assign(&self, env: &mut Env, node_id: &str) -> String {
        if env.options.bug == Some(Bug::SendToWrongNode) && env.random.chance(200) {
            let sessions = self.sessions.values().map(|session| &*session.node_id);
            let others: Vec<&str> = sessions.filter(|other| *other != node_id).collect();
            return env.random.pick(&others).unwrap_or(node_id).to_owned();
        }
        node_id.to_owned()
    }

    fn register(
        &mut self,
        env: &mut Env,
        store: &Store,
        conn: ConnId,
        node_id: &str,
        session_id: SessionId,
    ) -> Option<Answer> {
        if store.view().get::<Node>(node_id).is_none() {
            return Some(Answer::Refused("node not found".to_owned()));
        }
        let registration = Registration {
            node_id: node_id.into(),
            session_id,
            fresh_session_id: env.random.id().into(),
            stream: conn,
            is_swift: true,
            addr: node_id.to_owned(),
            round_trip: env.round_trip(),
        };
        let session_id = match self.step(env, Event::Register(registration)) {
            Some(Command::Accept { session_id, .. }) => session_id,
            other => return Some(refused(other)),
        };
        env.note(format_args!("{} registers {node_id}", self.applied_by));
        let description = Some(describe(env, node_id));
        let ready = NodeUpdate {
            state: State::Ready,
            message: String::new(),
            addr: None,
            description,
            is_swift: Some(true),
            round_trip: Some(env.round_trip()),
        };
        self.batch.set_node(node_id.into(), ready);
        let session = Session {
            node_id: node_id.into(),
            session_id: session_id.clone(),
            sent: None,
            is_touched: false,
        };
        self.sessions.insert(conn, session);
        let is_return = store.view().get::<Node>(node_id).is_some_and(|node| node.is_down());
        self.waiters.push(Waiter { conn, answer: Answer::Session { session_id }, is_return });
        None
    }

    fn report(
        &mut self,
        env: &mut Env,
        store: &Store,
        conn: ConnId,
        node_id: &str,
        updates: Vec<TaskStatusUpdate>,
    ) -> Option<Answer> {
        let tables = store.view();
        for update in updates {
            let is_own = |task: &&std::sync::Arc<Task>| task.node_id == node_id;
            let known = tables.get::<Task>(&update.task_id).filter(is_own);
            let (Some(_), Some(status)) = (known, update.status.clone()) else { continue };
            let bug = env.options.bug;
            if bug == Some(Bug::DropStatus) && env.random.chance(20) {
                env.note(format_args!("a status of {} is dropped", update.task_id));
                continue;
            }
            if bug == Some(Bug::StatusGoesBack) {
                self.raw.push(update);
                continue;
            }
            self.batch.report_task(update.task_id.into(), status);
        }
        self.waiters.push(Waiter { conn, answer: Answer::StatusesTaken, is_return: false });
        None
    }

    pub(crate) fn conn_lost(&mut self, env: &mut Env, conn: ConnId) {
        self.publishing.close(conn);
        if let Some(session) = self.sessions.remove(&conn) {
            self.step(env, Event::StreamEnded { node_id: session.node_id, stream: conn });
        }
    }

    /// Advances the time, writes batches and serves streams. Returns whether something was proposed.
    pub(crate) fn work(&mut self, env: &mut Env, store: &Store) -> bool {
        if self.core.wakeup().is_some_and(|at| at <= env.instant()) {
            self.step(env, Event::Tick);
        }
        let proposed = self.write(env, store);
        let is_due = |it: &mut Return| {
            it.deadline <= env.now || store.settled(it.version).now_or_never().is_some()
        };
        env.effects.extend(self.returns.extract_if(.., is_due).map(|it| it.answer));
        self.serve(env, store);
        proposed
    }

    /// Writes one transaction at a time. Everything that arrives meanwhile goes into the next one.
    fn write(&mut self, env: &mut Env, store: &Store) -> bool {
        if let Some(writing) = &mut self.writing {
            match writing.committed.as_mut().map_or(Ok(Ok(())), oneshot::Receiver::try_recv) {
                Err(TryRecvError::Empty) => return false,
                Ok(Ok(())) => {
                    for Waiter { conn, answer, is_return } in std::mem::take(&mut writing.waiters) {
                        let answer = Effect::Answer { conn, answer };
                        if is_return {
                            let version = store.view().version();
                            self.returns.push(Return {
                                answer,
                                version,
                                deadline: env.now + RETURN_MAX,
                            });
                        } else {
                            env.effects.push(answer);
                        }
                    }
                    self.writing = None;
                }
                // Leadership was lost, which ends the term.
                _ => return false,
            }
        }
        if self.batch.is_empty() && self.waiters.is_empty() && self.raw.is_empty() {
            return false;
        }
        let part = self.batch.take(CHANGES_PER_TRANSACTION_MAX);
        let raw = std::mem::take(&mut self.raw);
        let applied_by = &self.applied_by;
        let written = store.propose(|transaction| {
            part.apply(transaction, applied_by)?;
            raw.into_iter().try_for_each(|update| {
                let Some(task) = transaction.get::<Task>(&update.task_id) else { return Ok(()) };
                let task = Task { status: update.status, ..Task::clone(task) };
                transaction.update(task)
            })
        });
        match written {
            Ok(((), committed)) => {
                let waiters = std::mem::take(&mut self.waiters);
                self.writing = Some(Writing { committed, waiters });
                true
            }
            Err(error) => {
                env.note(format_args!("cannot write statuses: {error}"));
                false
            }
        }
    }

    /// Brings every stream up to date that a commit affected.
    fn serve(&mut self, env: &mut Env, store: &Store) {
        let released = self.publishing.work(env, store);
        for session in self.sessions.values_mut() {
            session.is_touched |= released.contains(&session.node_id);
        }
        let tables = store.view();
        for (conn, session) in self.sessions.iter_mut().filter(|(_, session)| session.is_touched) {
            let Some((set, sequence)) = &mut session.sent else { continue };
            session.is_touched = false;
            let held = self.publishing.held_tasks(env, &session.node_id, &tables);
            for message in sequence.split(set.reconcile_holding(&tables, &held)) {
                let answer = Answer::Assignments(Box::new(message));
                env.effects.push(Effect::Answer { conn: *conn, answer });
            }
        }
    }

    /// Determines which streams a commit may affect, and which nodes were removed.
    pub(crate) fn observe(&mut self, env: &mut Env, commit: &Commit) {
        self.publishing.observe(commit);
        let affected = AffectedNodes::of(commit);
        for node_id in affected.removed {
            self.step(env, Event::NodeRemoved(node_id.into()));
        }
        for session in self.sessions.values_mut() {
            let is_affected = affected.is_for_all || affected.touched.contains(&*session.node_id);
            session.is_touched |= is_affected;
        }
    }
}

/// A worker that can use overlay networks.
fn describe(env: &Env, node_id: &str) -> NodeDescription {
    let data_path = DataPath {
        address: address_of(node_id),
        wireguard_key: vec![machine_of_node(node_id); 32],
        checks_recipients: env.options.bug != Some(Bug::IgnoreRecipients),
        ..DataPath::default()
    };
    let plugins = vec![PluginDescription { r#type: "Network".into(), name: OVERLAY.into() }];
    let mut description = NodeDescription {
        hostname: node_id.to_owned(),
        engine: Some(EngineDescription { plugins, ..EngineDescription::default() }),
        data_path: Some(data_path.into()),
        ..NodeDescription::default()
    };
    // The second worker has the level of Docker Engine, so it can't fetch images ahead.
    if machine_of_node(node_id) != 2 {
        description.state_level();
    }
    description
}

fn refusal(result: Result<(), SessionError>) -> Option<Answer> {
    result.err().map(|error| Answer::Refused(error.to_string()))
}

fn refused(command: Option<Command>) -> Answer {
    match command {
        Some(Command::Refuse(error)) => Answer::Refused(error.to_string()),
        _ => Answer::Refused("dispatcher is stopped".to_owned()),
    }
}
