//! Chooses among the backends of a service, holds requests while there is none, and repeats those that are safe to repeat.

use std::collections::{HashMap, HashSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use bytes::Bytes;
use http::{Request, Response};
use http_body::Body as _;
use hyper::body::Incoming;
use parking_lot::Mutex;
use swarm_proto::proxy::{BackendTraffic, Backends};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::backend::{Backend, Lease, SendError};
use crate::body::Body;
use crate::choice::{self, Choice, Moment};
use crate::refusal::Refusal;

/// How long requests wait for a backend. After that the service is down, and they are refused at once.
const HOLD_MAX: Duration = Duration::from_secs(30);
const HELD_MAX: usize = 4096;
const HOLD_PAUSE: Duration = Duration::from_millis(25);
/// A request that crashes its backend must not crash all of them.
const REPEATS_MAX: usize = 2;
/// How long a request without a body waits for the head of its answer. It is less than a client's connection may be idle.
const ANSWER_MAX: Duration = Duration::from_mins(4);
/// How long the requests to a removed backend delay its stop. The managers wait for two seconds.
const DRAIN_MAX: Duration = Duration::from_millis(1500);
/// How long a request that can't be repeated waits for a lost backend, whose link may come back.
const LOSS_MAX: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Upstreams {
    by_service: Mutex<HashMap<String, Arc<Upstream>>>,
    removed: Mutex<Vec<Arc<Backend>>>,
}

/// The backends of one service.
pub(crate) struct Upstream {
    backends: ArcSwap<Vec<Arc<Backend>>>,
    turn: AtomicUsize,
    held: Semaphore,
    /// The requests that have found no backend since the last report.
    refused: AtomicU64,
    down_since: Mutex<Option<Instant>>,
}

/// What a request asks of its backend.
struct Wishes {
    prefers_near: bool,
    /// Whether a connection will do that the backend may be about to close.
    takes_stale: bool,
    /// The addresses of the backends that have dropped the request. They get it again only if there is no other.
    avoided: Vec<u32>,
}

impl Upstreams {
    pub(crate) fn of(&self, service_id: &str) -> Arc<Upstream> {
        self.by_service.lock().entry(service_id.to_owned()).or_default().clone()
    }

    pub(crate) fn replace(&self, wanted: &Backends) {
        let mut services = self.by_service.lock();
        let mut old = HashMap::new();
        for upstream in services.values() {
            old.extend(upstream.backends.load().iter().map(|it| (it.spec.clone(), it.clone())));
        }
        let mut new = HashMap::<_, Vec<_>>::new();
        for spec in &wanted.all {
            let backend = old.remove(spec).unwrap_or_else(|| {
                // A new task gets time to begin listening.
                *services.entry(spec.service_id.clone()).or_default().down_since.lock() = None;
                Arc::new(Backend::new(spec.clone(), wanted.source.into()))
            });
            new.entry(spec.service_id.as_str()).or_default().push(backend);
        }
        services.retain(|id, upstream| {
            upstream.backends.store(Arc::new(new.remove(id.as_str()).unwrap_or_default()));
            // Routes hold the other references.
            !upstream.backends.load().is_empty() || Arc::strong_count(upstream) > 1
        });
        old.values().for_each(|backend| backend.remove());
        let mut removed = self.removed.lock();
        removed.extend(old.into_values());
        let alive: HashSet<_> =
            wanted.all.iter().map(|it| &it.address).chain(&wanted.leaving).collect();
        removed.iter().for_each(|backend| backend.set_lost(!alive.contains(&backend.spec.address)));
    }

    pub(crate) fn is_draining(&self) -> bool {
        let mut removed = self.removed.lock();
        removed.retain(|backend| backend.load() > 0);
        removed.iter().any(|backend| !backend.is_removed_for(DRAIN_MAX))
    }

    pub(crate) fn take_traffic(&self) -> Vec<BackendTraffic> {
        let mut all: Vec<_> =
            self.backends().iter().filter_map(|backend| backend.take_traffic()).collect();
        for (id, upstream) in self.by_service.lock().iter() {
            if let errors @ 1.. = upstream.refused.swap(0, Relaxed) {
                all.push(BackendTraffic {
                    service_id: id.clone(),
                    address: 0,
                    requests: errors,
                    errors,
                });
            }
        }
        all
    }

    pub(crate) async fn keep_closing_idle(&self) {
        loop {
            sleep(SWEEP_INTERVAL).await;
            self.backends().iter().for_each(|backend| backend.close_idle());
        }
    }

    fn backends(&self) -> Vec<Arc<Backend>> {
        self.by_service.lock().values().flat_map(|it| it.backends.load().to_vec()).collect()
    }
}

impl Default for Upstream {
    fn default() -> Self {
        Self {
            backends: ArcSwap::default(),
            turn: AtomicUsize::default(),
            held: Semaphore::new(HELD_MAX),
            refused: AtomicU64::default(),
            down_since: Mutex::default(),
        }
    }
}

impl Upstream {
    /// A request is sent again only if none of it was sent, or if it is idempotent and has no body.
    pub(crate) async fn send(
        &self,
        request: Request<Incoming>,
        prefers_near: bool,
    ) -> Result<Response<Body>, Refusal> {
        let began = Instant::now();
        let (head, source) = request.into_parts();
        let has_body = !source.is_end_stream();
        let spare = (!has_body && head.method.is_idempotent()).then(|| head.clone());
        let body =
            if has_body { Body::Relayed { source, _lease: None } } else { Body::Own(Bytes::new()) };
        let mut request = Request::from_parts(head, body);
        let patience = if spare.is_some() { Duration::ZERO } else { LOSS_MAX };
        let mut wishes = Wishes { prefers_near, takes_stale: spare.is_some(), avoided: Vec::new() };
        for _ in 0..=REPEATS_MAX {
            let lease = self.connect(&wishes).await?;
            wishes.takes_stale = false;
            let backend = lease.backend.clone();
            let mut exchange = pin!(lease.send(request));
            let outcome = loop {
                match timeout(CHECK_INTERVAL, &mut exchange).await {
                    Ok(outcome) => break outcome,
                    // The backend's node may have died, which ends no connection.
                    Err(_) if backend.is_lost_for(patience) => {
                        break Err(SendError::Broken);
                    }
                    Err(_) if !has_body && began.elapsed() > ANSWER_MAX => {
                        return Err(Refusal::Timeout);
                    }
                    Err(_) => {}
                }
            };
            request = match (outcome, &spare) {
                (Ok(response), _) => return Ok(response),
                (Err(SendError::Unsent(request)), _) => *request,
                (Err(SendError::Client), _) => return Err(Refusal::Body),
                (Err(SendError::Broken), Some(head)) => {
                    wishes.avoided.push(backend.spec.address);
                    Request::from_parts(head.clone(), Body::Own(Bytes::new()))
                }
                (Err(SendError::Broken), None) => break,
            };
        }
        Err(Refusal::BrokenAnswer)
    }

    async fn connect(&self, wishes: &Wishes) -> Result<Lease, Refusal> {
        let began = Instant::now();
        let mut place = None;
        while began.elapsed() < HOLD_MAX {
            let now = Moment { time: Instant::now(), turn: self.turn.fetch_add(1, Relaxed) };
            if let Some(backend) = self.choose(wishes, now) {
                if let Ok(lease) = backend.lease(wishes.takes_stale, now).await {
                    *self.down_since.lock() = None;
                    return Ok(lease);
                }
                continue;
            }
            place = place.or_else(|| self.held.try_acquire().ok());
            if place.is_none() || self.down_since.lock().get_or_insert(began).elapsed() > HOLD_MAX {
                break;
            }
            sleep(HOLD_PAUSE).await;
        }
        self.refused.fetch_add(1, Relaxed);
        Err(Refusal::NoBackend)
    }

    /// The less busy of the next two candidates, so that one which hangs gets few requests.
    fn choose(&self, wishes: &Wishes, now: Moment) -> Option<Arc<Backend>> {
        let all = self.backends.load();
        let mut awake: Vec<_> =
            all.iter().filter_map(|it| Some((it, it.record(now.time)?))).collect();
        let is_welcome = |backend: &Backend| !wishes.avoided.contains(&backend.spec.address);
        if awake.iter().any(|(backend, _)| is_welcome(backend)) {
            awake.retain(|(backend, _)| is_welcome(backend));
        }
        let (backends, records): (Vec<_>, Vec<_>) = awake.into_iter().unzip();
        let Choice { candidates, probe } = if wishes.prefers_near {
            choice::among(&records, now)
        } else {
            Choice { candidates: (0..records.len()).collect(), probe: None }
        };
        if let Some(index) = probe {
            backends[index].probe(now.time);
        }
        let (earlier, later) = candidates.split_at(now.turn.checked_rem(candidates.len())?);
        let next = later.iter().chain(earlier).take(2).map(|index| backends[*index]);
        next.min_by_key(|it| it.load()).cloned()
    }
}
