//! One term as leader: runs the core with a clock, follows the store's changes and wakes the affected streams.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use swarm_proto::id::{NodeId, SessionId};
use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::{Cluster, Node, WeightedPeer, node_status};
use swarm_store::{Commit, Store, Tables, Watch};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::SessionError;
use crate::affected_nodes::AffectedNodes;
use crate::batch::NodeUpdate;
use crate::check::Questions;
use crate::config::Config;
use crate::core::{Command, Core, Event, KnownNode, NodeDistance};
use crate::heartbeats::Heartbeats;
use crate::hub::Hub;
use crate::node_reports::{NodeReports, Rounds};
use crate::publishing::Publishing;
use crate::writer::Writer;

/// The managers that agents may connect to; [`watch`] notifies of changes.
pub type Peers = watch::Receiver<Vec<WeightedPeer>>;

/// The dispatcher's state while this manager leads.
pub(crate) struct Leadership {
    pub(crate) store: Store,
    pub(crate) peers: Peers,
    pub(crate) hub: Hub,
    pub(crate) writer: Writer,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) publishing: Publishing,
    pub(crate) questions: Questions,
    pub(crate) reports: Mutex<NodeReports>,
    pub(crate) rounds: Rounds,
    applied_by: String,
    core: Mutex<Core>,
    deadline_moved: Notify,
}

impl Leadership {
    /// Starts a term: every node gets time to register.
    pub(crate) fn begin(
        store: Store,
        config: &Config,
        peers: Peers,
        heartbeats: Heartbeats,
        tables: &Tables,
        publishing: Publishing,
        seed: u64,
    ) -> Arc<Self> {
        let leadership = Arc::new(Self {
            store,
            peers,
            hub: Hub::default(),
            writer: Writer::new(),
            heartbeats,
            publishing,
            questions: Questions::default(),
            reports: Mutex::default(),
            rounds: Rounds::default(),
            applied_by: config.node_id.clone().into(),
            core: Mutex::new(Core::new(config.timing.clone(), &config.node_id, seed)),
            deadline_moved: Notify::new(),
        });
        leadership.configure(tables);
        let known = |node: &Arc<Node>| KnownNode {
            node_id: node.id.as_str().into(),
            is_down: node.is_down(),
            is_swift: node.status.as_ref().is_some_and(|status| status.swift),
            is_restarting: node.absence() == node_status::Absence::Restarting,
            addr: node.address().to_owned(),
            round_trip: node.round_trip(),
        };
        leadership.step(Event::Lead(tables.iter::<Node>().map(known).collect()));
        leadership
    }

    /// Serves the term until the future is dropped.
    pub(crate) async fn run(&self, watch: Watch, endpoints_watch: Watch) {
        tokio::join!(
            self.writer.run(&self.store, &self.applied_by),
            self.follow_store(watch),
            self.publishing.run(&self.hub, endpoints_watch),
            self.follow_peers(),
            self.keep_time(),
        );
    }

    /// Ends the term and all pending calls.
    pub(crate) fn end(&self) {
        self.writer.stop();
        self.hub.end_all(&SessionError::Stopped);
        self.heartbeats.clear();
        self.questions.end();
    }

    /// Passes an event to the core and executes its commands. Returns the command that answers the event, if any.
    pub(crate) fn step(&self, event: Event) -> Option<Command> {
        let mut core = self.core();
        let wakeup = core.wakeup();
        let mut answer = None;
        for command in core.step(Instant::now().into_std(), event) {
            match command {
                Command::Accept { ref node_id, ref session_id } => {
                    self.hub.open(node_id.clone(), session_id.clone());
                    answer = Some(command);
                }
                Command::NextHeartbeat(_) | Command::Refuse(_) => answer = Some(command),
                Command::ReportClone { node_id, addr, clone_addr } => tracing::warn!(
                    node.id = &*node_id,
                    node.addr = addr,
                    copy.addr = clone_addr,
                    "two machines have the certificate of one node, and the second is refused: run \"docker swarm leave\" \
                     on one of them, and join again"
                ),
                Command::CloseSession { node_id, session_id, reason } => {
                    self.heartbeats.dismiss(&node_id, &session_id);
                    self.hub.end(&node_id, &session_id, reason);
                }
                Command::SetState { node_id, state, message } => {
                    let update = NodeUpdate {
                        state,
                        message: message.to_owned(),
                        addr: None,
                        description: None,
                        is_swift: None,
                        round_trip: None,
                    };
                    self.writer.queue(|batch| batch.set_node(node_id, update));
                }
                Command::OrphanTasks { node_id } => {
                    self.writer.queue(|batch| batch.orphan_tasks(node_id))
                }
            }
        }
        let has_moved = core.wakeup() != wakeup;
        drop(core);
        if has_moved {
            self.deadline_moved.notify_one();
        }
        answer
    }

    /// Checks that this is the node's session.
    pub(crate) fn check(
        &self,
        node_id: &NodeId,
        session_id: &SessionId,
    ) -> Result<(), SessionError> {
        self.core().check(node_id, session_id)
    }

    pub(crate) fn distances(&self) -> Vec<NodeDistance> {
        self.core().distances()
    }

    async fn keep_time(&self) {
        loop {
            let wakeup = self.core().wakeup();
            let due = async {
                match wakeup {
                    Some(at) => tokio::time::sleep_until(at.into()).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = due => {
                    self.step(Event::Tick);
                }
                () = self.deadline_moved.notified() => {}
            }
        }
    }

    async fn follow_peers(&self) {
        let mut peers = self.peers.clone();
        while peers.changed().await.is_ok() {
            self.hub.wake_all();
        }
    }

    async fn follow_store(&self, mut watch: Watch) {
        loop {
            let commit = watch.next().await;
            self.observe(&commit);
        }
    }

    fn observe(&self, commit: &Commit) {
        let affected = AffectedNodes::of(commit);
        if affected.is_for_all {
            self.configure(&commit.tables);
            self.hub.wake_all();
        }
        for node_id in affected.removed {
            self.reports.lock().remove(node_id);
            self.step(Event::NodeRemoved(node_id.into()));
        }
        for node_id in affected.touched {
            self.hub.wake(node_id);
        }
    }

    fn configure(&self, tables: &Tables) {
        if let Some(period) = tables.cluster().and_then(|cluster| heartbeat_period(cluster)) {
            self.step(Event::Configure(period));
        }
    }

    // The core's maps are consistent between any two statements that could panic.
    fn core(&self) -> MutexGuard<'_, Core> {
        self.core.lock()
    }
}

/// The heartbeat period set in the cluster; `None` if it is missing or zero, as in SwarmKit.
fn heartbeat_period(cluster: &Cluster) -> Option<Duration> {
    let period = cluster.spec.as_ref()?.dispatcher.as_ref()?.heartbeat_period.as_ref()?;
    Some(to_duration(period)).filter(|period| !period.is_zero())
}
