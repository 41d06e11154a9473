//! Server streams: each checks the tables when its session is woken, and sends what changed.
//!
//! A node has several streams, and most of them are idle, so an idle stream must use little memory. It remembers what
//! it sent by references to the store's objects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::Map;
use swarm_proto::id::{NodeId, SessionId, TaskId};
use swarm_proto::v1::{
    AssignmentsMessage, Cluster, Node, SessionMessage, Task, TaskState, TasksMessage, WeightedPeer,
};
use swarm_store::Store;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::assignments::{AssignmentSet, matters_to_agent};
use crate::config::{ASSIGNMENT_WINDOW, STREAM_MESSAGES_WAITING_MAX, window};
use crate::hub::{Count, Signal};
use crate::leadership::{Leadership, Peers};
use crate::messages::Sequence;

/// How long a slow peer has to read why its stream ends.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A message that waits to be sent. Boxed, see [`channel`].
pub type Waiting<T> = Result<Box<T>, Status>;

/// A server stream's messages.
pub type Messages<T> = Map<ReceiverStream<Waiting<T>>, fn(Waiting<T>) -> Result<T, Status>>;

/// The two ends of a server stream that uses little memory while idle. Messages are boxed, because a channel allocates
/// space for 32 messages whatever its capacity.
pub fn channel<T>() -> (mpsc::Sender<Waiting<T>>, Messages<T>) {
    let (sender, receiver) = mpsc::channel(STREAM_MESSAGES_WAITING_MAX);
    let unpacked: fn(Waiting<T>) -> Result<T, Status> = |waiting| waiting.map(|message| *message);
    (sender, ReceiverStream::new(receiver).map(unpacked))
}

/// Produces a stream's messages from the state of the tables.
pub(crate) trait Source: Send + 'static {
    /// The stream's message type.
    type Message: Send;

    /// The minimum time for collecting changes after a message.
    const WINDOW: Duration;

    /// The messages that bring the peer up to date; empty if it already is.
    fn advance(&mut self, store: &Store) -> Vec<Self::Message>;
}

/// Sends messages until the peer disconnects or the session ends, and then sends the reason.
pub(crate) async fn serve<S: Source>(
    mut source: S,
    store: Store,
    mut signal: watch::Receiver<Signal>,
    sessions: Count,
    messages: mpsc::Sender<Waiting<S::Message>>,
) {
    loop {
        let ended = signal.borrow_and_update().ended.clone();
        if let Some(reason) = ended {
            // A peer that does not read has disconnected as well.
            let _ = messages.send_timeout(Err(reason.into()), CLOSE_TIMEOUT).await;
            return;
        }
        let updates = pack(source.advance(&store));
        let sent_at = (!updates.is_empty()).then(Instant::now);
        for message in updates {
            tokio::select! {
                sent = messages.send(Ok(message)) => if sent.is_err() { return },
                () = session_ended(signal.clone()) => break,
            }
        }
        tokio::select! {
            () = messages.closed() => return,
            changed = signal.changed() => if changed.is_err() { return },
        }
        if let Some(sent_at) = sent_at {
            tokio::time::sleep_until(sent_at + window(S::WINDOW, sessions.get())).await;
        }
    }
}

fn pack<T>(messages: Vec<T>) -> Vec<Box<T>> {
    messages.into_iter().map(Box::new).collect()
}

/// Waits for the session's end.
async fn session_ended(mut signal: watch::Receiver<Signal>) {
    // An error means that the sender was dropped, which also ends the session.
    let _ = signal.wait_for(|signal| signal.ended.is_some()).await;
}

/// The session's own stream.
pub(crate) struct SessionSource {
    pub(crate) node_id: NodeId,
    pub(crate) session_id: SessionId,
    pub(crate) peers: Peers,
    pub(crate) sent: Option<SentSession>,
}

/// What the last session message was made from. Compared by pointer first, since most wake-ups concern tasks.
pub(crate) struct SentSession {
    node: Option<Arc<Node>>,
    cluster: Option<Arc<Cluster>>,
    peers: Vec<WeightedPeer>,
}

