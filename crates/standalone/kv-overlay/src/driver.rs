//! A daemon's connection to the cluster store: its state, and the compare-and-swap that all changes go through.

mod follow;
mod heartbeat;
mod lease;
mod networks;
mod repair;
mod write_back;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16};
use std::time::Duration;

use swarm_engine::Engine;
use swarm_kv::{DocumentStore, StoreError};
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, sleep, timeout_at};

use crate::format::{Keys, decode, encode};
use crate::world::World;
use crate::{Error, Result};
pub use networks::Member;
use write_back::Document;

/// How long a user's request takes at most. It is long enough for a store to elect a leader.
const REQUEST_MAX: Duration = Duration::from_secs(8);

/// How long a request waits for the endpoint of a container that has just stopped. Engines remove it in the background.
const RELEASE_MAX: Duration = Duration::from_secs(2);

/// The pause between the attempts of a request.
const ATTEMPT_DELAY: Duration = Duration::from_millis(100);

/// The pause before background work that failed is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The longest pause after another engine's write came first. It is random, so that the two don't meet again.
const COLLISION_DELAY_MAX: Duration = Duration::from_millis(20);

/// The settings of a cluster store.
#[derive(Debug)]
pub struct Config {
    /// The store's client.
    pub store: Arc<dyn DocumentStore>,
    /// The beginning of all keys. It is empty or ends with a slash.
    pub prefix: String,
    /// The directory where the daemon registers its API's address, for `swarm manage`.
    pub nodes_path: String,
    /// The API's address. Tunnels end at its IP address.
    pub advertise: Option<SocketAddr>,
    /// How often the daemon renews its claims.
    pub heartbeat: Duration,
    /// How long a claim lasts, and how much longer other daemons wait until they count an engine as lost.
    pub ttl: Duration,
}

/// The overlay networks that an engine shares with others through a store.
pub struct ClusterStore {
    config: Config,
    keys: Keys,
    engine: Engine,
    engine_id: String,
    /// The engine's number when it last had one.
    number: AtomicU16,
    world: watch::Sender<World>,
    /// The watch has failed, and has not reported since.
    is_away: AtomicBool,
    /// Makes the watch start again at once.
    rewatch: Notify,
    /// Keeps this daemon's writes from colliding with each other.
    writing: Mutex<()>,
}

impl ClusterStore {
    /// Makes the engine get its leases from the store, without connecting yet. [`ClusterStore::run`] must follow.
    pub fn new(config: Config, engine_id: String, engine: Engine) -> Arc<Self> {
        let this = Arc::new(Self {
            keys: Keys::new(&config.prefix),
            config,
            engine,
            engine_id,
            number: AtomicU16::default(),
            world: watch::Sender::default(),
            is_away: AtomicBool::default(),
            rewatch: Notify::new(),
            writing: Mutex::default(),
        });
        this.engine.networking().set_lessor(Some(this.clone()));
        this
    }

    /// Keeps the engine and the store in agreement. Never returns.
    pub async fn run(self: Arc<Self>) {
        tokio::join!(self.follow(), self.apply(), self.repair(), self.heartbeat(), self.observe());
    }

    /// A document with its version. One that does not exist is as this daemon last saw it, or else empty.
    async fn read<T: Document>(&self, name: &str) -> Result<(T, Option<u64>)> {
        let key = self.keys.document(name);
        match self.config.store.document(&key).await? {
            Some(document) => Ok((decode(&key, &document.text)?, Some(document.version))),
            None => Ok((T::remembered(&self.world.borrow(), name), None)),
        }
    }

    /// Changes a document. `change` runs again whenever another engine's write came first. Its error changes nothing.
    async fn change<T, R>(
        &self,
        name: &str,
        mut change: impl FnMut(&mut T) -> Result<R>,
    ) -> Result<R>
    where
        T: Document,
    {
        let key = self.keys.document(name);
        let _writing = self.writing.lock().await;
        loop {
            let (before, version) = self.read::<T>(name).await?;
            let mut after = before.clone();
            let result = change(&mut after)?;
            if after == before
                || self.config.store.swap(&key, version, &encode(&key, &after)?).await?
            {
                return Ok(result);
            }
            sleep(COLLISION_DELAY_MAX.mul_f64(rand::random())).await;
        }
    }
}

/// Runs a user's request. It is repeated for a while if the store is away, or if an endpoint is in its way.
async fn persist<R, F: Future<Output = Result<R>>>(attempt: impl Fn() -> F) -> Result<R> {
    let start = Instant::now();
    let mut last = Error::Late;
    while let Ok(result) = timeout_at(start + REQUEST_MAX, attempt()).await {
        let patience = match &result {
            Err(Error::Store(StoreError::Unavailable { .. })) => REQUEST_MAX,
            Err(error) if error.is_about_endpoints() => RELEASE_MAX,
            _ => Duration::ZERO,
        };
        match result {
            Err(error) if start.elapsed() < patience => last = error,
            result => return result,
        }
        sleep(ATTEMPT_DELAY).await;
    }
    Err(last)
}

/// Logs the failures of repeated work, each only when it differs from the one before.
#[derive(Default)]
struct Failures(Option<String>);

impl Failures {
    fn note<T, E: std::fmt::Display>(&mut self, work: &str, result: &std::result::Result<T, E>) {
        let error = result.as_ref().err().map(ToString::to_string);
        if let Some(error) = error.as_ref().filter(|_| error != self.0) {
            tracing::warn!(error, "{work} failed; retrying");
        }
        self.0 = error;
    }
}
