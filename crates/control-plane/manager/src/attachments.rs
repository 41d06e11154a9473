//! The service `ResourceAllocator`, through which a node attaches a container of its own to a network of the swarm.
//!
//! An attachment is a task without a service, on the caller's node. Mirrors SwarmKit's `manager/resourceapi`. In
//! addition, `AttachNetwork` waits for the allocator and fails with its reason, and repeating it changes nothing.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use swarm_ca::Role;
use swarm_dispatcher::standing;
use swarm_proto::id::new_id;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::resource_allocator_server::ResourceAllocator;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{
    AttachNetworkRequest, AttachNetworkResponse, DetachNetworkRequest, DetachNetworkResponse,
    Network, NetworkAttachment, NetworkAttachmentConfig, NetworkAttachmentSpec, Node, Task,
    TaskSpec, TaskState, TaskStatus,
};
use swarm_store::{Kind, Store, Tables, Transaction};
use swarm_transport::Authorizer;
use tonic::{Request, Response, Status};

use crate::failure::Failure;

/// How long a call waits for an address that was just released. Stock engines give the whole attachment 20 s.
const ALLOCATION_MAX: Duration = Duration::from_secs(8);

/// Serves `ResourceAllocator` to the nodes of a cluster.
#[derive(Clone)]
pub(crate) struct Attachments {
    store: Store,
    authorizer: Authorizer,
}

impl Attachments {
    pub(crate) fn new(store: Store, cluster_id: &str) -> Self {
        let tables = store.clone();
        let authorizer =
            Authorizer::new(cluster_id).judging_by(move |id| standing(&tables.view(), id));
        Self { store, authorizer }
    }

    fn caller<T>(&self, request: &Request<T>) -> Result<String, Status> {
        Ok(self.authorizer.require_caller(request, &[Role::Worker, Role::Manager])?.node_id)
    }

    /// Returns the ID of an attachment that has its address. A failed one is deleted.
    async fn attach(
        &self,
        node_id: &str,
        request: AttachNetworkRequest,
    ) -> Result<String, Failure> {
        let id = self.store.update_for_client(|it| find_or_create(it, node_id, request)).await?;
        // The state afterwards decides, whether or not the time has run out.
        let _ = tokio::time::timeout(ALLOCATION_MAX, self.decided(&id)).await;
        let outcome = self.store.update(|transaction| {
            let Some(task) = transaction.get::<Task>(&id).cloned() else {
                return Ok(Err(Status::aborted(format!("attachment {id} was removed"))));
            };
            let status = task.status.clone().unwrap_or_default();
            if status.state() != TaskState::New {
                return Ok(Ok(()));
            }
            transaction.delete::<Task>(&id)?;
            Ok::<_, Failure>(Err(match status.err.as_str() {
                "" => Status::resource_exhausted("the network has no free address yet; try again"),
                reason => Status::failed_precondition(reason),
            }))
        });
        outcome.await??;
        Ok(id)
    }

    /// Waits until the allocator has given the task its address, or a reason.
    async fn decided(&self, id: &str) {
        let (mut tables, mut watch) = self.store.view_and_watch(&[Kind::Task]);
        let is_open =
            |status: &TaskStatus| status.state() == TaskState::New && status.err.is_empty();
        while tables.get::<Task>(id).and_then(|task| task.status.as_ref()).is_some_and(is_open) {
            watch.next().await;
            tables = self.store.view();
        }
    }
}

#[swarm_base::boxed]
impl ResourceAllocator for Attachments {
    async fn attach_network(
        &self,
        request: Request<AttachNetworkRequest>,
    ) -> Result<Response<AttachNetworkResponse>, Status> {
        let service = self.clone();
        let node_id = self.caller(&request)?;
        // A failed attachment is deleted even if the connection breaks.
        let attached =
            tokio::spawn(async move { service.attach(&node_id, request.into_inner()).await });
        let attachment_id =
            attached.await.map_err(|_| Status::internal("the attachment was interrupted"))??;
        Ok(Response::new(AttachNetworkResponse { attachment_id }))
    }

