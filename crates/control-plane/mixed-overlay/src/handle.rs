//! Takes what the agent learns, and keeps the node's overlay networks equal to the merged result.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Once};
use std::time::Duration;

use parking_lot::Mutex;
use swarm_gossip::PORT;
use swarm_overlay::{Error, Overlays, Result};
use swarm_proto::endpoints::Frame;
use swarm_proto::network::Feature;
use swarm_proto::reports::SilentPeer;
use swarm_proto::v1::{SessionMessage, Task, TaskStatus};
use swarm_task_rules::endpoints::places;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::{sleep, timeout};

use crate::gossiper::{Gossiper, Links};
use crate::merge::{Heard, introduce, merge, merge_outdated};
use crate::own_tasks::OwnTasks;
use crate::settings::{Addresses, Saved, Settings};
use crate::tables::Tables;

/// How long the first container on a network waits for the names of the other nodes.
const NAMES_MAX: Duration = Duration::from_secs(2);
/// How long a task keeps running after the gossip was told that it stops, as on stock engines.
const WITHDRAWAL: Duration = Duration::from_secs(2);
/// The pause before a port that is in use is tried again.
const BIND_PAUSE: Duration = Duration::from_secs(1);

/// The overlay networks of a member of a swarm. Clones share them.
#[derive(Clone)]
pub struct MixedOverlays(Arc<Inner>);

type AddressSource = Box<dyn Fn() -> Addresses + Send>;

struct Inner {
    overlays: Overlays,
    path: PathBuf,
    addresses: Mutex<Option<AddressSource>>,
    situation: watch::Sender<Situation>,
    tasks: watch::Sender<OwnTasks>,
    heard: watch::Sender<Heard>,
    /// The stock engines that answer in the gossip.
    reached: Mutex<Vec<SocketAddr>>,
    /// Why the node can't take part in the gossip.
    fault: Mutex<Option<String>>,
    /// Exists while the swarm is mixed. It is locked until the kernel has a change.
    merger: Arc<tokio::sync::Mutex<Option<Merger>>>,
    started: Once,
}

/// What the node knows of its swarm.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Situation {
    settings: Option<Settings>,
    is_mixed: bool,
    /// Only our leaders record that the node is one of ours.
    is_recognised: bool,
    has_stock_leader: bool,
    /// Whether our leader's frames arrive.
    has_frames: bool,
    /// Where our leader has last seen new stock engines.
    pub(crate) stock_engines: Vec<SocketAddr>,
}

struct Merger {
    /// The sum of the frames of our leader. It stays while no manager can be reached.
    stream: Tables,
    applied: Tables,
}

type Guard = OwnedMutexGuard<Option<Merger>>;

impl Situation {
    /// The settings, if the node takes part in the gossip.
    pub(crate) fn gossip(&self) -> Option<&Settings> {
        self.settings.as_ref().filter(|_| self.is_mixed)
    }
}

impl MixedOverlays {
    /// The file at `path` must last until the next boot, in a directory that is closed to other users.
    pub fn new(overlays: Overlays, path: PathBuf) -> Self {
        let (addresses, situation, tasks, heard, reached, fault, merger) = Default::default();
        let started = Once::new();
        Self(Arc::new(Inner {
            overlays,
            path,
            addresses,
            situation,
            tasks,
            heard,
            reached,
            fault,
            merger,
            started,
        }))
    }

    /// Continues the gossip of the previous daemon, if there was any. The node's tasks must be assigned by now.
    pub async fn join(&self, addresses: impl Fn() -> Addresses + Send + 'static) {
        *self.0.addresses.lock() = Some(Box::new(addresses));
        if let Some(saved) = Saved::load(&self.0.path) {
            self.change(|situation| _ = situation.settings.get_or_insert(saved.settings));
            self.set_mixed(&mut self.lock().await, true).await;
        }
        self.0.started.call_once(|| drop(tokio::spawn(self.clone().run())));
    }

    /// Leaves the gossip. Then it removes each network as soon as no container uses it.
    pub async fn leave(&self) -> Result<()> {
        self.leave_gossip().await;
        self.0.situation.send_replace(Situation::default());
        self.0.tasks.send_replace(OwnTasks::default());
        self.0.overlays.clear().await
    }

