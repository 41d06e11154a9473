//! The gRPC service: authorizes callers, passes events to the core, and starts streams.

use std::future::Future;
use std::io;
use std::net::UdpSocket;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rand::RngExt as _;
use swarm_ca::Role;
use swarm_heartbeat::{Listener, SECRET_BYTES};
use swarm_proto::NodeLevel;
use swarm_proto::id::{NodeId, SessionId, new_id};
use swarm_proto::network::OVERLAY;
use swarm_proto::timestamp::from_duration;
use swarm_proto::v1::dispatcher_server;
use swarm_proto::v1::node_status::State;
use swarm_proto::v1::{
    AssignmentsMessage, AssignmentsRequest, Cluster, HeartbeatRequest, HeartbeatResponse, Node,
    NodeDescription, PluginDescription, SessionMessage, SessionRequest, Task, TasksMessage,
    TasksRequest, UpdateTaskStatusRequest, UpdateTaskStatusResponse, UpdateVolumeStatusRequest,
    UpdateVolumeStatusResponse,
};
use swarm_store::{Error, Store, Tables};
use swarm_task_rules::level::RETIRED;
use tonic::{Request, Response, Status};

use crate::SessionError;
use crate::affected_nodes::AffectedNodes;
use crate::assignments::AssignmentSet;
use crate::batch::{Batch, NodeUpdate};
use crate::caller::{Caller, authorizer};
use crate::config::Config;
use crate::core::{Command, Event, NodeDistance, Registration, StreamId};
use crate::current_term::CurrentTerm;
use crate::endpoints::Publisher;
use crate::heartbeats::Heartbeats;
use crate::leadership::{Leadership, Peers};
use crate::messages::Sequence;
use crate::publishing::Publishing;
use crate::stream::{
    AssignmentSource, Messages, SessionSource, Source, TaskSource, channel, serve,
};

/// How long a returning node waits for the control loops to react to its return.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// How often the timeout of a node starts again while its registration is not answered yet.
const WAIT_INTERVAL: Duration = Duration::from_millis(250);

/// The Dispatcher service. Clones share its state. Calls are refused unless [`Dispatcher::run`] is running.
#[derive(Clone)]
pub struct Dispatcher {
    shared: Arc<Shared>,
}

struct Shared {
    store: Store,
    config: Config,
    peers: Peers,
    leadership: CurrentTerm<Leadership>,
    heartbeats: Heartbeats,
    stream_last: AtomicU64,
}

/// Notifies the core when a session stream ends, for whatever reason.
struct StreamGuard {
    leadership: Arc<Leadership>,
    node_id: NodeId,
    stream: StreamId,
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let node_id = std::mem::take(&mut self.node_id);
        self.leadership.heartbeats.suspect(&node_id);
        self.leadership.step(Event::StreamEnded { node_id, stream: self.stream });
    }
}

impl StreamGuard {
    /// Does the work that precedes the answer to a registration, and keeps the node alive meanwhile.
    async fn keep_waiting<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            let outcome = tokio::time::timeout(WAIT_INTERVAL, &mut work).await;
            let node_id = self.node_id.clone();
            self.leadership.step(Event::KeptWaiting { node_id, stream: self.stream });
            if let Ok(outcome) = outcome {
                return outcome;
            }
        }
    }
}

/// Ends a term when [`Dispatcher::run`] ends or is dropped.
struct TermGuard<'a>(&'a Dispatcher, Arc<Leadership>);

impl Drop for TermGuard<'_> {
    fn drop(&mut self) {
        self.0.shared.leadership.end();
        self.1.end();
    }
}

