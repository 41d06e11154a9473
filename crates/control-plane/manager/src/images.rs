//! The gRPC service `Images`: the driver of the crate `image-tracker`. It runs on the leader.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use swarm_ca::Role;
use swarm_dispatcher::authorizer;
use swarm_image_tracker::{Refusal, Ticket, Tracker};
use swarm_proto::id::NodeId;
use swarm_proto::images::{
    Build, Duties, FindBuildRequest, Inventory, LocateRequest, Source, images_server,
};
use swarm_proto::v1::{Node, NodeRole};
use swarm_store::{Error, Kind, Store, Tables, Write};
use tokio::sync::{Notify, oneshot, watch};
use tonic::{Request, Response, Status, Streaming};
use tracing::warn;

use crate::group::Group;

/// How often decisions are repeated while time alone may change them.
const RECHECK: Duration = Duration::from_millis(500);
/// Decisions look at all services or all waiting nodes. A pause of this many times their duration follows each, so that
/// they take little of a busy leader's time.
const PAUSE_FACTOR: u32 = 20;
/// The shortest pause between two rounds of duties, which are never urgent.
const DUTIES_PAUSE_MIN: Duration = Duration::from_millis(50);
/// How long a new leader waits for the inventories of the other managers before it names a build, and how often it
/// looks. The caller gives up after 3 seconds.
const MANAGERS_WAIT_MAX: Duration = Duration::from_secs(1);
const MANAGERS_RECHECK: Duration = Duration::from_millis(10);
/// The records of names that one entry of the log may have. A new manager changes all of them.
const RECORDS_PER_ENTRY_MAX: usize = 200;

/// The service. Clones share it.
#[derive(Clone)]
pub(crate) struct Images {
    store: Store,
    group: Group,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    sources_changed: Notify,
    duties_changed: Notify,
    names_changed: Notify,
}

#[derive(Default)]
struct State {
    tracker: Tracker,
    /// The newest stream of duties of each node.
    followers: HashMap<NodeId, Follower>,
    waiting: HashMap<Ticket, oneshot::Sender<Source>>,
    /// How many inventories have come from all nodes.
    inventory_count: u64,
}

/// A manager's last inventory.
#[derive(PartialEq)]
struct Report {
    node_id: NodeId,
    serial: u64,
    revision: u64,
}

impl State {
    /// The reports of the managers that are up.
    fn reports(&self, tables: &Tables) -> Vec<Report> {
        let managers = tables.iter::<Node>().filter(|node| node.role() == NodeRole::Manager);
        let reports = managers.filter(|node| !node.is_down()).filter_map(|node| {
            let (node_id, follower) = self.followers.get_key_value(&node.node_id())?;
            let Follower { serial, revision, .. } = *follower;
            Some(Report { node_id: node_id.clone(), serial, revision })
        });
        reports.collect()
    }
}

/// A node's stream of duties.
struct Follower {
    duties: watch::Sender<Option<Duties>>,
    /// The revision of the node's last inventory.
    revision: u64,
    /// That of the last one whose names are recorded.
    confirmed_revision: u64,
    /// The `inventory_count` at the stream's first inventory, and at its last one.
    first_serial: u64,
    serial: u64,
}

impl Follower {
    fn assign(&self, duties: Duties, is_manager: bool) {
        let duties = Duties {
            confirmed_revision: is_manager.then_some(self.confirmed_revision),
            accepts_deltas: is_manager,
            ..duties
        };
        if self.duties.borrow().as_ref() != Some(&duties) {
            self.duties.send_replace(Some(duties));
        }
    }

    /// Confirms an inventory at once, since a command on the node may be waiting for that.
    fn confirm(&mut self, revision: u64) {
        self.confirmed_revision = revision;
        self.duties.send_if_modified(|duties| {
            let confirmed = duties.as_mut().and_then(|duties| duties.confirmed_revision.as_mut());
            confirmed.is_some_and(|confirmed| std::mem::replace(confirmed, revision) != revision)
        });
    }
}

/// Ends a request for a source together with its call.
struct ClaimGuard {
    shared: Arc<Shared>,
    node_id: NodeId,
    ticket: Ticket,
}

impl Drop for ClaimGuard {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.waiting.remove(&self.ticket);
        state.tracker.end(&self.node_id, self.ticket);
        self.shared.sources_changed.notify_one();
    }
}

impl Images {
    pub(crate) fn new(store: Store, group: Group) -> Self {
        Self { store, group, shared: Arc::default() }
    }

    /// Answers requests, assigns duties and records names, for one term of leadership.
    pub(crate) async fn run(&self) {
        self.shared.state.lock().tracker.lead(Instant::now());
        tokio::join!(self.answer(), self.assign(), self.record());
    }

