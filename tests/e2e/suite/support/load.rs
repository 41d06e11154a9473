//! Clients that write while managers fail, to check that every acknowledged write is kept.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use swarm_testkit::{Cluster, Engine, wait_until};

use swarm_e2e::{PATIENCE, services, try_request};

/// The pause between a client's writes. It leaves enough CPU time for elections.
const PAUSE: Duration = Duration::from_millis(20);

/// Clients that create services through each manager in turn, and continue after errors.
pub(crate) struct Load {
    stop: Arc<AtomicBool>,
    /// The start time of the newest accepted write.
    newest: Arc<Mutex<Instant>>,
    clients: Vec<JoinHandle<Written>>,
}

/// The results of the clients.
#[derive(Default)]
pub(crate) struct Written {
    acknowledged: Vec<Write>,
    /// The longest time until an answer.
    pub(crate) longest: Duration,
}

/// A service whose creation was acknowledged.
struct Write {
    name: String,
    started: Instant,
    accepted: Instant,
}

impl Load {
    /// Starts `clients` clients. The names of their services begin with `prefix`.
    pub(crate) fn start(cluster: &Cluster, prefix: &str, clients: usize) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let newest = Arc::new(Mutex::new(Instant::now()));
        let sockets: Vec<PathBuf> = cluster.daemons().iter().map(Engine::socket).collect();
        let start = |client| {
            let sockets = sockets.clone();
            let stop = stop.clone();
            let newest = newest.clone();
            let prefix = format!("{prefix}{client}");
            std::thread::spawn(move || write(&sockets, client, &prefix, &stop, &newest))
        };
        Self { clients: (0..clients).map(start).collect(), stop, newest }
    }

    /// Waits until a write is accepted that started after an event. Does not query the managers, so it adds no load.
    #[track_caller]
    pub(crate) fn await_write_after(&self, event: Instant) {
        wait_until(PATIENCE, "a write to be accepted", || {
            (*self.newest.lock() > event).then_some(())
        });
    }

    /// Stops the clients and returns their results.
    pub(crate) fn end(self) -> Written {
        self.stop.store(true, Ordering::Relaxed);
        self.clients.into_iter().fold(Written::default(), |mut all, client| {
            let one = client.join().expect("a client");
            all.acknowledged.extend(one.acknowledged);
            all.longest = all.longest.max(one.longest);
            all
        })
    }
}

fn write(
    sockets: &[PathBuf],
    client: usize,
    prefix: &str,
    stop: &AtomicBool,
    newest: &Mutex<Instant>,
) -> Written {
    let mut written = Written::default();
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let name = format!("{prefix}-{number}");
        let started = Instant::now();
        if post_empty_service(&sockets[(client + number) % sockets.len()], &name) == Some(201) {
            let mut newest = newest.lock();
            *newest = started.max(*newest);
            written.acknowledged.push(Write { name, started, accepted: Instant::now() });
        }
        written.longest = written.longest.max(started.elapsed());
        std::thread::sleep(PAUSE);
    }
    written
}

/// Creates a service without replicas. Returns the status, if there was an answer.
fn post_empty_service(socket: &Path, name: &str) -> Option<u16> {
    let body = format!(
        r#"{{"Name":"{name}","Mode":{{"Replicated":{{"Replicas":0}}}},"TaskTemplate":{{"ContainerSpec":{{"Image":"x"}}}}}}"#
    );
    try_request(socket, "POST", "/services/create", body.as_bytes())
}

impl Written {
    /// Returns the number of acknowledged writes.
    pub(crate) fn count(&self) -> usize {
        self.acknowledged.len()
    }

    /// Returns the time from each event to the first accepted write that started after it, sorted.
    #[track_caller]
    pub(crate) fn first_after(&self, events: &[Instant]) -> Vec<Duration> {
        let first = |event: &Instant| {
            let after = self.acknowledged.iter().filter(|write| write.started > *event);
            after.map(|write| write.accepted - *event).min().expect("a write was accepted")
        };
        let mut times: Vec<Duration> = events.iter().map(first).collect();
        times.sort_unstable();
        times
    }

    /// Fails if any manager lacks an acknowledged write.
    #[track_caller]
    pub(crate) fn assert_kept(&self, cluster: &Cluster) {
        for daemon in cluster.daemons() {
            let kept = services(daemon);
            for Write { name, .. } in &self.acknowledged {
                assert!(kept.binary_search(name).is_ok(), "{name} is lost");
            }
        }
    }
}