    /// Leaves the gossip until the next session, and keeps the networks as they are.
    pub async fn leave_gossip(&self) {
        self.set_mixed(&mut self.lock().await, false).await;
    }

    /// Takes the keys and the managers' addresses from a message of the session.
    pub fn observe(&self, message: &SessionMessage) {
        let addresses = self.0.addresses.lock().as_ref().map_or_default(|source| source());
        let settings = Settings::of(message, addresses, self.esp_error().is_none());
        self.change(|situation| {
            situation.settings = settings.or(situation.settings.take());
            if let Some(node) = &message.node {
                situation.is_recognised = node.status.as_ref().is_some_and(|status| status.swift);
            }
        });
    }

    /// Follows the managers' version of a task of this node.
    pub fn assign(&self, task: &Task) {
        self.0.tasks.send_if_modified(|tasks| tasks.assign(task));
    }

    /// Follows the node's own status of a task.
    pub fn report(&self, task_id: &str, status: &TaskStatus) {
        self.0.tasks.send_if_modified(|tasks| tasks.report(task_id, status));
    }

    /// Withdraws a task that the managers no longer assign to this node.
    pub fn unassign(&self, task_id: &str) {
        self.0.tasks.send_if_modified(|tasks| tasks.unassign(task_id));
    }

    /// Forgets a task whose container is gone.
    pub fn forget(&self, task_id: &str) {
        self.0.tasks.send_if_modified(|tasks| tasks.forget(task_id));
    }

    /// Applies a frame of our leader to the kernel and to the DNS server.
    pub async fn apply(&self, frame: Frame) -> Result<()> {
        if frame.is_snapshot || !frame.stock_addresses.is_empty() {
            let addresses = frame.stock_addresses.iter().filter_map(|it| it.parse().ok());
            self.change(|it| {
                it.stock_engines = addresses.map(|ip: IpAddr| (ip, PORT).into()).collect()
            });
        }
        let mut guard = self.lock().await;
        if frame.is_snapshot {
            self.change(|situation| {
                situation.has_stock_leader = false;
                situation.has_frames = true;
            });
            self.set_mixed(&mut guard, frame.has_stock_engines).await;
        }
        let Some(merger) = &mut *guard else { return self.0.overlays.apply(frame).await };
        merger.stream.apply(frame);
        self.reconcile(guard).await
    }

    /// Records that the stream of frames has ended.
    pub fn end_frames(&self) {
        self.change(|situation| situation.has_frames = false);
    }

    /// Serves the networks while the leader sends no frames. That is a stock engine, or a version of ours without overlay
    /// networks.
    pub async fn follow_without_frames(&self) -> ! {
        let mut situation = self.0.situation.subscribe();
        loop {
            let is_stock = !situation.borrow_and_update().is_recognised;
            let mut guard = self.lock().await;
            self.change(|situation| situation.has_stock_leader = is_stock);
            self.set_mixed(&mut guard, is_stock).await;
            guard.iter_mut().for_each(|merger| merger.stream = Tables::default());
            // It fails only if the daemon ends.
            let _ = self.reconcile(guard).await;
            let _ = situation.wait_for(|situation| situation.is_recognised == is_stock).await;
        }
    }

    /// How the node differs from a snapshot of our leader together with the gossip, as one sentence for each difference.
    pub async fn check(&self, mut snapshot: Frame) -> Result<Vec<String>> {
        let mut guard = self.lock().await;
        let repairs = snapshot.repairs;
        let named = snapshot.stock_addresses.iter().filter_map(|it| it.parse().ok()).collect();
        if let Some(merger) = &mut *guard {
            let stream = Tables::of([snapshot]);
            // The kernel may not have the latest gossip yet, so the comparison takes what it was last given.
            let merged = self.merged(&stream, &Heard::new(), &merger.applied);
            snapshot = merged.snapshot();
            if repairs {
                *merger = Merger { stream, applied: merged };
            }
        }
        if repairs {
            self.0.overlays.apply(snapshot.clone()).await?;
        }
        let mut differences = self.0.overlays.check(snapshot).await?;
        let fault = self.0.fault.lock().clone();
        differences.extend(
            fault.map_or_else(|| unreached(&named, &self.0.reached.lock()), |fault| vec![fault]),
        );
        drop(guard);
        differences.extend(self.0.overlays.check_stock_paths().await?);
        Ok(differences)
    }