    /// See [`Tracker::may_read`].
    pub(crate) fn may_read(&self, reader_id: &str, holder_id: &str, image_id: &str) -> bool {
        self.shared.state.lock().tracker.may_read(reader_id, holder_id, image_id)
    }

    /// The managers' newest build of this name, or their image with this ID.
    pub(crate) async fn find(&self, reference: &str) -> Build {
        let awaited = self.awaited_managers();
        let inventories = join_all(awaited.iter().map(|node_id| self.await_inventory(node_id)));
        // The build names the managers that are still silent.
        let _ = tokio::time::timeout(MANAGERS_WAIT_MAX, inventories).await;
        self.shared.state.lock().tracker.find_build(&self.store.view(), reference)
    }

    async fn answer(&self) {
        loop {
            let began = Instant::now();
            let has_waiting = {
                let mut state = self.shared.state.lock();
                for (ticket, source) in state.tracker.answers(&self.store.view(), began) {
                    if let Some(waiting) = state.waiting.remove(&ticket) {
                        // If the call has just ended, its guard frees the source.
                        let _ = waiting.send(source);
                    }
                }
                state.tracker.has_waiting()
            };
            tokio::time::sleep(began.elapsed() * PAUSE_FACTOR).await;
            tokio::select! {
                () = self.shared.sources_changed.notified() => {}
                () = tokio::time::sleep(RECHECK), if has_waiting => {}
            }
        }
    }

    async fn assign(&self) {
        loop {
            // Each round has a watch of its own, so that the commits of the pause don't pile up.
            let mut commits = self.store.watch(&[Kind::Service, Kind::Node, Kind::Resource]);
            let began = Instant::now();
            let has_shortage = {
                let mut state = self.shared.state.lock();
                let tables = self.store.view();
                for (node_id, duties) in state.tracker.duties(&tables, began) {
                    let Some(follower) = state.followers.get(&node_id) else { continue };
                    let role = tables.get::<Node>(&node_id).map(|node| node.role());
                    follower.assign(duties, role == Some(NodeRole::Manager));
                }
                state.tracker.has_shortage()
            };
            // A manager may have come or gone.
            self.shared.names_changed.notify_one();
            let pause = (began.elapsed() * PAUSE_FACTOR).max(DUTIES_PAUSE_MIN);
            tokio::select! {
                _ = commits.next() => {}
                () = self.shared.duties_changed.notified() => {}
                () = tokio::time::sleep(RECHECK), if has_shortage => {}
            }
            drop(commits);
            tokio::time::sleep(pause).await;
        }
    }

    /// Records what the managers have named. A command that names an image waits for the confirmation, so the next
    /// command's naming comes later in the log, on whichever manager it runs.
    async fn record(&self) {
        let mut recorded = Vec::new();
        loop {
            let planned = {
                let state = self.shared.state.lock();
                let tables = self.store.view();
                let reports = state.reports(&tables);
                (reports != recorded).then(|| (reports, state.tracker.plan_recording(&tables)))
            };
            let Some((reports, mut recording)) = planned else {
                self.shared.names_changed.notified().await;
                continue;
            };
            if let Err(error) = self.write(std::mem::take(&mut recording.writes)).await {
                warn!(%error, "failed to record the names of images");
                tokio::time::sleep(RECHECK).await;
                continue;
            }
            let mut state = self.shared.state.lock();
            state.tracker.note_recorded(recording);
            for report in &reports {
                // A daemon that has restarted since counts its revisions anew.
                let follower = state.followers.get_mut(&report.node_id);
                if let Some(follower) = follower.filter(|it| it.first_serial <= report.serial) {
                    follower.confirm(report.revision);
                }
            }
            recorded = reports;
        }
    }

    async fn write(&self, writes: Vec<Write>) -> Result<(), Error> {
        let mut writes = writes.into_iter().peekable();
        while writes.peek().is_some() {
            let mut entry = writes.by_ref().take(RECORDS_PER_ENTRY_MAX);
            self.store.update(|transaction| entry.try_for_each(|it| transaction.write(it))).await?;
        }
        Ok(())
    }

    /// Completes when the manager has sent its inventory, or can't do so.
    async fn await_inventory(&self, node_id: &NodeId) {
        let arrived = async {
            while self.awaited_managers().contains(node_id) {
                tokio::time::sleep(MANAGERS_RECHECK).await;
            }
        };
        let Some(member) = self.group.member_of(node_id) else { return arrived.await };
        tokio::select! {
            () = arrived => {}
            true = self.group.is_cut_off(member.raft_id) => {}
        }
    }

