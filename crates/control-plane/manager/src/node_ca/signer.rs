//! The leader's certificate signer. It signs all pending certificate requests.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_ca::{
    CaError, DEFAULT_NODE_CERTIFICATE_EXPIRY, ExternalCa, Identity, Role, RootCa, TlsMaterials,
    normalize_pem,
};
use swarm_proto::id::NodeId;
use swarm_proto::timestamp::to_duration;
use swarm_proto::v1::issuance_status::State;
use swarm_proto::v1::node_spec::Membership;
use swarm_proto::v1::{Certificate, Cluster, IssuanceStatus, Node, RootCa as RootCaObject};
use swarm_store::{Change, Commit, Error, Kind, Store, Tables};
use tracing::{debug, warn};

use crate::control::external_urls;

/// The delay before a retry if there was no key to sign with or the write failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Signs certificates for one cluster while this manager is the leader.
pub struct Signer {
    store: Store,
    cluster_id: String,
    /// This node's certificate for external CAs.
    materials: TlsMaterials,
    /// The parsed root from the cluster object. Cached, because parsing certificates and a key takes time.
    root: Option<(RootCaObject, RootCa)>,
}

impl Signer {
    /// A signer for the cluster with this ID.
    pub fn new(store: Store, cluster_id: &str, materials: TlsMaterials) -> Self {
        Self { store, cluster_id: cluster_id.to_owned(), materials, root: None }
    }

    /// Signs until the future is dropped or this manager loses leadership.
    pub async fn run(mut self) {
        let (mut tables, mut watch) = self.store.view_and_watch(&[Kind::Node, Kind::Cluster]);
        let mut waiting = unsigned(&tables);
        loop {
            match self.sign_all(&tables, &mut waiting).await {
                Err(Error::NotLeader | Error::LeadershipLost) => break,
                Err(error) => warn!(%error, "failed to record certificates"),
                Ok(()) => {}
            }
            let next = tokio::time::timeout(RETRY_INTERVAL, watch.next()).await;
            match next {
                Ok(commit) => {
                    add_unsigned(&commit, &mut waiting);
                    tables = commit.tables;
                }
                Err(_) => waiting = unsigned(&tables),
            }
        }
        debug!("the signer ended because leadership was lost");
    }

    /// Signs for the waiting nodes and records the certificates. Keeps the nodes that may succeed later.
    async fn sign_all(
        &mut self,
        tables: &Tables,
        waiting: &mut BTreeSet<NodeId>,
    ) -> Result<(), Error> {
        let Some(cluster) = tables.cluster() else { return Ok(()) };
        if waiting.is_empty() {
            return Ok(());
        }
        let Some(root) = self.root(cluster) else { return Ok(()) };
        let authority = Authority {
            external: external_ca(cluster, &self.materials).filter(|ca| !ca.is_empty()),
            root,
            expiry: expiry(cluster),
        };
        let mut signed = Vec::new();
        let mut rest = std::mem::take(waiting).into_iter();
        for node_id in rest.by_ref() {
            let Some(certificate) = tables
                .get::<Node>(&node_id)
                .filter(|node| is_unsigned(node))
                .and_then(|node| node.certificate.clone())
            else {
                continue;
            };
            match self.sign(&authority, &certificate).await {
                Ok(done) => signed.push((node_id, certificate.csr, done)),
                Err(error) => {
                    let noted = postponed(&certificate, &error);
                    signed.extend(noted.map(|noted| (node_id.clone(), certificate.csr, noted)));
                    // If signing fails for one node, it would fail for the others too, and each attempt might wait for
                    // an external CA.
                    waiting.insert(node_id);
                    break;
                }
            }
        }
        waiting.extend(rest);
        let outcome = record(&self.store, &signed).await;
        if outcome.is_err() {
            waiting.extend(signed.into_iter().map(|(node_id, _, _)| node_id));
        }
        outcome
    }

    /// The signed certificate, or one marked as failed. An error if a later attempt may succeed.
    async fn sign(
        &self,
        authority: &Authority,
        pending: &Certificate,
    ) -> Result<Certificate, CaError> {
        let Some(role) = Role::from_proto(pending.role) else {
            return Ok(failed(pending, "failed to parse role".to_owned()));
        };
        let identity =
            Identity { node_id: pending.cn.clone(), role, organization: self.cluster_id.clone() };
        match authority.sign(&pending.csr, &identity).await {
            Ok(chain) => {
                debug!(node.id = pending.cn, node.role = %role, "certificate issued");
                let status = IssuanceStatus { state: State::Issued.into(), ..Default::default() };
                Ok(Certificate { certificate: chain, status: Some(status), ..pending.clone() })
            }
            Err(error @ (CaError::NoSigner | CaError::ExternalUnreachable(_))) => {
                warn!(node.id = pending.cn, %error, "failed to sign a certificate, retrying");
                Err(error)
            }
            Err(error) => {
                warn!(node.id = pending.cn, %error, "failed to sign a certificate");
                Ok(failed(pending, error.to_string()))
            }
        }
    }