    /// What may be wrong with the networks and the gossip at present.
    pub async fn symptoms(&self) -> swarm_overlay::Symptoms {
        let mut symptoms = self.0.overlays.symptoms().await;
        let situation = self.0.situation.borrow();
        if situation.gossip().is_some() {
            symptoms.errors.extend(self.0.fault.lock().clone());
            let named = situation.stock_engines.iter().map(SocketAddr::ip).collect();
            let peer = |address: IpAddr| SilentPeer {
                address: address.to_string(),
                port: PORT.into(),
                ..SilentPeer::default()
            };
            symptoms
                .silent_peers
                .extend(silent(&named, &self.0.reached.lock()).into_iter().map(peer));
        }
        symptoms
    }

    /// Why this node can't have the networks of a task that a stock leader has given it.
    pub fn refusal(&self, task: &Task) -> Option<String> {
        let esp_error = self.esp_error();
        let feature =
            places(task).find_map(|place| place.network.unshared_feature(esp_error.is_none()));
        let feature = feature.filter(|_| self.0.situation.borrow().has_stock_leader)?;
        let cause = esp_error.filter(|_| feature == Feature::Encryption);
        let cause = cause.unwrap_or("the leader is a Docker Engine");
        Some(format!("{} not available on this node: {cause}", feature.name()))
    }

    /// Waits for a moment until the node knows the names that stock engines have on one of its networks.
    pub async fn await_names(&self, network: &str) {
        let definition = self.0.overlays.network(network);
        let has_names = |settings: &Settings| {
            definition.is_none_or(|it| settings.shares(&it) && !it.is_ingress())
        };
        if !self.0.situation.borrow().gossip().is_some_and(has_names) {
            return;
        }
        let is_complete = |heard: &Heard| heard.get(network).is_some_and(|it| it.is_complete);
        let mut heard = self.0.heard.subscribe();
        let _ = timeout(NAMES_MAX, async { heard.wait_for(is_complete).await.map(drop) }).await;
        let _ = self.reconcile(self.lock().await).await;
    }

    /// Gives nodes that depend on the gossip the time to send no more connections to a task that is about to stop.
    pub async fn await_withdrawal(&self, task_id: &str) {
        if !self.0.situation.borrow().is_mixed {
            return;
        }
        let networks = self.0.tasks.borrow().networks_of_running(task_id);
        let has_listeners = self.lock().await.as_ref().is_some_and(|merger| {
            let tables = networks.iter().filter_map(|id| merger.applied.networks.get(id));
            tables.flat_map(|table| table.endpoints.values()).any(|record| record.mac != 0)
        });
        if has_listeners {
            sleep(WITHDRAWAL).await;
        }
    }

    /// The node has probed its kernel before its first session.
    fn esp_error(&self) -> Option<&str> {
        let error = &self.0.overlays.known_support()?.esp_error;
        Some(error.as_str()).filter(|error| !error.is_empty())
    }

    async fn lock(&self) -> Guard {
        self.0.merger.clone().lock_owned().await
    }

    fn change(&self, change: impl FnOnce(&mut Situation)) {
        self.0.situation.send_if_modified(|situation| {
            let before = situation.clone();
            change(situation);
            *situation != before
        });
    }

    async fn set_mixed(&self, merger: &mut Guard, is_mixed: bool) {
        if !is_mixed {
            **merger = None;
        } else if merger.is_none() {
            let applied = Tables::of(self.0.overlays.frames().await);
            **merger = Some(Merger { stream: applied.clone().without_gossip(), applied });
        }
        self.change(|situation| situation.is_mixed = is_mixed);
    }

