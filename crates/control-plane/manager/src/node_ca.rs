//! The cluster's certificate authority for nodes: the services `NodeCA` and `CA`.
//!
//! Mirrors SwarmKit's `ca/server.go`. A request is only recorded in the store. The [`Signer`] on the leader signs all
//! pending requests, including those recorded by other managers, so a change of the leader loses nothing. The
//! [`Rotator`] moves nodes to a new root.

mod issue;
mod rotation;
mod signer;
#[cfg(test)]
mod tests;
mod throttle;

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use swarm_ca::Role;
use swarm_dispatcher::standing;
use swarm_proto::v1::ca_server::Ca;
use swarm_proto::v1::issuance_status::State;
use swarm_proto::v1::node_ca_server::NodeCa;
use swarm_proto::v1::{
    GetRootCaCertificateRequest, GetRootCaCertificateResponse, GetUnlockKeyRequest,
    GetUnlockKeyResponse, IssueNodeCertificateRequest, IssueNodeCertificateResponse, Node,
    NodeCertificateStatusRequest, NodeCertificateStatusResponse, Version, WithdrawNodeRequest,
    WithdrawNodeResponse,
};
use swarm_raft::Members;
use swarm_store::{Kind, Object as _, Store};
use swarm_transport::Authorizer;
use tonic::{Request, Response, Status};

use throttle::Throttle;

pub use rotation::Rotator;
pub use signer::Signer;

/// Serves `NodeCA` and `CA` for a store.
#[derive(Clone)]
pub struct NodeCaService {
    store: Store,
    members: Members,
    authorizer: Authorizer,
    throttle: Arc<Mutex<Throttle>>,
}

impl NodeCaService {
    /// Serves the cluster with this ID, which is the organization in its certificates.
    pub fn new(store: Store, cluster_id: &str) -> Self {
        let tables = store.clone();
        let authorizer =
            Authorizer::new(cluster_id).judging_by(move |id| standing(&tables.view(), id));
        Self { store, members: Members::default(), authorizer, throttle: Arc::default() }
    }

    /// Keeps the nodes of these members of Raft from being withdrawn.
    pub(crate) fn with_members(self, members: Members) -> Self {
        Self { members, ..self }
    }

    fn check_rate(&self, node_id: &str) -> Result<(), Status> {
        let mut throttle = self.throttle.lock();
        if throttle.admits(node_id, Instant::now()) {
            Ok(())
        } else {
            Err(Status::resource_exhausted(format!(
                "node {node_id} asks for certificates too often"
            )))
        }
    }

    /// The caller's identity, if it has a certificate of this cluster. The call may have been forwarded by another
    /// manager.
    fn member<T>(&self, request: &Request<T>) -> Option<swarm_ca::Identity> {
        let any = [Role::Worker, Role::Manager];
        // A removed node is not in the store, so it gets nothing with an expired certificate either.
        self.authorizer.clone().admitting_expired().require_caller(request, &any).ok()
    }
}

/// The current answer to a status request. `None` while the certificate is neither issued nor refused.
fn final_answer(node: &Node) -> Option<NodeCertificateStatusResponse> {
    let certificate = node.certificate.as_ref()?;
    let status = certificate.status.clone().unwrap_or_default();
    match status.state() {
        State::Issued | State::Failed | State::Rotate => Some(NodeCertificateStatusResponse {
            status: Some(status),
            certificate: Some(certificate.clone()),
        }),
        State::Unknown | State::Renew | State::Pending => None,
    }
}

#[swarm_base::boxed]
impl NodeCa for NodeCaService {
    async fn issue_node_certificate(
        &self,
        request: Request<IssueNodeCertificateRequest>,
    ) -> Result<Response<IssueNodeCertificateResponse>, Status> {
        if request.get_ref().csr.is_empty() {
            return Err(Status::invalid_argument("InvalidArgument"));
        }
        let answer = match self.member(&request) {
            Some(member) => {
                self.check_rate(&member.node_id)?;
                issue::renew(&self.store, &member.node_id, request.into_inner().csr).await
            }
            None => issue::admit(&self.store, request.into_inner()).await,
        };
        Ok(Response::new(answer?))
    }

    async fn node_certificate_status(
        &self,
        request: Request<NodeCertificateStatusRequest>,
    ) -> Result<Response<NodeCertificateStatusResponse>, Status> {
        let node_id = request.into_inner().node_id;
        if node_id.is_empty() {
            return Err(Status::invalid_argument("InvalidArgument"));
        }
        let (mut tables, mut watch) = self.store.view_and_watch(&[Kind::Node]);
        loop {
            let node = tables.get::<Node>(&node_id).ok_or_else(|| Status::not_found("NotFound"))?;
            if let Some(answer) = final_answer(node) {
                return Ok(Response::new(answer));
            }
            tables = watch.next().await.tables;
        }
    }

    async fn withdraw_node(
        &self,
        request: Request<WithdrawNodeRequest>,
    ) -> Result<Response<WithdrawNodeResponse>, Status> {
        issue::withdraw(&self.store, &self.members, request.into_inner()).await?;
        Ok(Response::new(WithdrawNodeResponse {}))
    }
}

#[swarm_base::boxed]
impl Ca for NodeCaService {
    async fn get_root_ca_certificate(
        &self,
        _request: Request<GetRootCaCertificateRequest>,
    ) -> Result<Response<GetRootCaCertificateResponse>, Status> {
        let tables = self.store.view();
        let root = tables.cluster().and_then(|cluster| cluster.root_ca.as_ref());
        let certificate = root.ok_or_else(still_starting)?.ca_cert.clone();
        Ok(Response::new(GetRootCaCertificateResponse { certificate }))
    }

    async fn get_unlock_key(
        &self,
        request: Request<GetUnlockKeyRequest>,
    ) -> Result<Response<GetUnlockKeyResponse>, Status> {
        self.authorizer.require_caller(&request, &[Role::Manager])?;
        let tables = self.store.view();
        let cluster = tables.cluster().ok_or_else(still_starting)?;
        let encryption = cluster.spec.as_ref().and_then(|spec| spec.encryption_config.as_ref());
        let locked = encryption.is_some_and(|encryption| encryption.auto_lock_managers);
        let key = cluster.unlock_keys.iter().find(|key| key.subsystem == Role::Manager.as_str());
        Ok(Response::new(GetUnlockKeyResponse {
            unlock_key: key.filter(|_| locked).map_or_default(|key| key.key.clone()),
            version: Some(Version { index: cluster.version() }),
        }))
    }
}

/// There is no cluster object yet: this manager has just become the leader, or is still catching up.
fn still_starting() -> Status {
    Status::aborted("CA signer is still starting")
}
