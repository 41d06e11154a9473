//! Key-value stores shared by many managers and agents, with the operations that discovery, leader election and
//! overlay networks need.
//!
//! ```text
//!  swarm join   ── register ──>┐         ┌── etcd      leases, watches from a revision
//!  swarm manage ── follow ────>│  Store  ├── consul    sessions, blocking queries
//!  election     ── hold ──────>┘         └── zookeeper ephemeral nodes, watches
//! ```
//!
//! Keys and values are those of docker/swarm 1.2.9, so that both can share a Consul or ZooKeeper cluster.

mod consul;
mod documents;
mod etcd;
mod host_port;
mod hosts;
mod tls;
mod url;
mod zookeeper;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::sync::Notify;

pub use documents::{Document, DocumentStore, TellDocuments};
pub use host_port::{HostPort, HostPortError, is_dialable};
pub use tls::{TlsError, TlsFiles};
pub use url::{AUTHORITY_OPTION, CERTIFICATE_OPTION, KEY_OPTION, StoreUrlError, store_of_url};

/// The kinds of supported key-value stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreKind {
    /// `consul://`
    Consul,
    /// `etcd://`
    Etcd,
    /// `zk://`
    ZooKeeper,
}

impl StoreKind {
    /// The default port.
    pub fn port(self) -> u16 {
        match self {
            Self::Consul => 8500,
            Self::Etcd => 2379,
            Self::ZooKeeper => 2181,
        }
    }
}

/// Where a store is, and how to connect to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreAddress {
    /// The kind of store.
    pub kind: StoreKind,
    /// One or more of `host:port`.
    pub hosts: Vec<String>,
    /// The files for TLS, if the store uses it.
    pub tls: Option<TlsFiles>,
}

impl StoreAddress {
    /// Whether connections use TLS. For Consul, the environment can turn it on.
    pub fn uses_tls(&self) -> bool {
        self.tls.is_some() || (self.kind == StoreKind::Consul && consul::is_tls_requested())
    }
}

/// Timeout of the TCP connection to one host, without the TLS handshake. After it, the next host is tried. TCP
/// repeats a lost first packet after a second, and the time covers the answer to that from a distant host.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout of all requests except watches.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of a response that is read as a whole. Ten thousand engines take two megabytes.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// An error of a store.
#[derive(Debug, Clone, Error)]
pub enum StoreError {
    /// No host responds, or the cluster is not operational, for example because it has no leader.
    #[error("{store} is unavailable: {problem}")]
    Unavailable {
        /// The store as in its URL, with the host that was asked.
        store: String,
        /// The cause.
        problem: String,
    },
    /// The store responded with an error.
    #[error("{store} refused: {problem}")]
    Refused {
        /// The store as in its URL, with the host that was asked.
        store: String,
        /// The store's error message.
        problem: String,
    },
    /// The store's response was invalid.
    #[error("{store} gave an answer that makes no sense: {problem}")]
    Nonsense {
        /// The store as in its URL, with the host that was asked.
        store: String,
        /// What is invalid about the response.
        problem: String,
    },
}

/// A key, and the value that its owner wants to keep there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
    /// The store deletes the claim if its owner does not renew it for this long.
    pub ttl: Duration,
}

/// Identifies a candidate to the store across requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session(pub String);

/// Who holds a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holding {
    /// The caller holds it.
    Ours {
        /// The store's number for this holding. Each new holding gets a different number.
        fence: u64,
        /// For this long after the request was sent, the store gives the lock to nobody else.
        sure: Duration,
    },
    /// Another candidate holds it, or may still rely on it.
    Others,
}

/// Callback that receives the values below a path after each change, and whether the watch was continuous.
pub type TellValues<'t> = &'t mut (dyn FnMut(Vec<String>, Continuity) + Send);
/// Whether a watch was continuous since the previous report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Continuity {
    /// No change was missed: values that are missing now were removed.
    Unbroken,
    /// The store was unavailable or restored to an earlier state: values that are missing now may have been lost.
    Broken,
}

