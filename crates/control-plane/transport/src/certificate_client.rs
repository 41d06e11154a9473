//! How a node gets its certificate: it fetches the root, compares it with the token's digest, requests the certificate
//! and waits until it is issued.
//!
//! Mirrors SwarmKit's `GetRemoteCA` and `GetRemoteSignedCertificate`. The node sends the token only to a server whose
//! certificate the verified root has issued.

use std::time::Duration;

use swarm_base::Backoff;
use swarm_proto::Channel;
use swarm_proto::id::NodeId;
use swarm_proto::v1::ca_client::CaClient;
use swarm_proto::v1::issuance_status::State;
use swarm_proto::v1::node_ca_client::NodeCaClient;
use swarm_proto::v1::{
    Certificate, GetRootCaCertificateRequest, GetUnlockKeyRequest, GetUnlockKeyResponse,
    IssueNodeCertificateRequest, NodeCertificateStatusRequest, NodeCertificateStatusResponse,
    WithdrawNodeRequest,
};
use tonic::{Code, Status};
use tracing::debug;

use crate::{Credentials, connect};
use swarm_ca::{
    CaError, CertificateFiles, Lock, NodeCertificate, Role, RootCa, RootDigest, SecretKey,
    SigningRequest, TlsMaterials, UnlockKey,
};

/// The timeout of each call. SwarmKit's 5 s are too few for a slow manager's handshake and a write to its disk. It is
/// shorter than the 15 s after which our servers cancel a request, which would count as a failure.
const CALL_TIMEOUT: Duration = Duration::from_secs(14);
/// The user waits for the cause of a failed join meanwhile.
const WITHDRAW_MAX: Duration = Duration::from_secs(5);
/// The interval for polling a certificate that is not issued yet. It doubles up to the maximum.
const POLL_FIRST: Duration = Duration::from_millis(100);
const POLL_MAX: Duration = Duration::from_secs(30);
/// After this many consecutive failed calls on a channel, which reconnects by itself, the node gives up on the manager.
const FAILURES_MAX: u32 = 5;

/// Fetches the root certificates from a manager, and checks them against the token's digest.
pub async fn download_root_ca(addr: &str, digest: RootDigest) -> Result<RootCa, CaError> {
    let root = fetch_root(connect(addr, Credentials::Unverified)?).await?;
    if root.digest() != digest {
        return Err(CaError::FingerprintMismatch { expected: digest.to_hex() });
    }
    Ok(root)
}

/// Fetches the current root certificates. The channel decides which server to trust.
pub(crate) async fn fetch_root(channel: Channel) -> Result<RootCa, CaError> {
    let answer =
        within(CaClient::new(channel).get_root_ca_certificate(GetRootCaCertificateRequest {}))
            .await?;
    RootCa::from_pem(&answer.into_inner().certificate)
}

/// What a node sends with its signing request. A renewal needs none of it: the channel's certificate identifies the
/// node.
#[derive(Clone, Default)]
pub struct CertificateRequest {
    /// The join token; empty for a renewal.
    pub token: String,
    /// The initial availability of a new node (`swarm_proto::v1::node_spec::Availability`).
    pub availability: i32,
}

/// A verified certificate that a manager issued, and its key. Both are also in PEM, to be saved.
pub struct IssuedCertificate {
    /// The certificate, ready for use.
    pub certificate: NodeCertificate,
    /// The certificate and its intermediates.
    pub chain_pem: Vec<u8>,
    /// The private key.
    pub key_pem: Vec<u8>,
}

impl IssuedCertificate {
    /// Saves the certificate and the key, which is encrypted with `lock`. A worker's key is never locked.
    pub fn save(&self, files: &CertificateFiles, lock: Lock) -> Result<(), CaError> {
        let lock = match self.certificate.identity().role {
            Role::Manager => lock,
            Role::Worker => Lock::default(),
        };
        files.save_node_locked(&self.chain_pem, &self.key_pem, lock)
    }

    /// TLS materials for connections with this certificate.
    pub fn materials(&self, root: &RootCa) -> Result<TlsMaterials, CaError> {
        let node = NodeCertificate::from_pem(&self.chain_pem, &self.key_pem, root)?;
        TlsMaterials::new(root.clone(), node)
    }
}