    fn awaited_managers(&self) -> Vec<NodeId> {
        self.shared.state.lock().tracker.awaited_managers(&self.store.view(), Instant::now())
    }

    fn caller<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let authorizer = authorizer(&self.store.view())?;
        Ok(authorizer.require_caller(request, &[Role::Worker, Role::Manager])?.node_id.into())
    }
}

impl Shared {
    fn note_inventory(&self) {
        self.sources_changed.notify_one();
        self.duties_changed.notify_one();
    }

    /// Applies a node's inventories until its call ends, or a newer one replaces it.
    async fn read(
        self: Arc<Self>,
        node_id: NodeId,
        own: watch::Sender<Option<Duties>>,
        mut inventories: Streaming<Inventory>,
    ) {
        loop {
            let inventory = tokio::select! {
                inventory = inventories.message() => inventory.ok().flatten(),
                () = own.closed() => None,
            };
            let mut state = self.state.lock();
            state.inventory_count += 1;
            let serial = state.inventory_count;
            let newest = state.followers.get_mut(&node_id);
            let Some(follower) = newest.filter(|it| it.duties.same_channel(&own)) else { return };
            self.note_inventory();
            // The size of a message is all that bounds the inventory of a worker.
            let accepts_deltas = own.borrow().as_ref().is_some_and(|duties| duties.accepts_deltas);
            let Some(inventory) = inventory.filter(|it| accepts_deltas || !it.is_delta) else {
                state.followers.remove(&node_id);
                return state.tracker.forget(&node_id);
            };
            follower.serial = serial;
            follower.revision = inventory.revision;
            if accepts_deltas {
                self.names_changed.notify_one();
            }
            state.tracker.report(&node_id, inventory);
        }
    }
}

#[swarm_base::boxed]
impl images_server::Images for Images {
    type FollowStream = BoxStream<'static, Result<Duties, Status>>;
    type LocateStream = BoxStream<'static, Result<Source, Status>>;

    async fn follow(
        &self,
        request: Request<Streaming<Inventory>>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let node_id = self.caller(&request)?;
        let mut inventories = request.into_inner();
        let first = inventories.message().await?;
        let first =
            first.ok_or_else(|| Status::invalid_argument("the first message is missing"))?;
        let (sender, duties) = watch::channel(None);
        {
            let mut state = self.shared.state.lock();
            state.inventory_count += 1;
            let follower = Follower {
                duties: sender.clone(),
                revision: first.revision,
                confirmed_revision: 0,
                first_serial: state.inventory_count,
                serial: state.inventory_count,
            };
            state.followers.insert(node_id.clone(), follower);
            state.tracker.forget(&node_id);
            state.tracker.report(&node_id, Inventory { is_delta: false, ..first });
        }
        self.shared.note_inventory();
        tokio::spawn(self.shared.clone().read(node_id, sender, inventories));
        let duties = stream::unfold(duties, |mut duties| async move {
            duties.changed().await.ok()?;
            let next = duties.borrow_and_update().clone()?;
            Some((Ok(next), duties))
        });
        Ok(Response::new(duties.boxed()))
    }

    async fn find_build(
        &self,
        request: Request<FindBuildRequest>,
    ) -> Result<Response<Build>, Status> {
        authorizer(&self.store.view())?.require_caller(&request, &[Role::Manager])?;
        Ok(Response::new(self.find(&request.get_ref().reference).await))
    }

    async fn locate(
        &self,
        request: Request<LocateRequest>,
    ) -> Result<Response<Self::LocateStream>, Status> {
        let node_id = self.caller(&request)?;
        let (sender, source) = oneshot::channel();
        let mut state = self.shared.state.lock();
        let asked =
            state.tracker.ask(&self.store.view(), &node_id, request.into_inner(), Instant::now());
        let ticket = asked.map_err(|refusal| match refusal {
            Refusal::NotAssigned => Status::permission_denied(refusal.to_string()),
            Refusal::InvalidName => Status::invalid_argument(refusal.to_string()),
            Refusal::TooMany => Status::resource_exhausted(refusal.to_string()),
        })?;
        state.waiting.insert(ticket, sender);
        drop(state);
        self.shared.sources_changed.notify_one();
        let guard = ClaimGuard { shared: self.shared.clone(), node_id, ticket };
        let source =
            stream::once(source).map(|it| it.map_err(|_| Status::unavailable("no answer")));
        let rest = stream::once(async move {
            let _guard = guard;
            std::future::pending().await
        });
        Ok(Response::new(source.chain(rest).boxed()))
    }
}
