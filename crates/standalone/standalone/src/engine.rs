//! One engine behind the manager: its contents, its health, and the task that keeps both up to date.
//!
//! Events keep the picture current. Each event names what changed, and only that is read again. A broken event stream
//! resumes where it ended, so no event is missed. Three signs together show whether the engine is alive: its event
//! stream, the requests sent to it, and a ping every second.

pub(crate) mod api_versions;
mod connect;
mod error;
mod events;
mod follow;
mod http;
mod join;
mod loss;
mod picture;
mod read;
mod record;
mod report;
mod specs;
mod verbatim;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

pub(crate) use connect::{Unsent, is_to_itself};
pub(crate) use error::EngineError;
pub(crate) use events::{EngineEvent, EventHub, Origin};
pub(crate) use follow::EVENT_BYTES_MAX;
pub(crate) use http::{Bounds, Reached, Target};
pub(crate) use join::Cut;
pub(crate) use picture::{Picture, SchedulingView};
pub(crate) use read::{Depth, read_all, read_container, read_images, read_networks, read_volumes};
pub(crate) use record::{Document, ImageRecord, Record, Run, cpus_to_shares};
pub(crate) use report::{Report, ReportedContainer};
pub(crate) use specs::Specs;
pub(crate) use verbatim::{InOrder, Verbatim};

use crate::discovery::HostPort;
use crate::leadership::Leadership;
use crate::scheduler::Node;

/// The health of an engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    /// The engine was not reached yet.
    Pending,
    /// The engine answers.
    Healthy,
    /// The engine answered before, but no longer does.
    Unhealthy,
}

impl Health {
    /// As `docker info` shows it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Healthy => "Healthy",
            Self::Unhealthy => "Unhealthy",
        }
    }
}

/// Options for all engines.
#[derive(Debug, Clone)]
pub(crate) struct EngineOptions {
    /// An engine is unhealthy after this many failures in a row.
    pub(crate) failure_retry: u32,
    /// Percentage by which reservations may exceed an engine's resources.
    pub(crate) overcommit: i64,
    /// The manager's leadership: only a primary changes anything on an engine.
    pub(crate) leadership: Leadership,
    /// Minimum and maximum time between two refreshes of everything that an engine has.
    pub(crate) refresh: (Duration, Duration),
    /// The client certificate for engines, and the CAs that their certificates are checked against.
    pub(crate) tls: Option<Arc<rustls::ClientConfig>>,
}

/// An engine.
#[derive(Debug)]
pub(crate) struct Engine {
    target: Target,
    options: EngineOptions,
    picture: Mutex<Picture>,
    /// Whether the engine is in the pool. Events of other engines are not published.
    is_member: AtomicBool,
}

/// An engine that is watched until this value is dropped.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) engine: Arc<Engine>,
    _task: AbortOnDropHandle<()>,
}

impl Engine {
    /// Watches the engine at this address and publishes its events to `events`.
    pub(crate) fn watch(
        entry: &HostPort,
        options: EngineOptions,
        events: Arc<EventHub>,
    ) -> Watched {
        Self::new(entry, options).start(events)
    }

    /// Watches an engine that only the store knows of. Its report is applied first, since the first read of the engine
    /// compares with it to find the containers that ended with the engine.
    pub(crate) fn watch_recalled(
        entry: &HostPort,
        options: EngineOptions,
        events: Arc<EventHub>,
        told: Report,
    ) -> Watched {
        let engine = Self::new(entry, options);
        engine.set_member(false);
        engine.recall(told);
        engine.start(events)
    }

    fn new(entry: &HostPort, options: EngineOptions) -> Self {
        Self {
            target: Target::new(entry.to_string(), options.tls.clone())
                .obeying(options.leadership.clone()),
            options,
            picture: Mutex::new(Picture::blank()),
            is_member: AtomicBool::new(true),
        }
    }

    fn start(self, events: Arc<EventHub>) -> Watched {
        let engine = Arc::new(self);
        let task = tokio::spawn(watch::run(engine.clone(), events));
        Watched { engine, _task: AbortOnDropHandle::new(task) }
    }

    /// Sets whether the engine is in the pool.
    pub(crate) fn set_member(&self, is_member: bool) {
        self.is_member.store(is_member, Ordering::Relaxed);
    }

    /// Publishes an event; `bytes` is its length as the engine wrote it.
    fn tell(&self, events: &EventHub, event: Verbatim, bytes: usize) {
        if self.is_member.load(Ordering::Relaxed) {
            let origin = Arc::new(Origin::of(self));
            events.tell(EngineEvent { origin, event: Arc::new(event), bytes });
        }
    }

    pub(crate) fn target(&self) -> &Target {
        &self.target
    }

    fn options(&self) -> &EngineOptions {
        &self.options
    }

