//! Admits users and workers to the API on the managers' port, and closes their connections when their access ends.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rustls::ServerConfig;
use serde_json::json;
use swarm_access::admission::{self, Knowledge, Refusal};
use swarm_access::{Address, Caller, Reception, Visitor, users};
use swarm_ca::{Identity, RootCa};
use swarm_proto::Channel;
use swarm_proto::users::AuditEntry;
use swarm_raft::RaftNode;
use swarm_store::Store;
use swarm_transport::{ApiConnection, ApiDoor, ByteStream, Proof};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use super::contact::{self, Contact};
use crate::forward::Leaders;

/// How often a connection's access is checked. After it has ended, the connection stays for as long again, so that
/// admins who renew or remove themselves get the answer. Both together stay below the second that the guide promises.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A deployment of a large stack takes a few dozen.
const CONNECTIONS_PER_CALLER_MAX: usize = 256;
const BUFFER_BYTES: usize = 32 << 10;
/// How long a client that is refused may take to send its request and to read the answer.
const REFUSAL_MAX: Duration = Duration::from_secs(5);
/// How much of such a request is read. Closing a connection with unread data could lose the answer.
const REFUSED_BYTES_MAX: u64 = 1 << 20;

/// The door of one manager. Clones share it.
#[derive(Clone)]
pub(crate) struct Door {
    store: Store,
    organization: String,
    advertised: Option<IpAddr>,
    leaders: Arc<Leaders>,
    last_state: Channel,
    reception: Reception,
    /// Closed when the manager has stopped.
    contact: watch::Receiver<Contact>,
    /// Each connection holds a clone of its caller's token.
    tokens: Arc<Mutex<HashMap<String, Arc<()>>>>,
}

/// Keeps a door open. Dropping it ends all connections.
pub(crate) struct Keeper {
    door: Door,
    contact: watch::Sender<Contact>,
}

impl Keeper {
    pub(crate) async fn run(self, raft: RaftNode) {
        self.door.reception.set_store(Some(self.door.store.clone()));
        contact::follow(&raft, &self.contact).await;
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.door.reception.set_store(None);
    }
}

impl Door {
    /// `last_state` leads to this manager's own services, without forwarding.
    pub(crate) fn new(
        store: Store,
        identity: &Identity,
        leaders: Arc<Leaders>,
        last_state: Channel,
        reception: Reception,
    ) -> (Self, Keeper) {
        let (sender, contact) = watch::channel(Contact::Never);
        let door = Self {
            store,
            organization: identity.organization.clone(),
            advertised: leaders.own_addr.parse().ok().map(|addr: SocketAddr| addr.ip()),
            leaders,
            last_state,
            reception,
            contact,
            tokens: Arc::default(),
        };
        (door.clone(), Keeper { door, contact: sender })
    }

    fn decide(&self, proof: &Proof) -> Result<(Caller, Knowledge), Refusal> {
        let is_running = self.contact.has_changed().is_ok();
        let without_leader = self.contact.borrow().time_without_leader().filter(|_| is_running);
        let knowledge = Knowledge::after(without_leader)?;
        let tables = self.store.view();
        let caller = match proof {
            Proof::User(claim) => admission::user(&tables, claim, SystemTime::now()),
            Proof::Node(node) if node.organization == self.organization => {
                admission::node(&tables, &node.node_id)
            }
            Proof::Node(_) => Err(Refusal::Unknown),
            Proof::Nothing => Err(Refusal::NoCertificate),
        };
        Ok((caller?, knowledge))
    }

    async fn enter(&self, connection: ApiConnection) {
        let mut decision = self.decide(&connection.proof);
        // The user or the task may be newer than this manager's tables.
        if decision.is_err() && self.leaders.caught_up().await {
            decision = self.decide(&connection.proof);
        }
        match decision.and_then(|access| Ok((self.token(&access.0)?, access))) {
            Ok((token, access)) => {
                drop(tokio::spawn(self.clone().escort(connection, access, token)))
            }
            Err(refusal) => {
                self.record(&connection.proof, connection.addr, &refusal).await;
                let _ = timeout(REFUSAL_MAX, refuse(connection.stream, &refusal)).await;
            }
        }
    }

