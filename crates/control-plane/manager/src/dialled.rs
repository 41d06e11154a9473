//! Tells this node under which addresses the other nodes call its manager. A machine behind a NAT has no other way to learn
//! its public address. Every request names the address that its sender has dialled, as HTTP/2's authority.

use std::net::{IpAddr, SocketAddr};

use axum::extract::{Request, State};
use swarm_ca::PeerIdentity;
use swarm_dispatcher::standing;
use swarm_store::Store;
use swarm_transport::Admission;
use tokio::sync::mpsc;

/// The state of the middleware.
#[derive(Clone)]
pub(crate) struct Dialled {
    pub(crate) store: Store,
    /// The address that the node advertises, which is no news.
    pub(crate) own: Option<SocketAddr>,
    pub(crate) listener: mpsc::Sender<IpAddr>,
}

/// The middleware. Only the nodes of this swarm count.
pub(crate) async fn report(State(dialled): State<Dialled>, request: Request) -> Request {
    let addr = request.uri().authority().and_then(|it| it.as_str().parse::<SocketAddr>().ok());
    if let Some(addr) = addr.filter(|addr| Some(*addr) != dialled.own)
        && let Some(PeerIdentity { identity: Some(caller), .. }) = request.extensions().get()
    {
        let tables = dialled.store.view();
        if tables.cluster().is_some_and(|cluster| cluster.id == caller.organization)
            && standing(&tables, &caller.node_id) != Admission::Removed
        {
            // Later requests repeat it.
            let _ = dialled.listener.try_send(addr.ip());
        }
    }
    request
}