/// Callback that receives the holder of a lock after each change.
pub type TellHolder<'t> = &'t mut (dyn FnMut(Option<String>) + Send);

/// A key-value store.
#[swarm_base::boxed]
pub trait Store: fmt::Debug + Send + Sync {
    /// Writes or renews a claim.
    async fn register(&self, claim: &Claim) -> Result<(), StoreError>;

    /// Waits until a claim's key no longer exists.
    ///
    /// # Errors
    /// [`StoreError`] as soon as the store can't confirm that the claim exists: it may have lost it.
    async fn until_gone(&self, claim: &Claim) -> Result<(), StoreError> {
        let gone = Notify::new();
        let mut tell = |owner: Option<String>| {
            if owner.is_none() {
                gone.notify_one();
            }
        };
        tokio::select! {
            error = self.follow_holder(&claim.key, &mut tell) => Err(error),
            () = gone.notified() => Ok(()),
        }
    }

    /// Writes a value that stays until it is [removed](Self::remove).
    async fn put(&self, key: &str, value: &str) -> Result<(), StoreError>;

    /// Removes a key if it exists.
    async fn remove(&self, key: &str) -> Result<(), StoreError>;

    /// The values of the keys directly below a path.
    async fn values(&self, path: &str) -> Result<Vec<String>, StoreError>;

    /// Reports the values of the keys directly below a path, at once and after each change. Returns the error that ends
    /// the watch.
    async fn follow(&self, path: &str, tell: TellValues<'_>) -> StoreError;

    /// Reports who holds the lock at a key, at once and after each change. Returns the error that ends the watch.
    async fn follow_holder(&self, key: &str, tell: TellHolder<'_>) -> StoreError;

    /// Acquires a free lock, or confirms that the caller still holds it, which renews it for the claim's TTL. `session`
    /// is updated as soon as the store has a new session, so that it is correct even if the request is cancelled
    /// halfway.
    async fn hold(
        &self,
        claim: &Claim,
        session: &mut Option<Session>,
    ) -> Result<Holding, StoreError>;

    /// Releases a lock, so that another candidate can acquire it at once.
    async fn release(&self, claim: &Claim, session: Session) -> Result<(), StoreError>;
}

/// The client of a store can't be created.
#[derive(Debug, Error)]
pub enum OpenError {
    /// The files for TLS can't be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Consul's environment variables disable certificate verification.
    #[error(
        "CONSUL_HTTP_SSL_VERIFY=false is refused: name Consul's authority by CONSUL_CACERT or --discovery-opt kv.cacertfile=FILE instead"
    )]
    Unverified,
    /// Consul's environment variables name a certificate without a key, or a key without a certificate.
    #[error("CONSUL_CLIENT_CERT and CONSUL_CLIENT_KEY go together: set both or none")]
    HalfKeyPair,
    /// The file with Consul's token can't be read.
    #[error("could not read CONSUL_HTTP_TOKEN_FILE \"{file}\": {error}")]
    ReadToken {
        /// The file name.
        file: String,
        /// The I/O error.
        error: std::io::Error,
    },
    /// The token from this variable can't be sent in a header.
    #[error("the token in {0} has a control character")]
    InvalidToken(&'static str),
}

/// Creates the client of the store at an address, without connecting yet.
///
/// # Errors
/// [`OpenError`] if the certificates or the credentials can't be read.
pub fn open(url: &StoreAddress) -> Result<Arc<dyn Store>, OpenError> {
    Ok(open_documents(url)?)
}

/// Like [`open`], for a caller that needs documents too.
///
/// # Errors
/// [`OpenError`] if the certificates or the credentials can't be read.
pub fn open_documents(url: &StoreAddress) -> Result<Arc<dyn DocumentStore>, OpenError> {
    Ok(match url.kind {
        StoreKind::Etcd => {
            let tls = url.tls.as_ref().map(TlsFiles::load).transpose()?;
            Arc::new(etcd::Etcd::new(url, tls))
        }
        StoreKind::Consul => Arc::new(consul::Consul::new(url)?),
        StoreKind::ZooKeeper => Arc::new(zookeeper::ZooKeeper::new(url)),
    })
}
