//! The gRPC service `Tunnels`: connects a manager's stream to one that the node of a task opens, or the streams of two
//! nodes of which one may read from the other. It runs on the leader.
//!
//! ```text
//!   manager ── Open ──> leader ── Offer on Listen ──> node
//!   manager <═ chunks ═> leader <═══════ Accept ═════ node
//! ```
//!
//! The leader only passes chunks on. The ends, in the crate `grpc-stream`, interpret them. `errands` opens the
//! leader's own tunnels.

mod errands;
mod peers;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, future};
use parking_lot::{Mutex, MutexGuard};
use swarm_ca::Role;
use swarm_dispatcher::{Messages, Waiting, authorizer, channel, standing};
use swarm_proto::id::{NodeId, TunnelId, new_id};
use swarm_proto::tunnels::{Chunk, ListenRequest, Offer, PeerRequest, tunnels_server};
use swarm_proto::v1::{Node, Task};
use swarm_store::{Store, Tables};
use swarm_transport::Admission;
use tokio::sync::{Notify, mpsc, oneshot};
use tonic::{Request, Response, Status, Streaming};

use crate::images::Images;

/// How long a node may take to accept a tunnel. It includes the time to find a new leader.
const ACCEPT_MAX: Duration = Duration::from_secs(5);

type Chunks = BoxStream<'static, Result<Chunk, Status>>;

/// The service. Clones share it.
#[derive(Clone)]
pub(crate) struct Tunnels {
    store: Store,
    images: Images,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    new_listener: Notify,
}

#[derive(Default)]
struct State {
    /// The newest stream of offers of each node.
    listeners: HashMap<NodeId, mpsc::Sender<Waiting<Offer>>>,
    /// Tunnels that are offered, by the ID of their node and their own.
    offered: HashMap<(NodeId, TunnelId), Offered>,
}

struct Offered {
    from_opener: Chunks,
    from_node: oneshot::Sender<Chunks>,
}

/// Who has opened a tunnel, by the ID of its node.
#[derive(Clone)]
enum Opener {
    Manager(NodeId),
    Peer(NodeId),
    /// This manager, for an errand.
    Leader,
}

impl Opener {
    fn is_allowed(&self, tables: &Tables) -> bool {
        match self {
            Self::Manager(id) => standing(tables, id) == Admission::AsCertified,
            Self::Peer(id) => standing(tables, id) != Admission::Removed,
            Self::Leader => true,
        }
    }
}

/// Withdraws an offer when its call ends for any reason.
struct OfferGuard<'a>(&'a Tunnels, (NodeId, TunnelId));

impl Drop for OfferGuard<'_> {
    fn drop(&mut self) {
        self.0.state().offered.remove(&self.1);
    }
}

impl Tunnels {
    pub(crate) fn new(store: Store, images: Images) -> Self {
        Self { store, images, shared: Arc::default() }
    }

    // Both maps are consistent even after a panic.
    fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock()
    }

    /// The ID of the calling node, if it has one of the roles.
    fn caller<T>(&self, request: &Request<T>, roles: &[Role]) -> Result<NodeId, Status> {
        Ok(authorizer(&self.store.view())?.require_caller(request, roles)?.node_id.into())
    }

    /// Ends a direction of a tunnel when one of its nodes is removed, or the opener has lost the role that it needs.
    fn guarded(&self, chunks: Chunks, opener: &Opener, node_id: &str) -> Chunks {
        let store = self.store.clone();
        let opener = opener.clone();
        let node_id = node_id.to_owned();
        let check = move |chunk: Chunk| {
            let tables = store.view();
            let is_allowed =
                opener.is_allowed(&tables) && standing(&tables, &node_id) != Admission::Removed;
            let denied = || Status::permission_denied("an end of the tunnel has lost its role");
            future::ready(is_allowed.then_some(chunk).ok_or_else(denied))
        };
        chunks.and_then(check).boxed()
    }

    /// Offers a tunnel to a node, and returns the node's side when it has accepted.
    async fn connect(
        &self,
        opener: &Opener,
        node: &Node,
        offer: Offer,
        chunks: Chunks,
    ) -> Result<Chunks, Status> {
        let guard = OfferGuard(self, (node.node_id(), offer.tunnel_id.clone().into()));
        let from_opener = self.guarded(chunks, opener, &node.id);
        let (from_node, accepted) = oneshot::channel();
        self.state().offered.insert(guard.1.clone(), Offered { from_opener, from_node });
        let accepted = tokio::time::timeout(ACCEPT_MAX, async {
            self.offer(&node.id, offer).await;
            accepted.await
        });
        match accepted.await {
            Ok(Ok(chunks)) => Ok(self.guarded(chunks, opener, &node.id)),
            _ => Err(Status::unavailable(format!("node {} does not answer", name(node)))),
        }
    }

    /// Sends an offer as soon as the node listens.
    async fn offer(&self, node_id: &str, offer: Offer) {
        loop {
            let new_listener = self.shared.new_listener.notified();
            let listener = self.state().listeners.get(node_id).cloned();
            if let Some(listener) = listener
                && listener.send(Ok(Box::new(offer.clone()))).await.is_ok()
            {
                return;
            }
            new_listener.await;
        }
    }
}