impl Dispatcher {
    /// Creates a dispatcher for this store. `peers` are the managers that agents are told about.
    pub fn new(store: Store, config: Config, peers: Peers) -> Self {
        let shared = Shared {
            store,
            config,
            peers,
            leadership: CurrentTerm::default(),
            heartbeats: Heartbeats::default(),
            stream_last: AtomicU64::new(0),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Starts accepting UDP heartbeats. Our own agents are told to send them to `addr` (`ip:port`).
    ///
    /// # Errors
    /// The I/O error if no thread can be started.
    pub fn listen(&self, socket: UdpSocket, addr: String) -> io::Result<Listener> {
        self.shared.heartbeats.listen(socket, addr, self.clone())
    }

    /// The round trip and the present timeout of every node that has a session. Empty unless this manager leads.
    pub fn distances(&self) -> Vec<NodeDistance> {
        self.leadership().map_or_default(|leadership| leadership.distances())
    }

    /// What a node last said of itself. `None` unless this manager leads.
    pub fn report_of(&self, node_id: &str) -> Option<swarm_proto::reports::NodeReport> {
        self.leadership().ok()?.reports.lock().get(node_id).cloned()
    }

    /// A list from the last report of each node, by the nodes' IDs. Empty lists are left out.
    pub fn reported<T: Clone>(
        &self,
        list: fn(&swarm_proto::reports::NodeReport) -> &[T],
    ) -> std::collections::BTreeMap<String, Vec<T>> {
        let reports = self.leadership().map_or_default(|it| it.reports.lock().clone());
        let lists = reports.iter().map(|(id, report)| (id.to_string(), list(report).to_vec()));
        lists.filter(|(_, list)| !list.is_empty()).collect()
    }

    /// Records a node's heartbeat. Returns the time until the next one.
    pub(crate) fn heard(&self, heartbeat: Event) -> Result<Duration, SessionError> {
        match self.leadership()?.step(heartbeat) {
            Some(Command::NextHeartbeat(period)) => Ok(period),
            Some(Command::Refuse(error)) => Err(error),
            _ => Err(SessionError::Stopped),
        }
    }

    /// Records the round trip that a node has measured with its datagrams.
    pub(crate) fn record_round_trip(
        &self,
        node_id: NodeId,
        session_id: SessionId,
        round_trip: Duration,
    ) {
        if let Ok(leadership) = self.leadership() {
            leadership.step(Event::Measured { node_id, session_id, round_trip });
        }
    }

    /// Records that a node is alive, although it has no session or has not learned of it yet.
    pub(crate) fn record_sign_of_life(&self, node_id: NodeId) {
        if let Ok(leadership) = self.leadership() {
            leadership.step(Event::SignOfLife(node_id));
        }
    }

    /// The secret from which the nodes' heartbeat keys are derived. Creates it if there is none yet.
    async fn heartbeat_secret(&self) -> Vec<u8> {
        let store = &self.shared.store;
        let is_set = |cluster: &Arc<Cluster>| !cluster.pulse_secret.is_empty();
        if !store.view().cluster().is_some_and(is_set) {
            let made = store.update::<_, Error>(|transaction| {
                let Some(cluster) = transaction.tables().cluster().cloned() else { return Ok(()) };
                let pulse_secret = rand::random::<[u8; SECRET_BYTES]>().to_vec();
                transaction.update(Cluster { pulse_secret, ..Arc::unwrap_or_clone(cluster) })
            });
            if let Err(error) = made.await {
                tracing::warn!(%error, "cannot set up UDP heartbeats, using gRPC only");
            }
        }
        let tables = store.view();
        tables.cluster().map_or_default(|cluster| cluster.pulse_secret.clone())
    }

    /// Serves while this manager leads: until `shutdown` resolves or the future is dropped. At the start, every node
    /// gets time to register. At the end, all streams are closed.
    pub async fn run(&self, shutdown: impl Future<Output = ()>) {
        let Shared { store, config, peers, .. } = &*self.shared;
        let secret = self.heartbeat_secret().await;
        let (tables, watch) = store.view_and_watch(AffectedNodes::TABLES);
        let (published, endpoints_watch) = store.view_and_watch(Publisher::TABLES);
        let publishing = Publishing::begin(store.clone(), &published);
        let seed = rand::rng().random();
        let heartbeats = self.shared.heartbeats.clone();
        if !secret.is_empty() {
            heartbeats.begin(secret);
        }
        let leadership = Leadership::begin(
            store.clone(),
            config,
            peers.clone(),
            heartbeats,
            &tables,
            publishing,
            seed,
        );
        drop((tables, published));
        self.shared.leadership.begin(leadership.clone());
        let _term = TermGuard(self, leadership.clone());
        tracing::info!("dispatcher starting");
        tokio::select! {
            () = leadership.run(watch, endpoints_watch) => {}
            () = shutdown => tracing::info!("dispatcher stopping"),
        }
    }

    pub(crate) fn leadership(&self) -> Result<Arc<Leadership>, SessionError> {
        self.shared.leadership.get().ok_or(SessionError::Stopped)
    }

    /// The caller and the current term, for a call within a session.
    pub(crate) fn in_session<T>(
        &self,
        request: &Request<T>,
        session_id: &str,
    ) -> Result<(Caller, Arc<Leadership>), Status> {
        let caller = Caller::of(request, &self.shared.store.view())?;
        let leadership = self.leadership()?;
        leadership.check(&caller.node_id, &session_id.into())?;
        Ok((caller, leadership))
    }

    /// The node that makes a call within its session.
    ///
    /// # Errors
    /// If the caller is no member of the cluster, or the session is not its current one.
    pub fn node_in_session<T>(
        &self,
        request: &Request<T>,
        session_id: &str,
    ) -> Result<NodeId, Status> {
        Ok(self.in_session(request, session_id)?.0.node_id)
    }

    /// The current term, or one that is about to begin, for a call that only managers may make.
    pub(crate) async fn for_manager<T>(
        &self,
        request: &Request<T>,
    ) -> Result<Arc<Leadership>, Status> {
        authorizer(&self.shared.store.view())?.require_caller(request, &[Role::Manager])?;
        Ok(self.shared.leadership.wait().await.ok_or(SessionError::Stopped)?)
    }

    fn start_stream<S: Source>(
        &self,
        leadership: &Leadership,
        node_id: &NodeId,
        session_id: &SessionId,
        source: S,
        guard: Option<StreamGuard>,
    ) -> Result<Response<Messages<S::Message>>, Status> {
        let signal = leadership.hub.listen(node_id, session_id)?;
        let (sender, messages) = channel();
        let store = self.shared.store.clone();
        let sessions = leadership.hub.count();
        tokio::spawn(async move {
            serve(source, store, signal, sessions, sender).await;
            drop(guard);
        });
        Ok(Response::new(messages))
    }
}

/// A node without overlay networks does not announce the driver, so that a stock leader skips it. Our scheduler needs the
/// driver to reach the check that names the cause.
fn with_overlay_plugin(mut description: NodeDescription) -> NodeDescription {
    let plugin = PluginDescription { r#type: "Network".to_owned(), name: OVERLAY.to_owned() };
    if let (Some(_), Some(engine)) = (&description.data_path, &mut description.engine)
        && !engine.plugins.contains(&plugin)
    {
        engine.plugins.push(plugin);
    }
    description
}

/// Refuses a node of a retired version. Its record tells users what it runs, and why it is not ready.
fn turn_away(
    leadership: &Leadership,
    node_id: NodeId,
    addr: Option<String>,
    description: Option<NodeDescription>,
) -> SessionError {
    if leadership.step(Event::TurnedAway(node_id.clone())).is_some() {
        let update = NodeUpdate {
            state: State::Unknown,
            message: format!("the node {RETIRED}"),
            addr,
            description,
            is_swift: Some(true),
            round_trip: None,
        };
        leadership.writer.queue(|batch| batch.set_node(node_id, update));
    }
    SessionError::Retired
}

fn is_down(tables: &Tables, node_id: &str) -> bool {
    let status = tables.get::<Node>(node_id).and_then(|node| node.status.as_ref());
    status.is_some_and(|status| status.state() == State::Down)
}

#[swarm_base::boxed]
impl dispatcher_server::Dispatcher for Dispatcher {
    type SessionStream = Messages<SessionMessage>;
    type AssignmentsStream = Messages<AssignmentsMessage>;
    type TasksStream = Messages<TasksMessage>;

    async fn session(
        &self,
        request: Request<SessionRequest>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let Caller { node_id, addr, round_trip, longer_hop } =
            Caller::of(&request, &self.shared.store.view())?;
        let leadership = self.leadership()?;
        if self.shared.store.view().get::<Node>(&node_id).is_none() {
            return Err(SessionError::NodeNotFound.into());
        }
        let is_swift = request.metadata().contains_key(swarm_base::header::AGENT);
        let SessionRequest { description, session_id } = request.into_inner();
        let description = description.map(with_overlay_plugin);
        // A stock manager that forwards a session drops both the header and the level.
        if is_swift
            && description.as_ref().is_some_and(|it| it.node_level() < NodeLevel::OLDEST_PEER)
        {
            return Err(turn_away(&leadership, node_id, addr, description).into());
        }
        let stream = self.shared.stream_last.fetch_add(1, Ordering::Relaxed);
        let registration = Registration {
            node_id: node_id.clone(),
            session_id: session_id.into(),
            fresh_session_id: new_id().into(),
            stream,
            is_swift,
            addr: addr.clone().unwrap_or_default(),
            round_trip,
        };
        let session_id = match leadership.step(Event::Register(registration)) {
            Some(Command::Accept { session_id, .. }) => session_id,
            Some(Command::Refuse(error)) => return Err(error.into()),
            _ => return Err(SessionError::Stopped.into()),
        };
        if let Some(longer_hop) = longer_hop {
            let (node_id, session_id) = (node_id.clone(), session_id.clone());
            leadership.step(Event::Forwarded { node_id, session_id, longer_hop });
        }
        let guard =
            StreamGuard { leadership: leadership.clone(), node_id: node_id.clone(), stream };
        tracing::info!(
            node.id = &*node_id,
            session.id = &*session_id,
            swift = is_swift,
            ?round_trip,
            "node registered"
        );
        let ready = NodeUpdate {
            state: State::Ready,
            message: String::new(),
            addr,
            description,
            is_swift: Some(is_swift),
            round_trip: Some(round_trip),
        };
        let was_down = is_down(&self.shared.store.view(), &node_id);
        let committed = leadership.writer.commit(|batch| batch.set_node(node_id.clone(), ready));
        guard.keep_waiting(committed).await?;
        if was_down {
            // Its tasks may still be running and may be kept. The node must not be told to stop them before that is
            // decided.
            let answered = self.shared.store.settled(self.shared.store.view().version());
            if guard.keep_waiting(tokio::time::timeout(ANSWER_MAX, answered)).await.is_err() {
                tracing::warn!(
                    node.id = &*node_id,
                    "the control loops are slow: the node's tasks may be replaced"
                );
            }
        }
        let peers = leadership.peers.clone();
        let source = SessionSource {
            node_id: node_id.clone(),
            session_id: session_id.clone(),
            peers,
            sent: None,
        };
        let mut answer =
            self.start_stream(&leadership, &node_id, &session_id, source, Some(guard))?;
        if is_swift {
            leadership.heartbeats.invite(&node_id, &session_id, answer.metadata_mut());
        }
        Ok(answer)
    }

    async fn heartbeat(
        &self,
        request: Request<HeartbeatRequest>,
    ) -> Result<Response<HeartbeatResponse>, Status> {
        let node_id = Caller::of(&request, &self.shared.store.view())?.node_id;
        let session_id = request.into_inner().session_id.into();
        let period = self.heard(Event::Heartbeat { node_id, session_id })?;
        Ok(Response::new(HeartbeatResponse { period: Some(from_duration(period)) }))
    }

    async fn update_task_status(
        &self,
        request: Request<UpdateTaskStatusRequest>,
    ) -> Result<Response<UpdateTaskStatusResponse>, Status> {
        let (caller, leadership) = self.in_session(&request, &request.get_ref().session_id)?;
        let tables = self.shared.store.view();
        let mut reports = Vec::new();
        for report in request.into_inner().updates {
            // A report for a task that no longer exists, or without a status, is accepted and ignored, as in SwarmKit.
            let (Some(task), Some(status)) = (tables.get::<Task>(&report.task_id), report.status)
            else {
                continue;
            };
            if task.node_id != *caller.node_id {
                return Err(Status::permission_denied(
                    "cannot update a task not assigned this node",
                ));
            }
            reports.push((report.task_id.into(), status));
        }
        if !reports.is_empty() {
            let add = |batch: &mut Batch| {
                reports
                    .into_iter()
                    .for_each(|(task_id, status)| batch.report_task(task_id, status));
            };
            leadership.writer.commit(add).await?;
        }
        Ok(Response::new(UpdateTaskStatusResponse {}))
    }

    async fn update_volume_status(
        &self,
        request: Request<UpdateVolumeStatusRequest>,
    ) -> Result<Response<UpdateVolumeStatusResponse>, Status> {
        let (caller, leadership) = self.in_session(&request, &request.get_ref().session_id)?;
        let updates = request.into_inner().updates;
        leadership
            .writer
            .commit(|batch| {
                for update in updates {
                    batch.report_volume(caller.node_id.clone(), update);
                }
            })
            .await?;
        Ok(Response::new(UpdateVolumeStatusResponse {}))
    }

    async fn tasks(
        &self,
        request: Request<TasksRequest>,
    ) -> Result<Response<Self::TasksStream>, Status> {
        let session_id = SessionId::from(request.get_ref().session_id.as_str());
        let (caller, leadership) = self.in_session(&request, &session_id)?;
        let source = TaskSource { node_id: caller.node_id.clone(), sent: None };
        self.start_stream(&leadership, &caller.node_id, &session_id, source, None)
    }

    async fn assignments(
        &self,
        request: Request<AssignmentsRequest>,
    ) -> Result<Response<Self::AssignmentsStream>, Status> {
        let session_id = SessionId::from(request.get_ref().session_id.as_str());
        let (caller, leadership) = self.in_session(&request, &session_id)?;
        let source = AssignmentSource {
            set: AssignmentSet::new(&caller.node_id),
            sequence: Sequence::default(),
            node_id: caller.node_id.clone(),
            leadership: leadership.clone(),
        };
        self.start_stream(&leadership, &caller.node_id, &session_id, source, None)
    }
}
