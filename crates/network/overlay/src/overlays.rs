//! The handle of a node's overlay networks. It runs one change at a time, each to its end even if its caller gives up.

mod routing_watch;
mod watcher;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use swarm_base::Backoff;
use swarm_dns::Supervisor;
use swarm_network::{AttachRequest, Attachment};
use swarm_proto::endpoints::Frame;
use swarm_proto::id::{ContainerId, NetworkId};
use swarm_proto::proxy::Backends;
use swarm_proto::v1::Network;
use swarm_wireguard::Launch;
use tokio::sync::{Mutex, Notify, OnceCell, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use crate::kernel::encryption::Encryption;
use crate::links::file::SwitchFile;
use crate::node_number::NodeNumber;
use crate::path_check::{self, PathReport};
use crate::shared::SharedNetworks;
use crate::state::OverlayState;
use crate::stock_check::StockSurvey;
use crate::{Error, Result, Summary, Support};
use routing_watch::RoutingWatches;

/// The directory of the relay's socket. No network has such an ID.
const RELAY_DIRECTORY: &str = "relay.process";

/// The name of the file with the links that are switching. It lies beside the node's key.
const SWITCH_FILE: &str = "links.json";

/// How long a container waits until its address is free and its network works.
const ADDRESS_MAX: Duration = Duration::from_secs(5);

/// How much longer it waits for the managers' record of its address. The record usually arrives with the task, but a
/// slow machine needs seconds for each frame before it.
const CONFIRMATION_MAX: Duration = Duration::from_secs(15);

/// How long an unhealthy task waits for the managers before it stops anyway.
const DRAIN_MAX: Duration = Duration::from_secs(2);

/// The pause before a network that failed is set up again. It doubles while networks keep failing.
const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// The overlay networks of this node. Clones share them, and dropping the last one leaves the kernel as it is.
#[derive(Debug, Clone)]
pub struct Overlays {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    directory: PathBuf,
    key_path: PathBuf,
    state: Arc<Mutex<OverlayState>>,
    shared: SharedNetworks,
    dns: OnceLock<Supervisor>,
    support: OnceCell<Support>,
    /// Signals the end of every change.
    changed: watch::Sender<()>,
    /// Signals that a network has failed.
    failed: Arc<Notify>,
    routing_watches: RoutingWatches,
}

impl Overlays {
    /// Reads the state in a directory that lasts until the next boot and is closed to other users. The node's private
    /// key is at `key_path`, and must last longer. [`Overlays::restore`] must follow.
    pub fn open(directory: PathBuf, key_path: PathBuf) -> Self {
        let state = OverlayState::load(directory.clone());
        let inner = Inner {
            directory,
            key_path,
            shared: state.shared.clone(),
            state: Arc::new(Mutex::new(state)),
            dns: OnceLock::new(),
            support: OnceCell::new(),
            changed: watch::Sender::default(),
            failed: Arc::default(),
            routing_watches: RoutingWatches::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Removes from the kernel the networks that a daemon has left, and that no container uses. Blocks.
    pub fn remove_leftovers(directory: PathBuf) {
        swarm_network::relay::stop(&directory.join(RELAY_DIRECTORY));
        OverlayState::load(directory).clear();
    }

    /// Takes over the networks of the previous daemon. Only these pairs of a network's ID and a container's ID stay
    /// connected. `launch` starts the WireGuard process when a network needs it, and `launch_relay` the relay.
    pub async fn restore(
        &self,
        kept: BTreeSet<(NetworkId, ContainerId)>,
        dns: Supervisor,
        launch: Launch,
        launch_relay: Launch,
    ) -> Result<()> {
        self.inner.dns.get_or_init(|| dns);
        tokio::spawn(retry(Arc::downgrade(&self.inner), self.inner.failed.clone()));
        self.watch_host_routing();
        let encryption =
            Encryption::new(&self.inner.directory, self.inner.key_path.clone(), launch);
        let relay = self.inner.directory.join(RELAY_DIRECTORY);
        let relay = swarm_network::relay::Supervisor::start(relay, launch_relay);
        self.change(move |state| state.relay = Some(relay)).await?;
        let switches = self.inner.key_path.with_file_name(SWITCH_FILE);
        self.change(move |state| state.restore(&kept, encryption, SwitchFile::open(switches)))
            .await?;
        self.watch_all_routing().await;
        Ok(())
    }

    /// What this machine lacks. The first call starts the probe, which runs to its end even if the caller gives up.
    pub async fn support(&self) -> &Support {
        if self.known_support().is_none() {
            // A second probe beside an abandoned one would use the same namespace, and they would make each other fail.
            let overlays = self.clone();
            let probing = tokio::spawn(async move {
                overlays.probe_once().await;
            });
            let _ = probing.await;
        }
        self.probe_once().await
    }

    async fn probe_once(&self) -> &Support {
        let directory = self.inner.directory.clone();
        let key_path = self.inner.key_path.clone();
        let probe = async || {
            spawn_blocking(move || Support::probe(&directory, &key_path)).await.unwrap_or_default()
        };
        self.inner.support.get_or_init(probe).await
    }

    /// The result of [`Overlays::support`], if it was called.
    pub fn known_support(&self) -> Option<&Support> {
        self.inner.support.get()
    }

    /// Applies a frame to the kernel and to the DNS server. A network that fails is retried in the background.
    pub async fn apply(&self, frame: Frame) -> Result<()> {
        self.change(move |state| state.apply(frame)).await
    }

    /// Frames that add up to all that were applied, also by earlier daemons.
    pub async fn frames(&self) -> [Frame; 2] {
        self.inner.state.lock().await.frames()
    }

    /// For a node that leaves: removes each network as soon as no container uses it, and then WireGuard.
    pub async fn clear(&self) -> Result<()> {
        self.change(OverlayState::clear).await
    }

    /// Refuses new connections to this node's ingress ports from now on, so that load balancers turn to other nodes.
    pub async fn close_ingress(&self) -> Result<()> {
        self.change(OverlayState::close_ingress).await?
    }

    /// The networks that the node follows.
    pub fn networks(&self) -> Vec<Arc<Network>> {
        let entries = self.inner.shared.lock();
        let followed = entries.values().filter(|entry| !entry.is_retired);
        followed.filter_map(|entry| entry.definition.clone()).collect()
    }

    /// The networks that containers on this node are connected to, whether or not the node still follows them.
    pub fn used_networks(&self) -> Vec<Arc<Network>> {
        let entries = self.inner.shared.lock();
        let used = entries.values().filter(|entry| !entry.locals.is_empty());
        used.filter_map(|entry| entry.definition.clone()).collect()
    }

    /// A network that the node follows, or that a container still uses.
    pub fn network(&self, id: &str) -> Option<Arc<Network>> {
        self.inner.shared.lock().get(id)?.definition.clone()
    }

    /// The endpoints of a container, by the IDs of their networks.
    pub fn endpoints(&self, container: &str) -> Vec<(NetworkId, Attachment)> {
        let entries = self.inner.shared.lock();
        let endpoints = entries.iter().filter_map(|(id, entry)| {
            let local =
                entry.locals.values().find(|local| local.container_id.as_str() == container)?;
            Some((id.clone(), local.attachment.clone()))
        });
        endpoints.collect()
    }

    /// The containers on a network, by their IDs.
    pub fn attachments(&self, network: &str) -> Vec<(ContainerId, Attachment)> {
        let locals = self.inner.shared.locals(network);
        locals
            .values()
            .map(|local| (local.container_id.clone(), local.attachment.clone()))
            .collect()
    }

    /// Waits for a limited time until a container can take an address. From then on, the node knows all that the managers
    /// knew when they gave it the address.
    pub async fn await_address(&self, network: &str, address: Ipv4Addr) -> Result<()> {
        let confirmed = |state: &OverlayState| state.confirmed(network, address).map(drop);
        self.await_state(ADDRESS_MAX, |state| confirmed(state).is_ok()).await;
        let is_decided =
            |state: &OverlayState| !matches!(confirmed(state), Err(Error::Unconfirmed(_)));
        self.await_state(CONFIRMATION_MAX, is_decided).await;
        confirmed(&*self.inner.state.lock().await)
    }

    /// Waits for a moment until the managers tell the nodes to send no new connections to an address.
    pub async fn await_drain(&self, network: &str, address: Ipv4Addr) {
        self.await_state(DRAIN_MAX, |state| !state.is_announced(network, address)).await;
    }

    /// Connects a container after [`Overlays::await_address`]. On the ingress network, this must come after
    /// the container's other networks. After an error nothing is left.
    pub async fn attach(
        &self,
        network: &str,
        address: Ipv4Addr,
        request: AttachRequest,
    ) -> Result<Attachment> {
        let network = network.to_owned();
        self.run_to_end(|overlays| async move {
            let container = request.container_id.clone();
            let netns = request.netns.clone();
            let attachment =
                overlays.change(move |state| state.attach(&network, address, &request)).await??;
            overlays.watch_routing(container.into(), netns, false).await;
            Ok(attachment)
        })
        .await
    }

    /// Disconnects a container. Does nothing if it is not connected.
    pub async fn detach(&self, network: &str, container: &str) -> Result<()> {
        let network = network.to_owned();
        let container = container.to_owned();
        self.run_to_end(|overlays| async move {
            let id = container.clone();
            let unused = overlays.change(move |state| state.detach(&network, &id)).await?;
            overlays.unwatch_routing(&container);
            let Some(link) = unused else { return Ok(()) };
            spawn_blocking(|| link.delete()).await.map_err(|_| Error::Interrupted)?
        })
        .await
    }

    /// Says whether a container is healthy and wanted. This node acts on it before the managers confirm it.
    pub async fn set_ready(&self, container: &str, is_ready: bool) -> Result<()> {
        if self.endpoints(container).is_empty() {
            return Ok(());
        }
        let container = container.to_owned();
        self.change(move |state| state.set_ready(&container, is_ready)).await
    }

    /// The nodes and services of a network, if this node has it.
    pub async fn summary(&self, network: &str) -> Option<Summary> {
        self.inner.state.lock().await.summary(network)
    }

    /// The tasks to which the HTTP proxy may send new requests, if this node has that ingress network.
    ///
    /// A node that has lost the leader and all its peers is isolated, and has only its own tasks. Silent peers alone may all
    /// have died, and without a leader the peers still serve.
    pub async fn http_backends(&self, network: &str, has_lost_leader: bool) -> Option<Backends> {
        self.inner.state.lock().await.http_backends(network, has_lost_leader)
    }

    /// Signals the end of every change.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.inner.changed.subscribe()
    }

    /// What may be wrong at present.
    pub async fn symptoms(&self) -> crate::Symptoms {
        self.inner.state.lock().await.symptoms()
    }

    /// How the kernel and the DNS server differ from a snapshot, as one sentence for each difference.
    pub async fn check(&self, snapshot: Frame) -> Result<Vec<String>> {
        let mut all = Vec::new();
        for mut checked in self.change(move |state| state.check(snapshot)).await? {
            if let Some(dns) = self.inner.dns.get().filter(|_| !checked.containers.is_empty()) {
                let containers = checked.containers.into_iter().map(String::from).collect();
                checked
                    .differences
                    .extend(dns.compare(&checked.id, checked.zone, containers).await);
            }
            all.extend(
                checked.differences.iter().map(|text| format!("network {}: {text}", checked.name)),
            );
        }
        Ok(all)
    }

    /// The upstream name servers that fail the node's containers.
    pub fn name_server_faults(&self) -> Vec<swarm_dns::Fault> {
        self.inner.dns.get().map_or_default(Supervisor::faults)
    }

    /// Sends probes to other nodes, except those with these numbers.
    pub async fn check_paths(&self, absent: &[u32]) -> Result<PathReport> {
        let absent = absent.iter().copied().map(NodeNumber::of).collect();
        let (surveys, lacks_address) =
            self.change(move |state| (state.surveys(&absent), state.lacks_address())).await?;
        let probed = spawn_blocking(move || path_check::run(&surveys)).await;
        Ok(PathReport { faults: probed.map_err(|_| Error::Interrupted)??, lacks_address })
    }

    /// Pings the nodes that are known from Docker's gossip. Returns a sentence for each that does not answer.
    pub async fn check_stock_paths(&self) -> Result<Vec<String>> {
        let surveys = self.inner.state.lock().await.stock_surveys();
        let run = move || surveys.iter().flat_map(StockSurvey::run).collect();
        spawn_blocking(run).await.map_err(|_| Error::Interrupted)
    }

    /// Waits until a condition holds, or until the time is over.
    async fn await_state(&self, time_max: Duration, condition: impl Fn(&OverlayState) -> bool) {
        let deadline = Instant::now() + time_max;
        let mut changed = self.inner.changed.subscribe();
        while !condition(&*self.inner.state.lock().await)
            && timeout_at(deadline, changed.changed()).await.is_ok()
        {}
    }

    /// Runs several steps, even if the caller gives up between them.
    async fn run_to_end<T: Send + 'static, F>(&self, steps: impl FnOnce(Self) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        tokio::spawn(steps(self.clone())).await.map_err(|_| Error::Interrupted)?
    }

    /// Runs blocking work on the state. The DNS server follows the kernel, so that no name precedes its route.
    async fn change<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut OverlayState) -> T + Send + 'static,
    ) -> Result<T> {
        let inner = self.inner.clone();
        let change = async move {
            let mut state = inner.state.clone().lock_owned().await;
            let (result, mut state) = spawn_blocking(move || (work(&mut state), state)).await?;
            for change in std::mem::take(&mut state.zone_changes) {
                let Some(dns) = inner.dns.get() else { break };
                // The supervisor keeps the change for the next server.
                if let Err(error) = dns.change(change).await {
                    tracing::warn!(%error, "the DNS server missed a change");
                }
            }
            if state.has_failures() {
                inner.failed.notify_one();
            }
            watcher::ensure(&inner, &mut state);
            inner.changed.send_replace(());
            Ok(result)
        };
        tokio::spawn(change).await.flatten().map_err(|_| Error::Interrupted)
    }
}

async fn retry(inner: Weak<Inner>, failed: Arc<Notify>) {
    let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MAX);
    loop {
        failed.notified().await;
        sleep(backoff.next_delay()).await;
        let Some(inner) = inner.upgrade() else { return };
        let has_failures = Overlays { inner }.change(OverlayState::retry).await.unwrap_or(false);
        if !has_failures {
            backoff.reset();
        }
    }
}
