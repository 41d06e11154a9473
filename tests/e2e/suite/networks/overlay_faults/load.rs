//! Clients that repeat a request in the background, and record each one that fails.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::site::{PORT, Site, ensure, eventually};
use super::truth::Service;
use crate::support::probe::{Answer, Place};

/// The pause of each client between two requests.
pub(super) const PAUSE: Duration = Duration::from_millis(20);

/// Dropping it stops the clients.
pub(super) struct Load {
    pause: Duration,
    shared: Arc<Shared>,
    /// Each client's thread and its number of requests.
    clients: Vec<(JoinHandle<()>, Arc<AtomicUsize>)>,
}

#[derive(Default)]
struct Shared {
    is_over: AtomicBool,
    failures: Mutex<Vec<String>>,
    slowest: Mutex<Duration>,
}

impl Load {
    pub(super) fn new(pause: Duration) -> Self {
        Self { pause, shared: Arc::default(), clients: Vec::new() }
    }

    /// Starts a client.
    pub(super) fn add(
        &mut self,
        name: String,
        mut request: impl FnMut() -> io::Result<()> + Send + 'static,
    ) {
        let shared = self.shared.clone();
        let pause = self.pause;
        let count = Arc::new(AtomicUsize::new(0));
        let made = count.clone();
        let work = move || {
            while !shared.is_over.load(Relaxed) {
                let start = Instant::now();
                if let Err(error) = request() {
                    shared.failures.lock().push(format!("{name}: {error}"));
                }
                let mut slowest = shared.slowest.lock();
                *slowest = start.elapsed().max(*slowest);
                drop(slowest);
                made.fetch_add(1, Relaxed);
                std::thread::sleep(pause);
            }
        };
        self.clients.push((std::thread::spawn(work), count));
    }

    /// Opens a new connection for each request, which a task of this service must answer.
    pub(super) fn connections(&mut self, route: &Route) {
        let route = route.clone();
        self.add(format!("TCP {}", route.name), move || route.verify(route.from.ask(route.to)?));
    }

    /// Sends all requests on one connection.
    pub(super) fn one_connection(&mut self, route: &Route) {
        let connection = route.from.connect(route.to).expect("connect");
        let route = route.clone();
        self.add(format!("open TCP {}", route.name), move || route.verify(connection.ask(1)?));
    }

    /// Sends all requests from one UDP socket. Nothing repeats a datagram, so this client notices every lost packet.
    pub(super) fn datagrams(&mut self, route: &Route) {
        let socket = route.from.udp(route.to).expect("a socket");
        let route = route.clone();
        self.add(format!("UDP {}", route.name), move || route.verify(socket.ask(1)?));
    }

    /// Resolves a name on a node. It must have these addresses, or any if none are given.
    pub(super) fn name(&mut self, site: &Site, node: usize, name: &str, wanted: &[Ipv4Addr]) {
        let caller = site.callers[node].clone();
        let name = name.to_owned();
        let wanted = wanted.to_vec();
        self.add(format!("{name} on node{}", node + 1), move || {
            let found = caller.resolve(&name)?;
            let is_right = !found.is_empty() && (wanted.is_empty() || found == wanted);
            ensure(is_right, || format!("resolves to {found:?}")).map_err(io::Error::other)
        });
    }

    /// Waits until each client has made some more requests, and asserts that none has failed so far.
    #[track_caller]
    pub(super) fn assert_clean(&self, step: &str) {
        let goals: Vec<usize> = self.counts().map(|count| count + 5).collect();
        let failures = || self.shared.failures.lock().clone();
        eventually(|| {
            let has_advanced = self.counts().zip(&goals).all(|(count, goal)| count >= *goal);
            ensure(has_advanced || !failures().is_empty(), || format!("{step}: a client is stuck"))
        });
        let failures = failures();
        let first = &failures[..failures.len().min(20)];
        assert!(failures.is_empty(), "{step}: {} requests failed: {first:#?}", failures.len());
    }

    /// Like [`Load::assert_clean`], and prints the totals.
    #[track_caller]
    pub(super) fn finish(self, what: &str) {
        self.assert_clean(what);
        let slowest = *self.shared.slowest.lock();
        let count: usize = self.counts().sum();
        println!("{what}: {count} requests, none failed, the slowest took {slowest:.0?}");
    }

    fn counts(&self) -> impl Iterator<Item = usize> {
        self.clients.iter().map(|(_, count)| count.load(Relaxed))
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.is_over.store(true, Relaxed);
        for (thread, _) in self.clients.drain(..) {
            let _ = thread.join();
        }
    }
}

/// One way in which a client reaches a service.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) name: String,
    pub(super) from: Place,
    pub(super) to: SocketAddr,
    service: String,
}

impl Route {
    /// From a node's container to the virtual IP, and from outside to the node's published ports.
    pub(super) fn through(site: &Site, node: usize, service: &Service) -> Vec<Self> {
        let route = |from: Place, to: SocketAddr| Self {
            name: format!("to {to} through node{}", node + 1),
            from,
            to,
            service: service.name.clone(),
        };
        let ingress =
            |port: &u16| route(Place::host(&site.outside), site.entry_points(*port)[node]);
        let vip = route(site.callers[node].clone(), (service.vip, PORT).into());
        [vip].into_iter().chain(service.published.iter().map(ingress)).collect()
    }

    /// The routes through all nodes.
    pub(super) fn all(site: &Site, service: &Service) -> Vec<Self> {
        (0..site.callers.len()).flat_map(|node| Self::through(site, node, service)).collect()
    }

    fn verify(&self, Answer { host, .. }: Answer) -> io::Result<()> {
        let is_own = host.rsplit_once('-').is_some_and(|(service, _)| service == self.service);
        ensure(is_own, || format!("{host} answered")).map_err(io::Error::other)
    }
}
