//! Nodes: read, update availability, role and labels, remove.

use std::time::{Duration, SystemTime};

use swarm_ca::{DEFAULT_NODE_CERTIFICATE_EXPIRY, GRACE_MAX};
use swarm_proto::timestamp::{from_system_time, to_system_time};
use swarm_proto::v1::node_status::State;
use swarm_proto::v1::{
    BlacklistedCertificate, Certificate, Cluster, GetNodeRequest, GetNodeResponse,
    ListNodesRequest, ListNodesResponse, Node, NodeRole, NodeSpec, RemoveNodeRequest,
    RemoveNodeResponse, Task, TaskState, TaskStatus, UpdateNodeRequest, UpdateNodeResponse,
    issuance_status, list_nodes_request::Filters,
};
use swarm_store::{Error, Tables, Transaction};
use swarm_tls::certificate_expiry;
use tonic::Status;

use super::membership::{MemberReport, RaftMember, annotate};
use super::selection::{contains, contains_number, contains_prefix, match_labels};
use super::{Control, at_version, invalid_argument, not_found, required};
use crate::failure::Failure;
use crate::timing::Measurements;
use crate::{level, overlays};

/// How long a removed node stays in the blacklist after its certificate has expired: the grace period in which managers
/// still accept expired certificates, and a week for clock differences. SwarmKit's `expiredCertGrace` is only the
/// latter, as it does not accept expired certificates.
const BLACKLISTED_AFTER_EXPIRY: Duration =
    GRACE_MAX.saturating_add(Duration::from_secs(7 * 24 * 3600));

pub(super) fn get(control: &Control, request: GetNodeRequest) -> Result<GetNodeResponse, Failure> {
    let id = required(&request.node_id)?;
    let tables = control.store.view();
    let stored = tables.get::<Node>(id).ok_or_else(|| not_found("node", id))?;
    let mut node = Node::clone(stored);
    annotate(&mut node, &members(control));
    Ok(GetNodeResponse { node: Some(node) })
}

pub(super) fn member_report(control: &Control) -> MemberReport {
    let timing = control.measurements.as_ref().map(Measurements::timing);
    MemberReport { members: members(control), timing }
}

pub(super) fn list(
    control: &Control,
    request: ListNodesRequest,
    MemberReport { members, timing }: MemberReport,
) -> Result<ListNodesResponse, Failure> {
    let filters = request.filters.unwrap_or_default();
    let tables = control.store.view();
    let admitted = tables.iter::<Node>().filter(|node| admits(&filters, node));
    let nodes = admitted.map(|stored| {
        let mut node = if request.without_certificates {
            without_certificate(stored)
        } else {
            Node::clone(stored)
        };
        annotate(&mut node, &members);
        node
    });
    Ok(ListNodesResponse { nodes: nodes.collect(), timing })
}

/// A copy of a node without its certificate, which is larger than everything else. Only the status of an unanswered
/// or refused request remains.
fn without_certificate(node: &Node) -> Node {
    let status = node.certificate.as_ref().and_then(|certificate| certificate.status.as_ref());
    let unissued = status.filter(|status| status.state() != issuance_status::State::Issued);
    Node {
        id: node.id.clone(),
        meta: node.meta,
        spec: node.spec.clone(),
        description: node.description.clone(),
        status: node.status.clone(),
        manager_status: node.manager_status.clone(),
        certificate: unissued
            .map(|status| Certificate { status: Some(status.clone()), ..Certificate::default() }),
        role: node.role,
        attachments: node.attachments.clone(),
        number: node.number,
        ..Node::default()
    }
}

pub(super) async fn update(
    control: &Control,
    request: UpdateNodeRequest,
) -> Result<UpdateNodeResponse, Failure> {
    let id = required(&request.node_id)?;
    let version = request.node_version.ok_or_else(invalid_argument)?.index;
    let spec = request.spec.clone().ok_or_else(invalid_argument)?;
    let members = members(control);
    let node = control
        .store
        .update_for_client(|transaction| {
            let stored = transaction.get::<Node>(id).ok_or_else(|| not_found("node", id))?;
            swarm_orchestrator::options::check_node(&spec, stored.spec.as_ref())
                .map_err(|refused| Status::invalid_argument(refused.to_string()))?;
            if is_demotion(stored, &spec) {
                check_demotion(control, transaction, id, &members)?;
            }
            if is_promotion(stored, &spec) {
                let who = format!("node {}", overlays::hostname(stored));
                level::check_manager(transaction, &who, stored.level())?;
            }
            let node = Node { spec: Some(spec), ..at_version(&**stored, version) };
            transaction.update(node)?;
            Ok::<_, Failure>(transaction.get::<Node>(id).map(|node| Node::clone(node)))
        })
        .await?;
    Ok(UpdateNodeResponse { node })
}

pub(super) async fn remove(
    control: &Control,
    request: RemoveNodeRequest,
) -> Result<RemoveNodeResponse, Failure> {
    let id = required(&request.node_id)?;
    let mut is_done = control
        .store
        .transact_for_client(|transaction| {
            let node = transaction.get::<Node>(id).ok_or_else(|| not_found("node", id))?.clone();
            check_removal(control, &node, request.force)?;
            blacklist(transaction, &node)?;
            transaction.delete::<Node>(id)?;
            orphan_tasks(transaction, id)
        })
        .await?;
    while !is_done {
        is_done = match control.store.update(|transaction| orphan_tasks(transaction, id)).await {
            // The node is gone, so the call must not be repeated with the next leader.
            Err(Failure::Store(Error::NotLeader)) => return Err(Error::LeadershipLost.into()),
            outcome => outcome?,
        };
    }
    Ok(RemoveNodeResponse {})
}