    fn merged(&self, stream: &Tables, heard: &Heard, before: &Tables) -> Tables {
        let situation = self.0.situation.borrow().clone();
        let keys = situation.settings.as_ref().map_or(&[][..], |settings| &settings.ipsec_keys);
        let base = match &situation.settings {
            _ if stream.is_numbered() && !situation.has_frames => {
                return merge_outdated(introduce(stream.clone(), keys), heard, before);
            }
            _ if stream.is_numbered() => stream.clone(),
            Some(settings) => self.0.tasks.borrow().tables(settings),
            None => return before.clone(),
        };
        merge(introduce(base, keys), heard, before)
    }

    /// Runs to its end even if the caller gives up, since each frame builds on the one before.
    async fn reconcile(&self, mut guard: Guard) -> Result<()> {
        let Some(merger) = &mut *guard else { return Ok(()) };
        let merged = self.merged(&merger.stream, &self.0.heard.borrow(), &merger.applied);
        let frame = merged.changes_since(&merger.applied);
        if frame == Frame::default() {
            return Ok(());
        }
        merger.applied = merged;
        let overlays = self.0.overlays.clone();
        let applying = tokio::spawn(async move {
            let applied = overlays.apply(frame).await;
            drop(guard);
            applied
        });
        applying.await.map_err(|_| Error::Interrupted)?
    }

    /// Takes part in the gossip whenever the swarm is mixed.
    async fn run(self) {
        let mut situation = self.0.situation.subscribe();
        while situation.wait_for(|it| it.gossip().is_some()).await.is_ok() {
            tokio::select! {
                () = Box::pin(self.gossip(situation.clone())) => {}
                never = Box::pin(self.follow_changes()) => match never {},
            }
            self.0.heard.send_replace(Heard::new());
            *self.0.fault.lock() = None;
            // The others have been told that this name has left.
            let _ = swarm_base::file::remove(&self.0.path);
        }
    }

    async fn gossip(&self, mut situation: watch::Receiver<Situation>) {
        loop {
            let Some(settings) = situation.borrow_and_update().gossip().cloned() else { return };
            let Inner { path, tasks, heard, reached, .. } = &*self.0;
            let links = Links {
                path,
                situation: situation.clone(),
                tasks: tasks.subscribe(),
                heard,
                reached,
            };
            let error = match Gossiper::open(settings, links).await {
                Ok(gossiper) => {
                    *self.0.fault.lock() = None;
                    return gossiper.run().await;
                }
                Err(error) => error,
            };
            let fault = format!(
                "the node can't open port {PORT} for the gossip with Docker Engines: {error}"
            );
            if self.0.fault.lock().replace(fault.clone()).is_none() {
                tracing::error!("{fault}");
            }
            sleep(BIND_PAUSE).await;
        }
    }

    async fn follow_changes(&self) -> ! {
        let mut situation = self.0.situation.subscribe();
        let mut tasks = self.0.tasks.subscribe();
        let mut heard = self.0.heard.subscribe();
        loop {
            let _ = self.reconcile(self.lock().await).await;
            // This handle keeps the senders.
            let _ = tokio::select! {
                changed = situation.changed() => changed,
                changed = tasks.changed() => changed,
                changed = heard.changed() => changed,
            };
        }
    }
}

/// A sentence for each engine that the leader has named, and that is not in the gossip.
fn unreached(named: &BTreeSet<IpAddr>, reached: &[SocketAddr]) -> Vec<String> {
    let missing = silent(named, reached).into_iter();
    let sentence = |at| {
        format!(
            "no answer from the Docker Engine at {at}, port {PORT}: a firewall probably drops the packets"
        )
    };
    missing.map(sentence).collect()
}

/// The stock engines that the leader has named, and that don't answer in the gossip.
fn silent(named: &BTreeSet<IpAddr>, reached: &[SocketAddr]) -> Vec<IpAddr> {
    let reached: BTreeSet<IpAddr> = reached.iter().map(SocketAddr::ip).collect();
    // An engine may gossip at another address than the one that the leader sees.
    named.difference(&reached).copied().filter(|_| reached.len() < named.len()).collect()
}
