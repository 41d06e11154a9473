//! Records certificate requests from new nodes with a join token and from members with a certificate.

use swarm_ca::{JoinToken, Role};
use swarm_proto::id::new_id;
use swarm_proto::v1::issuance_status::State;
use swarm_proto::v1::node_spec::Membership;
use swarm_proto::v1::{
    Certificate, Cluster, IssuanceStatus, IssueNodeCertificateRequest,
    IssueNodeCertificateResponse, Node, NodeSpec, WithdrawNodeRequest,
};
use swarm_raft::Members;
use swarm_store::Store;
use tonic::Status;
use tracing::debug;

use super::still_starting;
use crate::control::blacklist;
use crate::failure::Failure;
use crate::level;

/// Admits a new node if it has one of the cluster's tokens. The token determines the role.
pub(super) async fn admit(
    store: &Store,
    request: IssueNodeCertificateRequest,
) -> Result<IssueNodeCertificateResponse, Failure> {
    let is_wrong = |cluster: &Cluster| role_of_token(cluster, &request.token).is_none();
    if store.view().cluster().is_some_and(|cluster| is_wrong(cluster)) {
        // Anonymous peers must not reach the store's writer.
        return Err(wrong_token().into());
    }
    let (node_id, role) = store
        .update(|transaction| {
            let cluster = transaction.cluster().ok_or_else(still_starting)?;
            let role = role_of_token(cluster, &request.token).ok_or_else(wrong_token)?;
            if role == Role::Manager {
                // Stock engines try again after other codes, and then show a timeout instead of the reason.
                level::check_manager(transaction, "this node", request.node_level())
                    .map_err(|refused| Status::invalid_argument(refused.message()))?;
            }
            // Identifiers have 127 random bits; a collision would be refused as an existing object.
            let node_id = new_id();
            let node = new_node(&node_id, role, &request, cluster.vxlanudp_port);
            transaction.create(node)?;
            Ok::<_, Failure>((node_id, role))
        })
        .await?;
    debug!(node.id = node_id, node.role = %role, "new node admitted");
    Ok(IssueNodeCertificateResponse { node_id, node_membership: Membership::Accepted.into() })
}

/// Records that a member wants a new certificate. It will be for the member's current role.
pub(super) async fn renew(
    store: &Store,
    node_id: &str,
    csr: Vec<u8>,
) -> Result<IssueNodeCertificateResponse, Failure> {
    let membership = store
        .update(|transaction| {
            let stored = transaction.get::<Node>(node_id).ok_or_else(|| {
                Status::not_found(format!(
                    "node {node_id} not found when attempting to renew certificate"
                ))
            })?;
            let mut node = Node::clone(stored);
            node.certificate = Some(certificate(node_id, node.role, csr, State::Renew));
            let membership = node.spec.as_ref().map_or(0, |spec| spec.membership);
            transaction.update(node)?;
            Ok::<_, Failure>(membership)
        })
        .await?;
    debug!(node.id = node_id, "certificate renewal requested");
    Ok(IssueNodeCertificateResponse { node_id: node_id.to_owned(), node_membership: membership })
}

/// Removes a node whose join has failed, as `docker node rm` would. It has never described itself, so it would stay in
/// `docker node ls` without a name.
pub(super) async fn withdraw(
    store: &Store,
    members: &Members,
    WithdrawNodeRequest { node_id, token }: WithdrawNodeRequest,
) -> Result<(), Failure> {
    let role = store.view().cluster().and_then(|cluster| role_of_token(cluster, &token));
    let role = role.ok_or_else(wrong_token)?;
    store
        .update(|transaction| {
            let Some(node) = transaction.get::<Node>(&node_id).cloned() else { return Ok(()) };
            let is_member = members.list().iter().any(|member| member.node_id == node_id);
            if node.role() != role.to_proto() || node.description.is_some() || is_member {
                let refusal = format!("node {node_id} is not joining with this token");
                return Err(Status::failed_precondition(refusal).into());
            }
            blacklist(transaction, &node)?;
            transaction.delete::<Node>(&node_id)?;
            Ok::<_, Failure>(())
        })
        .await
}

fn wrong_token() -> Status {
    Status::invalid_argument("A valid join token is necessary to join this cluster")
}

fn role_of_token(cluster: &Cluster, presented: &str) -> Option<Role> {
    let tokens = cluster.root_ca.as_ref()?.join_tokens.as_ref()?;
    [(&tokens.manager, Role::Manager), (&tokens.worker, Role::Worker)]
        .into_iter()
        .find(|(token, _)| JoinToken::parse(token).is_ok_and(|token| token.matches(presented)))
        .map(|(_, role)| role)
}

fn new_node(
    node_id: &str,
    role: Role,
    request: &IssueNodeCertificateRequest,
    vxlanudp_port: u32,
) -> Node {
    let role = role.to_proto() as i32;
    Node {
        id: node_id.to_owned(),
        role,
        certificate: Some(certificate(node_id, role, request.csr.clone(), State::Pending)),
        spec: Some(NodeSpec {
            desired_role: role,
            membership: Membership::Accepted.into(),
            availability: request.availability,
            ..NodeSpec::default()
        }),
        vxlanudp_port,
        ..Node::default()
    }
}

fn certificate(node_id: &str, role: i32, csr: Vec<u8>, state: State) -> Certificate {
    Certificate {
        csr,
        cn: node_id.to_owned(),
        role,
        status: Some(IssuanceStatus { state: state.into(), ..IssuanceStatus::default() }),
        ..Certificate::default()
    }
}