    /// The cluster's current root. None if the cluster object has no usable one.
    fn root(&mut self, cluster: &Cluster) -> Option<RootCa> {
        let stored = cluster.root_ca.as_ref()?;
        match &self.root {
            Some((source, root)) if source == stored => Some(root.clone()),
            _ => {
                let made = RootCa::from_cluster(stored);
                let made = made.inspect_err(|error| warn!(%error, "unusable root CA in cluster"));
                self.root = made.ok().map(|root| (stored.clone(), root));
                self.root.as_ref().map(|(_, root)| root.clone())
            }
        }
    }
}

/// The CAs that can sign.
struct Authority {
    /// Used first, if there is one.
    external: Option<ExternalCa>,
    root: RootCa,
    expiry: Duration,
}

impl Authority {
    async fn sign(&self, csr: &[u8], identity: &Identity) -> Result<Vec<u8>, CaError> {
        match &self.external {
            Some(external) => match external.sign(csr, identity).await {
                Ok(mut chain) => {
                    chain.extend_from_slice(self.root.intermediates_pem());
                    Ok(chain)
                }
                // If this manager has the key itself, nobody has to wait.
                Err(CaError::ExternalUnreachable(_)) if self.root.can_sign() => {
                    self.root.sign(csr, identity, self.expiry)
                }
                Err(error) => Err(error),
            },
            None => self.root.sign(csr, identity, self.expiry),
        }
    }
}

/// The external CA for the root that should issue the nodes' certificates.
fn external_ca(cluster: &Cluster, materials: &TlsMaterials) -> Option<ExternalCa> {
    let config = cluster.spec.as_ref()?.ca_config.as_ref()?;
    if config.external_cas.is_empty() {
        return None;
    }
    let root = cluster.root_ca.as_ref()?;
    let wanted = root.root_rotation.as_ref().map_or(&root.ca_cert, |rotation| &rotation.ca_cert);
    let current = normalize_pem(&root.ca_cert).ok()?;
    let wanted = normalize_pem(wanted).ok()?;
    let urls = external_urls(config, &current, &wanted);
    Some(ExternalCa::new(urls, RootCa::from_pem(&wanted).ok()?, materials.clone()))
}

/// Writes the certificates into the nodes that still wait for exactly these.
async fn record(store: &Store, signed: &[(NodeId, Vec<u8>, Certificate)]) -> Result<(), Error> {
    store
        .update(|transaction| {
            for (node_id, csr, certificate) in signed {
                let Some(node) = transaction.get::<Node>(node_id) else { continue };
                if !is_unsigned(node) || node.certificate.as_ref().is_none_or(|c| c.csr != *csr) {
                    continue;
                }
                let node = Node { certificate: Some(certificate.clone()), ..Node::clone(node) };
                transaction.update(node)?;
            }
            Ok(())
        })
        .await
}

fn failed(pending: &Certificate, why: String) -> Certificate {
    let status = IssuanceStatus { state: State::Failed.into(), err: why };
    Certificate { status: Some(status), ..pending.clone() }
}

/// The request with the reason why it waits, for `swarm status`. Only the first reason is stored, since each write causes
/// another attempt.
fn postponed(pending: &Certificate, why: &CaError) -> Option<Certificate> {
    let status = pending.status.as_ref().filter(|status| status.err.is_empty())?;
    let status = IssuanceStatus { state: status.state, err: why.to_string() };
    Some(Certificate { status: Some(status), ..pending.clone() })
}

/// Adds the nodes that may need a certificate since this commit.
fn add_unsigned(commit: &Commit, waiting: &mut BTreeSet<NodeId>) {
    if commit.resync {
        *waiting = unsigned(&commit.tables);
    }
    for change in commit.changes.iter() {
        if let Change::Node(delta) = change
            && let Some(node) = delta.new.as_ref().filter(|node| is_unsigned(node))
        {
            waiting.insert(node.node_id());
        }
    }
}

fn unsigned(tables: &Tables) -> BTreeSet<NodeId> {
    tables.iter::<Node>().filter(|node| is_unsigned(node)).map(|node| node.node_id()).collect()
}

/// A renewal is always signed, a new certificate only once the node is accepted.
fn is_unsigned(node: &Node) -> bool {
    let status = node.certificate.as_ref().and_then(|certificate| certificate.status.as_ref());
    let accepted = node.spec.as_ref().is_some_and(|spec| spec.membership() == Membership::Accepted);
    match status.map(IssuanceStatus::state) {
        Some(State::Renew) => true,
        Some(State::Pending) => accepted,
        _ => false,
    }
}

fn expiry(cluster: &Cluster) -> Duration {
    let config = cluster.spec.as_ref().and_then(|spec| spec.ca_config.as_ref());
    config
        .and_then(|config| config.node_cert_expiry.as_ref())
        .map_or(DEFAULT_NODE_CERTIFICATE_EXPIRY, to_duration)
}
