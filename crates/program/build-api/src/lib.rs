//! The protocols of `docker build`, in front of the builder.
//!
//! The buildx plugin speaks BuildKit's gRPC API (`grpc`). Other clients send `POST /build` (`post`). BuildKit's clients
//! also open a `session`, over which the daemon calls them for directories (`fsutil`), secrets and credentials. Both
//! ways end in a request to the builder and an `export` of its result.
//!
//! # Invariants
//!
//! - A transfer never writes outside its copy, follows no link and opens no device.
//! - A transfer keeps 8 bytes in memory for each entry of the directories that it is in. The rest waits in a temporary
//!   file.
//! - An option that would change the result is honoured or refused by name. The exception is a source policy for a remote
//!   context, because the plugin names a policy session for such a context even if there is no policy.

mod cache;
mod export;
mod fsutil;
mod grpc;
mod post;
mod rendezvous;
mod session;
mod status;

#[cfg(any(test, fuzzing))]
pub mod fuzzing;

use std::sync::Arc;
use std::time::Duration;

pub use grpc::options::ulimit;
use rendezvous::{Mailbox, Rendezvous};
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result};
use swarm_builder::{Builder, Built, Settings, Upload};
use swarm_engine::Engine;
use swarm_registry::RegistryClient;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

/// How often an HTTP/2 client is pinged, and how long it may take to answer. A client whose machine is gone would
/// otherwise keep its build running.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const PING_TIMEOUT: Duration = Duration::from_secs(60);

/// The build API of one daemon. It starts no task and reads no file until a client calls it.
#[derive(Clone)]
pub struct BuildKit(Arc<Shared>);

struct Shared {
    engine: Engine,
    registry: RegistryClient,
    builder: Builder,
    is_default: bool,
    sessions: Rendezvous<session::Session>,
    jobs: Rendezvous<Arc<grpc::Job>>,
    /// The progress of jobs, until their clients ask for it.
    statuses: Mailbox<grpc::Answers<status::StatusResponse>>,
    /// The results of running jobs, which other jobs may use as contexts.
    results: Rendezvous<Arc<Built>>,
    history: grpc::History,
    /// Contexts that arrive in a request of their own, by build ID.
    uploads: Mailbox<oneshot::Receiver<Result<Arc<Upload>>>>,
    /// The builds that `POST /build/cancel` can end.
    cancellations: Rendezvous<CancellationToken>,
    stopping: CancellationToken,
}

impl BuildKit {
    /// `is_default` tells clients that can choose to use BuildKit's protocol rather than the classic one.
    pub fn new(
        engine: Engine,
        registry: RegistryClient,
        settings: Settings,
        is_default: bool,
    ) -> Self {
        Self(Arc::new(Shared {
            builder: Builder::new(engine.clone(), registry.clone(), settings),
            engine,
            registry,
            is_default,
            sessions: Rendezvous::new("session"),
            jobs: Rendezvous::new("job"),
            statuses: Mailbox::new("job"),
            results: Rendezvous::new("result"),
            history: grpc::History::default(),
            uploads: Mailbox::new("upload"),
            cancellations: Rendezvous::new("build"),
            stopping: CancellationToken::new(),
        }))
    }

    /// The builder behind the protocols.
    pub fn builder(&self) -> &Builder {
        &self.0.builder
    }

    /// Ends all builds, and refuses new ones.
    pub fn stop(&self) {
        self.0.stopping.cancel();
    }

    /// Waits until the steps of the builds that [`stop`](Self::stop) has ended are removed.
    pub async fn shutdown(&self) {
        self.0.builder.shutdown().await;
    }
}

impl Shared {
    /// Does `work`, unless the daemon stops first.
    async fn until_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T> {
        let stopped = || Error::new(ErrorClass::Unavailable, "the daemon is shutting down");
        self.stopping.run_until_cancelled(work).await.ok_or_else(stopped)
    }
}

/// Refuses an option by name.
fn unsupported(what: impl std::fmt::Display) -> Error {
    Error::new(ErrorClass::NotImplemented, format!("{what} is not supported by this daemon"))
}
