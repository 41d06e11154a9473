//! How this node's agent finds a manager: the one in this process if there is one, otherwise one of the known ones.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use swarm_agent::{AdmitError, Connection, Connector};
use swarm_ca::{Role, TlsMaterials};
use swarm_proto::Channel;
use swarm_proto::v1::SessionMessage;
use swarm_transport::{ByteStream, Credentials, connect_api};
use tokio::sync::watch;

use crate::cluster_identity::{Peer, Search, ask_all, left_out};
use crate::error::NodeError;
use crate::remotes::Remotes;

/// The name that logs use for the manager in this process.
const LOCAL: &str = "local";
/// How long one manager may take to accept a connection to its API, before the next one is tried.
const API_CONNECT_MAX: Duration = Duration::from_secs(2);
/// The same for the last manager. The request fails after that, so the time covers several lost packets on a long link.
const API_CONNECT_LAST_MAX: Duration = Duration::from_secs(5);

/// The managers that this node can connect to.
pub(crate) struct Managers {
    materials: TlsMaterials,
    state: Mutex<State>,
    changes: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    local: Option<Channel>,
    remotes: Remotes,
    search: Search,
}

impl Managers {
    pub(crate) fn new(materials: TlsMaterials, known: &[(String, String)]) -> Arc<Self> {
        let mut state = State::default();
        state.remotes.replace(known);
        Arc::new(Self { materials, state: Mutex::new(state), changes: watch::Sender::default() })
    }

    /// Sets or removes the manager in this process.
    pub(crate) fn set_local(&self, channel: Option<Channel>) {
        self.state().local = channel;
        self.changes.send_replace(());
    }

    /// The manager in this process.
    pub(crate) fn local(&self) -> Option<Channel> {
        self.state().local.clone()
    }

    pub(crate) fn replace(&self, managers: &[(String, String)]) {
        let mut state = self.state();
        let before = state.remotes.list();
        state.remotes.replace(managers);
        if state.remotes.list() != before {
            self.changes.send_replace(());
        }
    }

    /// Sets the addresses at which the node also looks for managers.
    pub(crate) fn set_unlisted(&self, addresses: Vec<String>) {
        if self.state().remotes.set_unlisted(addresses) {
            self.changes.send_replace(());
        }
    }

    /// The other managers removed this node's manager. From now on this node accepts any manager of the swarm.
    pub(crate) fn accept_any(&self) {
        let own = self.materials.identity().node_id;
        let mut state = self.state();
        let others = state.remotes.list().into_iter().filter(|(node_id, _)| *node_id != own);
        let without_ids: Vec<Peer> = others.map(|(_, addr)| (String::new(), addr)).collect();
        state.remotes.replace(&without_ids);
    }

    pub(crate) fn list(&self) -> Vec<(String, String)> {
        self.state().remotes.list()
    }

    /// A connection to the manager that answered last, using the certificate in these materials.
    pub(crate) fn connect_as(&self, materials: &TlsMaterials) -> Option<Channel> {
        let state = self.state();
        if let Some(channel) = &state.local {
            return Some(channel.clone());
        }
        let address = state.remotes.in_order(rand::random).into_iter().next()?;
        swarm_transport::connect(&address, Credentials::Member(materials.clone())).ok()
    }

    /// A connection to the Docker API of the first manager that serves it.
    pub(crate) async fn connect_to_api(&self) -> Result<Box<dyn ByteStream>, NodeError> {
        let addresses = self.state().remotes.in_order(rand::random);
        let mut failures = Vec::new();
        for address in &addresses {
            let is_last = addresses.last() == Some(address);
            let limit = if is_last { API_CONNECT_LAST_MAX } else { API_CONNECT_MAX };
            let connecting = connect_api(address, &self.materials);
            match tokio::time::timeout(limit, connecting).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => failures.push(format!("{address}: {error}")),
                Err(_) => failures.push(format!("{address}: no answer")),
            }
        }
        Err(NodeError::unavailable(format!(
            "no manager serves the API to this node ({})",
            failures.join("; ")
        )))
    }

    fn dial(&self, address: &str) -> Option<Channel> {
        swarm_transport::connect(address, Credentials::Member(self.materials.clone())).ok()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// The managers that a session message lists.
pub(crate) fn managers_in(message: &SessionMessage) -> Vec<Peer> {
    let peers = message.managers.iter().filter_map(|weighted| weighted.peer.as_ref());
    let mut listed: Vec<Peer> = peers
        .filter(|peer| !peer.addr.is_empty())
        .map(|peer| (peer.node_id.clone(), peer.addr.clone()))
        .collect();
    listed.sort();
    listed
}

#[swarm_base::boxed]
impl Connector for Managers {
    async fn admit(&self, address: &str, first: &SessionMessage) -> Result<(), AdmitError> {
        if address == LOCAL {
            return Ok(());
        }
        let identity = self.materials.identity();
        let left_out = left_out(&self.list(), &managers_in(first), &identity.node_id);
        if left_out.is_empty() {
            return Ok(());
        }
        let asked = ask_all(&self.materials, &left_out).await;
        self.state().search.judge(&asked, identity.role == Role::Manager, Instant::now())
    }

    fn connections(&self) -> Vec<Connection> {
        if let Some(channel) = self.local() {
            return vec![Connection { address: LOCAL.to_owned(), channel }];
        }
        let addresses = self.state().remotes.in_order(rand::random);
        addresses
            .into_iter()
            .filter_map(|address| {
                let channel = self.dial(&address)?;
                Some(Connection { address, channel })
            })
            .collect()
    }

    fn is_local(&self) -> bool {
        self.local().is_some()
    }

    fn observe(&self, address: &str, ok: bool) {
        self.state().remotes.observe(address, ok);
    }

    fn session_ended(&self) {
        self.state().search.begin(Instant::now());
    }

    fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }
}
