//! Moves the nodes to a new root CA: asks them to renew their certificates, and finishes the rotation when all have.
//!
//! ```text
//!   rotation in the cluster ──> nodes without a certificate of the new root: state ROTATE, a batch at a time
//!                               each renews, and reports its certificate's issuer
//!                           ──> all done: the new root replaces the old one, with new join tokens
//! ```
//!
//! A rotation waits for offline nodes until they return or are removed, because afterwards they would not trust any
//! manager. Mirrors SwarmKit's `rootRotationReconciler`. [`step`] decides what to do. It only reads the store, so a new
//! leader continues where the old one stopped.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use swarm_ca::{CaError, Issuer, JoinToken, RootCa, awaited_nodes};
use swarm_proto::id::NodeId;
use swarm_proto::v1::issuance_status::State;
use swarm_proto::v1::{
    Cluster, IssuanceStatus, JoinTokens, Node, RootCa as RootCaObject, RootRotation,
};
use swarm_store::{Error, Kind, Store, Tables};
use tracing::{debug, info, warn};

/// How many nodes may renew at once, so that the leader still signs for others in the meantime.
const BATCH_MAX: usize = 100;
/// How long to wait for a node to report a new certificate before it is asked again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3);
/// The delay between two checks of the nodes during a rotation.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Completes root rotations while this manager is the leader.
pub struct Rotator {
    store: Store,
    /// When each node was last asked to renew.
    asked_at: HashMap<NodeId, Instant>,
    /// The offline nodes that the rotation waits for, as last logged.
    offline: Vec<String>,
}

/// The next step of a rotation.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// There is no rotation.
    Nothing,
    /// Ask these nodes, if any, to renew. Then wait.
    Ask(Vec<NodeId>),
    /// All nodes have a certificate from the new root.
    Finish(Box<RootRotation>),
}

impl Rotator {
    /// A rotator for this store.
    pub fn new(store: Store) -> Self {
        Self { store, asked_at: HashMap::new(), offline: Vec::new() }
    }

    /// Runs until the future is dropped or this manager loses leadership.
    pub async fn run(mut self) {
        let (mut tables, mut watch) = self.store.view_and_watch(&[Kind::Node, Kind::Cluster]);
        loop {
            self.log_offline(&tables);
            let is_due = |id: &str| {
                self.asked_at.get(id).is_none_or(|asked_at| asked_at.elapsed() >= REPEAT_INTERVAL)
            };
            let outcome = match step(&tables, is_due) {
                Step::Nothing => {
                    self.asked_at.clear();
                    watch.next().await;
                    // Reads the newest state, not the commit's own. Later commits may already have been seen.
                    tables = self.store.view();
                    continue;
                }
                Step::Ask(nodes) => self.ask(nodes).await,
                Step::Finish(rotation) => self.finish(&rotation).await,
            };
            match outcome {
                Err(Error::NotLeader | Error::LeadershipLost) => break,
                Err(error) => warn!(%error, "the rotation of the root CA failed, retrying"),
                Ok(()) => {}
            }
            // A node's report arrives as a commit. Nodes that don't report are asked again.
            let _ = tokio::time::timeout(REPEAT_INTERVAL, watch.next()).await;
            // Handles the reports of many nodes together.
            tokio::time::sleep(CHECK_INTERVAL).await;
            tables = self.store.view();
        }
    }

    /// Logs the offline nodes that the rotation waits for, when they change.
    fn log_offline(&mut self, tables: &Tables) {
        let root = tables.cluster().and_then(|cluster| cluster.root_ca.as_ref());
        let nodes = tables.iter::<Node>().map(|node| &**node);
        let offline = root.map_or_default(|root| awaited_nodes(root, nodes));
        if offline != self.offline && !offline.is_empty() {
            warn!(
                nodes = offline.join(", "),
                "the rotation of the root CA waits for nodes that are down: start them, or remove them from the swarm"
            );
        }
        self.offline = offline;
    }