    async fn detach_network(
        &self,
        request: Request<DetachNetworkRequest>,
    ) -> Result<Response<DetachNetworkResponse>, Status> {
        let node_id = self.caller(&request)?;
        let id = request.into_inner().attachment_id;
        if id.is_empty() {
            return Err(Status::invalid_argument("invalid argument"));
        }
        let deleted = self.store.update(|transaction| {
            let task = transaction.get::<Task>(&id).filter(|task| container_of(task).is_some());
            let task =
                task.ok_or_else(|| Status::not_found(format!("attachment {id} not found")))?;
            if task.node_id != node_id {
                let text = format!("attachment {id} doesn't belong to this node");
                return Err(Status::permission_denied(text).into());
            }
            Ok::<_, Failure>(transaction.delete::<Task>(&id)?)
        });
        deleted.await?;
        Ok(Response::new(DetachNetworkResponse {}))
    }
}

/// The ID of the container that a task attaches; `None` for other tasks.
pub(crate) fn container_of(task: &Task) -> Option<&str> {
    match task.runtime()? {
        Runtime::Attachment(attachment) => Some(&attachment.container_id),
        _ => None,
    }
}

/// The ID of the container's attachment. An attachment that has other addresses than the requested ones is replaced.
fn find_or_create(
    transaction: &mut Transaction<'_>,
    node_id: &str,
    request: AttachNetworkRequest,
) -> Result<String, Failure> {
    let config = request.config.filter(|config| !config.target.is_empty());
    let config = config.ok_or_else(|| Status::invalid_argument("invalid argument"))?;
    let network = find_network(transaction, &config.target)?;
    if !network.spec.as_ref().is_some_and(|spec| spec.attachable) {
        let text = format!("network {} not manually attachable", config.target);
        return Err(Status::permission_denied(text).into());
    }
    check_node(transaction, node_id, &network, &config.target)?;
    let config = NetworkAttachmentConfig { target: network.id.clone(), ..config };
    let container_id = request.container_id;
    if let Some((task, present)) = attachment(transaction, node_id, &container_id, &network.id) {
        let id = task.id.clone();
        if present.addresses == config.addresses {
            return Ok(id);
        }
        transaction.delete::<Task>(&id)?;
    }
    let id = new_id();
    let runtime = Some(Runtime::Attachment(NetworkAttachmentSpec { container_id }));
    transaction.create(Task {
        id: id.clone(),
        node_id: node_id.to_owned(),
        spec: Some(TaskSpec { runtime, networks: vec![config], ..TaskSpec::default() }.into()),
        status: Some(TaskStatus {
            timestamp: Some(from_system_time(transaction.now())),
            message: "created".to_owned(),
            ..TaskStatus::default()
        }),
        desired_state: TaskState::Running.into(),
        ..Task::default()
    })?;
    Ok(id)
}

/// An exact ID takes precedence over a name, and a name over the prefix of an ID.
fn find_network(tables: &Tables, target: &str) -> Result<Arc<Network>, Status> {
    if let Some(network) = tables.get::<Network>(target).or_else(|| tables.by_name(target)) {
        return Ok(network.clone());
    }
    match tables.by_id_prefix::<Network>(target).collect::<Vec<_>>().as_slice() {
        [] => Err(Status::not_found(format!("network {target} not found"))),
        [network] => Ok(Arc::clone(network)),
        many => Err(Status::invalid_argument(format!(
            "network {target} is ambiguous ({} matches found on ID prefix)",
            many.len()
        ))),
    }
}

/// Refuses a node on which the network does not work. Its availability does not matter.
fn check_node(tables: &Tables, node_id: &str, network: &Network, name: &str) -> Result<(), Status> {
    let node = tables.get::<Node>(node_id);
    let node = node.ok_or_else(|| Status::not_found(format!("node {node_id} not found")))?;
    let attachment =
        NetworkAttachment { network: Some(network.clone().into()), ..Default::default() };
    let task = Task { networks: vec![attachment], ..Task::default() };
    match swarm_scheduler::overlay_refusal(tables, &task, node) {
        Some(reason) => {
            Err(Status::failed_precondition(format!("cannot attach to network {name}: {reason}")))
        }
        None => Ok(()),
    }
}

/// The container's attachment to the network, unless it has ended. Containers without an ID cannot be told apart.
fn attachment<'a>(
    tables: &'a Tables,
    node_id: &str,
    container_id: &str,
    network_id: &str,
) -> Option<(&'a Task, &'a NetworkAttachmentConfig)> {
    let is_live = |task: &Task| task.desired_state() <= TaskState::Running && !task.has_ended();
    let tasks = tables.tasks_by_node(node_id).filter(|task| is_live(task));
    tasks
        .filter(|task| !container_id.is_empty() && container_of(task) == Some(container_id))
        .find_map(|task| {
            let config = task.spec.as_ref()?.networks.iter().find(|it| it.target == network_id)?;
            Some((&**task, config))
        })
}