#[swarm_base::boxed]
impl tunnels_server::Tunnels for Tunnels {
    type OpenStream = Chunks;
    type ListenStream = Messages<Offer>;
    type AcceptStream = Chunks;

    async fn open(&self, request: Request<Streaming<Chunk>>) -> Result<Response<Chunks>, Status> {
        let caller_id = self.caller(&request, &[Role::Worker, Role::Manager])?;
        let as_manager = self.caller(&request, &[Role::Manager]);
        let (Chunk { task_id, peer, .. }, chunks) = split_first(request).await?;
        let tunnel_id = new_id();
        let Some(peer) = peer else {
            let opener = Opener::Manager(as_manager?);
            let node = node_of(&self.store.view(), &task_id)?;
            let offer = Offer { tunnel_id, task_id, ..Offer::default() };
            return self.connect(&opener, &node, offer, chunks).await.map(Response::new);
        };
        let holder = self.holder(&caller_id, &peer)?;
        let volume_order = self.volume_order(&caller_id, &peer);
        let request =
            PeerRequest { node_id: caller_id.to_string(), subject: peer.subject, volume_order };
        let offer = Offer { tunnel_id, peer: Some(request), ..Offer::default() };
        let reader = self.store.view().get::<Node>(&caller_id).cloned();
        let peer_address = peers::address(&holder, reader.as_deref());
        let chunks = self.connect(&Opener::Peer(caller_id), &holder, offer, chunks).await?;
        let first = Chunk { peer_address, ..Chunk::default() };
        Ok(Response::new(futures::stream::iter([Ok(first)]).chain(chunks).boxed()))
    }

    async fn listen(
        &self,
        request: Request<ListenRequest>,
    ) -> Result<Response<Self::ListenStream>, Status> {
        let node_id = self.caller(&request, &[Role::Worker, Role::Manager])?;
        let (sender, offers) = channel();
        let mut state = self.state();
        // Only before the map grows, so that the cost for each node is constant.
        if state.listeners.len() == state.listeners.capacity() {
            state.listeners.retain(|_, listener| !listener.is_closed());
        }
        state.listeners.insert(node_id, sender);
        self.shared.new_listener.notify_waiters();
        Ok(Response::new(offers))
    }

    async fn accept(&self, request: Request<Streaming<Chunk>>) -> Result<Response<Chunks>, Status> {
        let node_id = self.caller(&request, &[Role::Worker, Role::Manager])?;
        let (Chunk { tunnel_id, .. }, chunks) = split_first(request).await?;
        let unknown = || Status::not_found("no such tunnel is offered to this node");
        let offered =
            self.state().offered.remove(&(node_id, tunnel_id.into())).ok_or_else(unknown)?;
        offered.from_node.send(chunks).map_err(|_| unknown())?;
        Ok(Response::new(offered.from_opener))
    }
}

async fn split_first(request: Request<Streaming<Chunk>>) -> Result<(Chunk, Chunks), Status> {
    let mut chunks = request.into_inner();
    let first = tokio::time::timeout(ACCEPT_MAX, chunks.message()).await.unwrap_or(Ok(None))?;
    let first = first.ok_or_else(|| Status::invalid_argument("the first message is missing"))?;
    Ok((first, chunks.boxed()))
}

/// The node of a task, if it can accept tunnels.
fn node_of(tables: &Tables, task_id: &str) -> Result<Arc<Node>, Status> {
    let node = tables.get::<Task>(task_id).and_then(|task| tables.get::<Node>(&task.node_id));
    let node = node.ok_or_else(|| Status::not_found(format!("task {task_id} not found")))?;
    check_reachable(node)?;
    Ok(node.clone())
}

/// Fails unless the node can accept tunnels.
fn check_reachable(node: &Node) -> Result<(), Status> {
    let name = name(node);
    if node.is_down() {
        return Err(Status::unavailable(format!("node {name} is down")));
    }
    if !node.is_ours() {
        return Err(Status::failed_precondition(format!(
            "node {name} is a Docker Engine or an older version: run the command there"
        )));
    }
    Ok(())
}

fn name(node: &Node) -> &str {
    node.description.as_ref().map_or(&node.id, |description| &description.hostname)
}