    async fn ask(&mut self, nodes: Vec<NodeId>) -> Result<(), Error> {
        if nodes.is_empty() {
            return Ok(());
        }
        debug!(nodes = nodes.len(), "asking nodes to renew their certificates");
        let now = Instant::now();
        self.asked_at.extend(nodes.iter().map(|id| (id.clone(), now)));
        self.store
            .update(|transaction| {
                let root = transaction.cluster().and_then(|cluster| cluster.root_ca.as_ref());
                let root = root.filter(|root| root.root_rotation.is_some());
                let Some(issuer) = root.and_then(|root| Issuer::wanted(root).ok()) else {
                    return Ok(());
                };
                for id in &nodes {
                    let node = transaction.get::<Node>(id);
                    let Some(node) = node.filter(|node| is_settled(node) && !issuer.is_of(node))
                    else {
                        continue;
                    };
                    let mut node = Node::clone(node);
                    let certificate = node.certificate.get_or_insert_default();
                    certificate.status =
                        Some(IssuanceStatus { state: State::Rotate.into(), err: String::new() });
                    transaction.update(node)?;
                }
                Ok(())
            })
            .await
    }

    async fn finish(&mut self, rotation: &RootRotation) -> Result<(), Error> {
        let root = match finished_root(rotation) {
            Ok(root) => root,
            Err(error) => {
                warn!(%error, "the new root CA cannot be used");
                return Ok(());
            }
        };
        let is_done = self
            .store
            .update(|transaction| {
                let Some(cluster) = transaction.cluster() else { return Ok(false) };
                let current = cluster.root_ca.as_ref();
                if current.and_then(|root| root.root_rotation.as_ref()) != Some(rotation) {
                    return Ok(false);
                }
                let last_forced_rotation = current.map_or(0, |root| root.last_forced_rotation);
                let root = RootCaObject { last_forced_rotation, ..root.clone() };
                transaction.update(Cluster { root_ca: Some(root), ..Cluster::clone(cluster) })?;
                Ok::<_, Error>(true)
            })
            .await?;
        if is_done {
            info!("the root CA was rotated");
        }
        Ok(())
    }
}

/// Determines the next step. `is_due` returns whether it is time to ask a node, possibly again.
fn step(tables: &Tables, is_due: impl Fn(&str) -> bool) -> Step {
    let root = tables.cluster().and_then(|cluster| cluster.root_ca.as_ref());
    let Some((root, rotation)) = root.and_then(|r| Some((r, r.root_rotation.as_ref()?))) else {
        return Step::Nothing;
    };
    let Ok(issuer) = Issuer::wanted(root) else { return Step::Ask(Vec::new()) };
    let behind: Vec<_> = tables.iter::<Node>().filter(|node| !issuer.is_of(node)).collect();
    if behind.is_empty() {
        return Step::Finish(Box::new(rotation.clone()));
    }
    let due = behind.into_iter().filter(|node| is_settled(node) && is_due(&node.id));
    Step::Ask(due.take(BATCH_MAX).map(|node| node.node_id()).collect())
}

/// Whether a node isn't waiting for a certificate and wasn't asked to renew.
fn is_settled(node: &Node) -> bool {
    let status = node.certificate.as_ref().and_then(|certificate| certificate.status.as_ref());
    !matches!(
        status.map(IssuanceStatus::state),
        Some(State::Renew | State::Pending | State::Rotate)
    )
}

/// The root object after the rotation.
fn finished_root(rotation: &RootRotation) -> Result<RootCaObject, CaError> {
    let digest = RootCa::of_rotation(rotation)?.digest();
    Ok(RootCaObject {
        ca_cert: rotation.ca_cert.clone(),
        ca_key: rotation.ca_key.clone(),
        ca_cert_hash: format!("sha256:{}", digest.to_hex()),
        join_tokens: Some(JoinTokens {
            worker: JoinToken::generate(digest).to_string(),
            manager: JoinToken::generate(digest).to_string(),
        }),
        root_rotation: None,
        last_forced_rotation: 0,
    })
}