fn members(control: &Control) -> Vec<RaftMember> {
    control.membership.as_ref().map_or_default(|membership| membership.members())
}

fn admits(filters: &Filters, node: &Node) -> bool {
    let description = node.description.as_ref();
    let hostname = description.map_or("", |description| description.hostname.as_str());
    let engine = description.and_then(|description| description.engine.as_ref());
    let spec = node.spec.as_ref();
    let annotations = spec.and_then(|spec| spec.annotations.as_ref());
    contains(&filters.names, hostname)
        && contains_prefix(&filters.name_prefixes, hostname)
        && contains_prefix(&filters.id_prefixes, &node.id)
        && match_labels(engine.map(|engine| &engine.labels), &filters.labels)
        && match_labels(annotations.map(|annotations| &annotations.labels), &filters.node_labels)
        && contains_number(&filters.roles, node.role)
        && contains_number(&filters.memberships, spec.map_or(0, |spec| spec.membership))
}

fn desired_role(node: &Node) -> NodeRole {
    node.spec.as_ref().map_or(NodeRole::Worker, NodeSpec::desired_role)
}

fn is_promotion(node: &Node, spec: &NodeSpec) -> bool {
    desired_role(node) == NodeRole::Worker && spec.desired_role() == NodeRole::Manager
}

fn is_demotion(node: &Node, spec: &NodeSpec) -> bool {
    desired_role(node) == NodeRole::Manager && spec.desired_role() == NodeRole::Worker
}

/// Refuses to demote the last manager, or one whose loss would cost the others their quorum.
fn check_demotion(
    control: &Control,
    tables: &Tables,
    id: &str,
    members: &[RaftMember],
) -> Result<(), Status> {
    let mut managers = tables.iter::<Node>().filter(|node| node.role() == NodeRole::Manager);
    if managers.next().is_some_and(|node| node.id == id) && managers.next().is_none() {
        return Err(Status::failed_precondition(
            "attempting to demote the last manager of the swarm",
        ));
    }
    let Some(member) = members.iter().find(|member| *member.node_id == *id) else {
        return Err(Status::not_found("can't find manager in raft memberlist"));
    };
    let removable = |raft_id| control.membership.as_ref().is_some_and(|m| m.can_remove(raft_id));
    if !removable(member.status.raft_id) {
        return Err(Status::failed_precondition(
            "can't remove member from the raft: this would result in a loss of quorum",
        ));
    }
    Ok(())
}

fn check_removal(control: &Control, node: &Node, force: bool) -> Result<(), Status> {
    let id = &node.id;
    if desired_role(node) == NodeRole::Manager {
        let Some(membership) = &control.membership else {
            return Err(Status::failed_precondition(format!(
                "node {id} is a manager but cannot access node information from the raft memberlist"
            )));
        };
        if membership.members().iter().any(|member| *member.node_id == *id) {
            return Err(Status::failed_precondition(format!(
                "node {id} is a cluster manager and is a member of the raft cluster. \
                 It must be demoted to worker before removal"
            )));
        }
    }
    let ready = node.state() == State::Ready;
    if ready && !force {
        return Err(Status::failed_precondition(format!(
            "node {id} is not down and can't be removed"
        )));
    }
    Ok(())
}

/// Blacklists the node's certificate, which would otherwise remain valid until it expires.
pub(crate) fn blacklist(transaction: &mut Transaction<'_>, node: &Node) -> Result<(), Failure> {
    let stored =
        transaction.cluster().ok_or_else(|| Status::internal("could not fetch cluster object"))?;
    let mut cluster = Cluster::clone(stored);
    let chain = node.certificate.as_ref().map_or(&[][..], |certificate| &certificate.certificate);
    // An older certificate may expire later than the newest one, if the cluster's certificate expiry was shortened
    // since.
    let at_least = transaction.now() + DEFAULT_NODE_CERTIFICATE_EXPIRY;
    let expiry = certificate_expiry(chain).map(|end| from_system_time(end.max(at_least)));
    cluster.blacklisted_certificates.insert(node.id.clone(), BlacklistedCertificate { expiry });
    remove_expired(&mut cluster, transaction.now());
    Ok(transaction.update(cluster)?)
}

/// Removes blacklist entries whose certificates expired long ago.
pub(super) fn remove_expired(cluster: &mut Cluster, now: SystemTime) {
    cluster.blacklisted_certificates.retain(|_, entry| {
        entry
            .expiry
            .as_ref()
            .is_none_or(|expiry| to_system_time(expiry) + BLACKLISTED_AFTER_EXPIRY >= now)
    });
}

/// Marks the unfinished tasks of a removed node as orphaned, since no node will report on them again. Returns false if
/// the transaction is full before all are done.
fn orphan_tasks(transaction: &mut Transaction<'_>, node_id: &str) -> Result<bool, Failure> {
    let tables = transaction.tables().clone();
    for task in tables.tasks_by_node(node_id) {
        let state = task.state();
        if state >= TaskState::Complete {
            continue;
        }
        if transaction.is_full() {
            return Ok(false);
        }
        let status = TaskStatus {
            timestamp: Some(from_system_time(transaction.now())),
            state: TaskState::Orphaned.into(),
            message: "Task belonged to a node that has been deleted".to_owned(),
            ..TaskStatus::default()
        };
        transaction.update(Task { status: Some(status), ..Task::clone(task) })?;
    }
    Ok(true)
}