    /// `host:port`
    pub(crate) fn addr(&self) -> &str {
        self.target.addr()
    }

    /// The address without its port.
    pub(crate) fn ip(&self) -> String {
        HostPort::parse(self.addr()).map_or_default(|entry| entry.host)
    }

    /// A copy of the current picture.
    pub(crate) fn picture(&self) -> Picture {
        self.picture.lock().clone()
    }

    /// `ID|host:port`; empty while the ID is unknown.
    pub(crate) fn id(&self) -> String {
        self.id_in(&self.picture.lock())
    }

    fn id_in(&self, picture: &Picture) -> String {
        match picture.health {
            Health::Pending => String::new(),
            _ => format!("{}|{}", picture.specs.id, self.addr()),
        }
    }

    /// The engine's hostname.
    pub(crate) fn name(&self) -> String {
        self.picture.lock().specs.name.clone()
    }

    /// Whether the engine answers.
    pub(crate) fn is_healthy(&self) -> bool {
        self.picture.lock().health == Health::Healthy
    }

    /// Whether the engine was reached, or has failed often enough to count as unhealthy.
    pub(crate) fn was_tried(&self) -> bool {
        let picture = self.picture.lock();
        picture.health != Health::Pending || picture.failures >= self.options.failure_retry
    }

    /// Whether the engine answered before, but no longer does.
    pub(crate) fn is_lost(&self) -> bool {
        self.picture.lock().health == Health::Unhealthy
    }

    /// The scheduler's view of the engine; `None` if it was never reached.
    pub(crate) fn view(&self) -> Option<Arc<SchedulingView>> {
        let mut picture = self.picture.lock();
        if picture.health == Health::Pending {
            return None;
        }
        if picture.view.is_none() {
            picture.view = Some(Arc::new(self.look(&picture)));
        }
        picture.view.clone()
    }

    fn look(&self, picture: &Picture) -> SchedulingView {
        let names = picture.containers.values().flat_map(|record| record.container.names.clone());
        let names = names.collect();
        let containers: Vec<_> =
            picture.containers.values().map(|record| record.container.clone()).collect();
        let (used_memory, used_cpus) = picture.used();
        let node = Node {
            id: self.id_in(picture),
            name: picture.specs.name.clone(),
            labels: picture.specs.labels.clone(),
            total_memory: self.with_overcommit(picture.specs.memory),
            total_cpus: self.with_overcommit(picture.specs.cpus),
            used_memory,
            used_cpus,
            health: self.score(picture),
            containers,
            images: picture.images.iter().map(|record| record.image.clone()).collect(),
        };
        SchedulingView { node: Arc::new(node), names }
    }

    /// The amount with overcommitment added.
    pub(crate) fn with_overcommit(&self, amount: i64) -> i64 {
        amount.saturating_add(amount.saturating_mul(self.options.overcommit) / 100)
    }

    fn score(&self, picture: &Picture) -> i64 {
        let retry = i64::from(self.options.failure_retry.max(1));
        match picture.health {
            Health::Healthy => (100 - i64::from(picture.failures) * 100 / retry).max(0),
            Health::Pending | Health::Unhealthy => 0,
        }
    }

    /// Updates the engine's health from the result of a request.
    pub(crate) fn note<T>(&self, result: &Result<T, EngineError>) {
        let mut picture = self.picture.lock();
        match result {
            Err(
                EngineError::Broken { .. } | EngineError::NotPrimary | EngineError::NoMeans { .. },
            ) => {}
            Err(error) if error.is_loss() => {
                picture.view = None;
                picture.failures = picture.failures.saturating_add(1);
                picture.error = error.to_string();
                picture.updated_at = SystemTime::now();
                if picture.health == Health::Healthy
                    && picture.failures >= self.options.failure_retry
                {
                    picture.health = Health::Unhealthy;
                    picture.lost_since = Some(Instant::now());
                    self.target.give_up();
                    tracing::error!(
                        name = picture.specs.name,
                        id = picture.specs.id,
                        "Flagging engine as unhealthy. Connect failed {} times",
                        picture.failures
                    );
                }
            }
            _ => {
                let failures = std::mem::take(&mut picture.failures);
                if failures > 0 || picture.health == Health::Unhealthy {
                    picture.view = None;
                }
                picture.error.clear();
                if picture.health == Health::Unhealthy {
                    picture.health = Health::Healthy;
                    picture.lost_since = None;
                    picture.back_at = Some(SystemTime::now());
                    picture.is_stale = true;
                    self.target.is_back();
                    tracing::info!(
                        name = picture.specs.name,
                        id = picture.specs.id,
                        "Engine came back to life after {failures} retries. Hooray!"
                    );
                }
            }
        }
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Picture)) {
        let mut picture = self.picture.lock();
        picture.view = None;
        change(&mut picture);
    }
}