/// Asks a manager for the cluster's autolock key, which only managers may do. The unencrypted key of a manager must
/// never reach the disk if the cluster has autolock, so the node calls this before it saves its first manager
/// certificate.
pub async fn cluster_lock(channel: Channel) -> Result<Lock, CaError> {
    let mut client = CaClient::new(channel);
    let mut attempts = 0;
    loop {
        attempts += 1;
        match within(client.get_unlock_key(GetUnlockKeyRequest {})).await {
            Ok(answer) => {
                let GetUnlockKeyResponse { unlock_key, version } = answer.into_inner();
                let key = match unlock_key.as_slice() {
                    [] => None,
                    key => Some(SecretKey::from_slice(key).ok_or(CaError::MalformedUnlockKey)?),
                };
                let version = version.map_or(0, |version| version.index);
                return Ok(Lock { key: key.map(UnlockKey), version });
            }
            Err(status) if attempts == FAILURES_MAX => return Err(status.into()),
            // The leader may be changing.
            Err(_) => tokio::time::sleep(POLL_FIRST * attempts).await,
        }
    }
}

/// Generates a key, has the manager at the other end of the channel certify it, and verifies the answer.
///
/// Waits as long as the certificate is pending. Drop the future to give up.
pub async fn request_certificate(
    channel: Channel,
    root: &RootCa,
    request: &CertificateRequest,
) -> Result<IssuedCertificate, CaError> {
    let signing = SigningRequest::generate()?;
    let mut client = NodeCaClient::new(channel.clone());
    let mut issue = IssueNodeCertificateRequest {
        csr: signing.csr_pem().to_vec(),
        token: request.token.clone(),
        availability: request.availability,
        ..Default::default()
    };
    issue.state_level();
    let node_id = within(client.issue_node_certificate(issue)).await?.into_inner().node_id;
    debug!(node.id = node_id, "certificate requested");
    let chain_pem = wait_until_issued(&mut client, node_id.clone().into(), signing.csr_pem()).await;
    let issued = chain_pem.and_then(|chain_pem| {
        let certificate = NodeCertificate::from_pem(&chain_pem, signing.key_pem(), root)?;
        Ok(IssuedCertificate { certificate, chain_pem, key_pem: signing.key_pem().to_vec() })
    });
    if issued.is_err() && !request.token.is_empty() {
        withdraw(channel, node_id, &request.token).await;
    }
    issued
}

/// Asks the managers to forget a node whose join has failed. Stock ones keep it.
pub async fn withdraw(channel: Channel, node_id: String, token: &str) {
    let request = WithdrawNodeRequest { node_id, token: token.to_owned() };
    let mut client = NodeCaClient::new(channel);
    if let Ok(Err(status)) = tokio::time::timeout(WITHDRAW_MAX, client.withdraw_node(request)).await
    {
        debug!(%status, "the managers keep the node whose join has failed");
    }
}

async fn wait_until_issued(
    client: &mut NodeCaClient<Channel>,
    node_id: NodeId,
    csr: &[u8],
) -> Result<Vec<u8>, CaError> {
    let mut backoff = Backoff::new(POLL_FIRST, POLL_MAX);
    let mut failures = 0;
    loop {
        let request = NodeCertificateStatusRequest { node_id: node_id.clone().into() };
        match within(client.node_certificate_status(request)).await {
            Ok(answer) => match verdict(answer.into_inner(), csr) {
                Issuance::Issued(chain) => return Ok(chain),
                Issuance::Failed(why) => return Err(CaError::NotIssued(why)),
                Issuance::Wait => failures = 0,
            },
            Err(status) if status.code() == Code::DeadlineExceeded => {}
            Err(status) => {
                failures += 1;
                if failures == FAILURES_MAX {
                    return Err(status.into());
                }
            }
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

enum Issuance {
    Issued(Vec<u8>),
    Failed(String),
    Wait,
}

/// Ignores an answer to an earlier request of this node, which the manager may still hold.
fn verdict(answer: NodeCertificateStatusResponse, csr: &[u8]) -> Issuance {
    let Some(Certificate { csr: answered, certificate, .. }) = answer.certificate else {
        return Issuance::Wait;
    };
    let status = answer.status.unwrap_or_default();
    match State::try_from(status.state) {
        _ if answered != csr => Issuance::Wait,
        Ok(State::Issued | State::Rotate) => Issuance::Issued(certificate),
        Ok(State::Failed) => Issuance::Failed(status.err),
        _ => Issuance::Wait,
    }
}

async fn within<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let on_timeout = |_| Err(Status::deadline_exceeded("context deadline exceeded"));
    tokio::time::timeout(CALL_TIMEOUT, call).await.unwrap_or_else(on_timeout)
}