impl SentSession {
    /// Whether a message made from the other would have different content.
    fn differs(&self, other: &Self) -> bool {
        let shown = |sent: &Self| {
            let cluster = sent.cluster.as_deref();
            cluster.map(|cluster| (cluster.network_bootstrap_keys.clone(), ca_cert(cluster)))
        };
        self.node != other.node || self.peers != other.peers || shown(self) != shown(other)
    }
}

fn ca_cert(cluster: &Cluster) -> Vec<u8> {
    cluster.root_ca.as_ref().map_or_default(|ca| ca.ca_cert.clone())
}

impl Source for SessionSource {
    type Message = SessionMessage;

    const WINDOW: Duration = Duration::ZERO;

    fn advance(&mut self, store: &Store) -> Vec<SessionMessage> {
        let tables = store.view();
        let node = tables.get::<Node>(&self.node_id).cloned();
        let cluster = tables.cluster().cloned();
        let peers = self.peers.borrow_and_update().clone();
        let is_same = |a: &SentSession| {
            is_same_object(&a.node, &node)
                && is_same_object(&a.cluster, &cluster)
                && a.peers == peers
        };
        if self.sent.as_ref().is_some_and(is_same) {
            return Vec::new();
        }
        let now = SentSession { node, cluster, peers };
        let is_changed = self.sent.as_ref().is_none_or(|sent| sent.differs(&now));
        let SentSession { node, cluster, peers } = self.sent.insert(now);
        if !is_changed {
            return Vec::new();
        }
        vec![SessionMessage {
            session_id: self.session_id.to_string(),
            node: node.as_deref().cloned(),
            managers: peers.clone(),
            network_bootstrap_keys: cluster
                .as_ref()
                .map_or_default(|c| c.network_bootstrap_keys.clone()),
            root_ca: cluster.as_deref().map_or_default(ca_cert),
        }]
    }
}

fn is_same_object<T>(a: &Option<Arc<T>>, b: &Option<Arc<T>>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => Arc::ptr_eq(a, b),
        (None, None) => true,
        _ => false,
    }
}

/// Sends all assignments first, and then the changes.
pub(crate) struct AssignmentSource {
    pub(crate) set: AssignmentSet,
    pub(crate) sequence: Sequence,
    pub(crate) node_id: NodeId,
    pub(crate) leadership: Arc<Leadership>,
}

impl Source for AssignmentSource {
    type Message = AssignmentsMessage;

    const WINDOW: Duration = ASSIGNMENT_WINDOW;

    fn advance(&mut self, store: &Store) -> Vec<AssignmentsMessage> {
        let (tables, held) = self.leadership.publishing.view(store, &self.node_id);
        let changes = self.set.reconcile_holding(&tables, &held);
        self.sequence.split(changes)
    }
}

/// The legacy stream: sends all tasks of the node every time.
pub(crate) struct TaskSource {
    pub(crate) node_id: NodeId,
    pub(crate) sent: Option<BTreeMap<TaskId, Arc<Task>>>,
}

impl Source for TaskSource {
    type Message = TasksMessage;

    const WINDOW: Duration = ASSIGNMENT_WINDOW;

    fn advance(&mut self, store: &Store) -> Vec<TasksMessage> {
        let tables = store.view();
        let tasks: BTreeMap<TaskId, Arc<Task>> = tables
            .tasks_by_node(&self.node_id)
            .filter(|task| task.state() >= TaskState::Assigned)
            .map(|task| (task.task_id(), task.clone()))
            .collect();
        let is_changed = self.sent.as_ref().is_none_or(|sent| {
            sent.len() != tasks.len()
                || tasks
                    .iter()
                    .any(|(id, task)| sent.get(id).is_none_or(|old| matters_to_agent(old, task)))
        });
        let message =
            TasksMessage { tasks: tasks.values().map(|task| Task::clone(task)).collect() };
        self.sent = Some(tasks);
        if is_changed { vec![message] } else { Vec::new() }
    }
}
