//! The load for measurements of managers: clients that write through several managers at once, the result of each
//! attempt, and a check that all acknowledged writes are kept.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use hyper::Method;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::api::Connection;
use crate::interrupt::wait;
use crate::service::spec;
use crate::side::Side;

/// The number of clients that the goals refer to.
pub(super) const CLIENTS: usize = 8;
/// A request without an answer is given up after this time.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between a client's writes. It limits the number of services that must be listed at the end.
const PAUSE: Duration = Duration::from_millis(20);
/// The pause after a refusal, so that requests don't keep a manager without a leader busy.
const REFUSED_PAUSE: Duration = Duration::from_millis(10);

/// The time that a swarm with a leader has to accept a write.
const ACCEPTANCE_TIMEOUT: Duration = Duration::from_secs(60);

/// A single attempt to write.
pub(super) struct Attempt {
    name: String,
    pub(super) started: Instant,
    /// When the request was answered or given up.
    pub(super) ended: Instant,
    /// Why the write was not acknowledged.
    pub(super) refusal: Option<String>,
}

impl Attempt {
    pub(super) fn is_accepted(&self) -> bool {
        self.refusal.is_none()
    }

    /// Returns how long the client waited.
    pub(super) fn duration(&self) -> Duration {
        self.ended - self.started
    }
}

/// Returns when the first write was acknowledged that started after an event.
pub(super) fn first_after(attempts: &[Attempt], event: Instant) -> Option<Instant> {
    let after = attempts.iter().filter(|attempt| attempt.started > event && attempt.is_accepted());
    after.map(|attempt| attempt.ended).min()
}

/// Clients that create services one after the other, and continue after errors.
pub(super) struct Load {
    stop: Arc<AtomicBool>,
    /// When the newest accepted write started.
    newest: Arc<Mutex<Option<Instant>>>,
    clients: Vec<JoinHandle<Result<Vec<Attempt>>>>,
}

impl Load {
    /// Starts clients that are distributed over these managers. The prefix of their services' names must be unique.
    pub(super) fn start(side: &Side, managers: &[usize], clients: usize, prefix: &str) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let newest = Arc::new(Mutex::new(None));
        let start = |(client, manager): (usize, &usize)| {
            let socket = side.engine(*manager).socket();
            let image = side.image.clone();
            let prefix = format!("{prefix}-{manager}-{client}");
            let stop = stop.clone();
            let newest = newest.clone();
            std::thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
                runtime.block_on(write(socket, image, prefix, &stop, &newest))
            })
        };
        let clients = managers.iter().cycle().take(clients).enumerate().map(start).collect();
        Self { stop, newest, clients }
    }

    /// Waits until a write is accepted that started after an event.
    pub(super) fn await_write_after(&self, event: Instant) -> Result<()> {
        wait("an accepted write", ACCEPTANCE_TIMEOUT, PAUSE, || {
            Ok((*self.newest.lock() > Some(event)).then_some(()))
        })
    }

    /// Stops the clients and returns all their attempts.
    pub(super) fn end(mut self) -> Result<Vec<Attempt>> {
        self.stop.store(true, Ordering::Relaxed);
        let mut attempts = Vec::new();
        for client in self.clients.drain(..) {
            attempts.extend(client.join().map_err(|_| anyhow!("a client panicked"))??);
        }
        Ok(attempts)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

async fn write(
    socket: PathBuf,
    image: String,
    prefix: String,
    stop: &AtomicBool,
    newest: &Mutex<Option<Instant>>,
) -> Result<Vec<Attempt>> {
    let mut connection = Connection::open(&socket).await?;
    let mut attempts = Vec::new();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("{prefix}-{number}");
        let body = serde_json::to_vec(&spec(&name, &image, 0))?;
        let started = Instant::now();
        let answer = connection.send(Method::POST, "/services/create", body.into());
        let answer = timeout(ATTEMPT_TIMEOUT, answer).await;
        let ended = Instant::now();
        let refusal = match answer {
            Ok(Ok(_)) => None,
            Ok(Err(error)) => Some(format!("{error:#}")),
            Err(_) => {
                // Otherwise a late answer would be taken for the answer to the next request.
                connection = Connection::open(&socket).await?;
                Some("no answer".into())
            }
        };
        if refusal.is_none() {
            let mut newest = newest.lock();
            *newest = newest.max(Some(started));
        }
        sleep(if refusal.is_none() { PAUSE } else { REFUSED_PAUSE }).await;
        attempts.push(Attempt { name, started, ended, refusal });
    }
    Ok(attempts)
}

/// The services whose creation was acknowledged.
#[derive(Default)]
pub(super) struct Acknowledged(BTreeSet<String>);

impl Acknowledged {
    /// Records the accepted attempts.
    pub(super) fn note(&mut self, attempts: Vec<Attempt>) {
        let accepted = attempts.into_iter().filter(Attempt::is_accepted);
        self.0.extend(accepted.map(|attempt| attempt.name));
    }

    /// Fails if any manager lacks one of the services, or has them only because it recovered from a failure of Raft.
    pub(super) fn check(&self, side: &Side) -> Result<()> {
        for index in 0..side.len() {
            let log = side.managers()[index].log();
            ensure!(!log.contains("raft member failed"), "Raft failed on manager {index}");
            let kept = services(side, index)?;
            let lost: Vec<&String> = self.0.difference(&kept).collect();
            ensure!(lost.is_empty(), "acknowledged services that manager {index} lost: {lost:?}");
        }
        crate::table::progress(&format!("all {} acknowledged writes are kept", self.0.len()));
        Ok(())
    }
}

/// Returns the names of all services that a manager has.
fn services(side: &Side, index: usize) -> Result<BTreeSet<String>> {
    let services = side.client(index)?.get("/services")?;
    let services = services.as_array().context("no list of services")?.iter();
    let name = |service: &Value| service["Spec"]["Name"].as_str().map(str::to_owned);
    Ok(services.filter_map(name).collect())
}