    fn token(&self, caller: &Caller) -> Result<Arc<()>, Refusal> {
        let mut tokens = self.tokens.lock();
        tokens.retain(|_, token| Arc::strong_count(token) > 1);
        let token = tokens.entry(caller.to_string()).or_default();
        let has_room = Arc::strong_count(token) <= CONNECTIONS_PER_CALLER_MAX;
        has_room.then(|| token.clone()).ok_or(Refusal::TooManyConnections)
    }

    /// Passes the bytes on for as long as the access lasts. So its end also ends logs, events and terminals.
    async fn escort(self, connection: ApiConnection, access: (Caller, Knowledge), _token: Arc<()>) {
        let ApiConnection { stream: mut outer, addr, proof, until } = connection;
        let (mut inner, stream) = tokio::io::duplex(BUFFER_BYTES);
        let last_state = (access.1 == Knowledge::LastState).then(|| self.last_state.clone());
        let visitor =
            Visitor { stream, caller: access.0.clone(), addr, last_state, is_routine: false };
        if self.reception.visitors.send(visitor).await.is_err() {
            return;
        }
        let has_ended = async {
            while Instant::now() < until && self.decide(&proof).is_ok_and(|now| now == access) {
                sleep(CHECK_INTERVAL).await;
            }
            sleep(CHECK_INTERVAL).await;
        };
        tokio::select! {
            _ = tokio::io::copy_bidirectional(&mut outer, &mut inner) => {}
            () = has_ended => debug!(caller = %access.0, "a caller's access has changed"),
        }
    }

    async fn record(&self, proof: &Proof, addr: SocketAddr, refusal: &Refusal) {
        let user = match (proof, refusal) {
            (Proof::Node(node), _) => Caller::Node(node.node_id.as_str().into()).to_string(),
            // Anybody can make a certificate with any name.
            (Proof::User(claim), Refusal::Unknown | Refusal::NoLeader) => {
                format!("(unverified {})", claim.name)
            }
            (Proof::User(claim), _) => claim.name.clone(),
            (Proof::Nothing, _) => "(anonymous)".to_owned(),
        };
        let entry = AuditEntry {
            user,
            from: addr.ip().to_string(),
            request: "connect".to_owned(),
            status: status(refusal).as_u16().into(),
            refusal: refusal.to_string(),
            ..AuditEntry::default()
        };
        if self.reception.has_users() {
            let log = self.reception.audit_log.clone();
            let _ = tokio::task::spawn_blocking(move || log.record(entry)).await;
        }
    }
}

impl ApiDoor for Door {
    fn config_for_user(&self, name: Option<&str>, local: IpAddr) -> Option<ServerConfig> {
        let tables = Some(self.store.view()).filter(users::are_in_use)?;
        let root = RootCa::from_cluster(tables.cluster()?.root_ca.as_ref()?).ok()?;
        // The certificate only proves that a manager of this swarm answers, so it has whatever name the client has
        // used. A client that has used an IP address does not say which.
        let mut hosts = name.map(|name| vec![name.to_owned()]).unwrap_or_else(|| {
            let given =
                users::all(&tables).into_iter().filter_map(|user| match user.address.parse() {
                    Ok(Address::Ip(addr)) => Some(addr.ip()),
                    _ => None,
                });
            given.chain(self.advertised).chain([local]).map(|ip| ip.to_string()).collect()
        });
        hosts.sort();
        hosts.dedup();
        let config = swarm_ca::users::server_config(&root, &hosts);
        config.inspect_err(|error| debug!(%error, "can't make a certificate for users")).ok()
    }

    fn admit(&self, connection: ApiConnection) -> BoxFuture<'_, ()> {
        Box::pin(self.enter(connection))
    }
}

fn status(refusal: &Refusal) -> http::StatusCode {
    if refusal.is_temporary() {
        http::StatusCode::SERVICE_UNAVAILABLE
    } else {
        http::StatusCode::UNAUTHORIZED
    }
}

/// Answers the first request without parsing it, so that no stranger reaches the HTTP server.
async fn refuse(mut stream: Box<dyn ByteStream>, refusal: &Refusal) -> std::io::Result<()> {
    // Go's client discards an answer that comes before its request.
    stream.read_u8().await?;
    let body = format!("{}\n", json!({ "message": refusal.to_string() }));
    let response = format!(
        "HTTP/1.1 {}\r\nContent-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        status(refusal),
        body.len()
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(REFUSED_BYTES_MAX), &mut tokio::io::sink()).await.map(drop)
}
