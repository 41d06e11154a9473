//! Containers that are no tasks, on attachable overlay networks.
//!
//! The node asks the managers for an attachment, and receives it as a task that carries the address. That task runs for
//! as long as the container uses the address. Mirrors moby's `daemon/cluster/executor/container/attachment.go`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bollard_stubs::models::NetworkCreateRequest;
use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use swarm_base::ErrorClass;
use swarm_base::error::Error;
use swarm_engine::{Engine, Lease, LeaseRequest, Lessor};
use swarm_mixed_overlay::MixedOverlays;
use swarm_proto::Channel;
use swarm_proto::id::{NetworkId, TaskId};
use swarm_proto::v1::resource_allocator_client::ResourceAllocatorClient;
use swarm_proto::v1::{
    AttachNetworkRequest, ContainerStatus, DetachNetworkRequest, LogSubscriptionOptions,
    NetworkAttachmentConfig, PortStatus, Task,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};
use tracing::warn;

use super::networks;
use crate::controller::{Controller, ControllerError, LogSink, Progress};

/// How long a container's start waits for the managers, as in Docker.
const ATTACH_MAX: Duration = Duration::from_secs(20);

/// How long a node that leaves waits for them. It may be leaving because they are gone.
const DETACH_MAX: Duration = Duration::from_secs(2);

/// The pause before the managers are asked again, such as during an election.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The same for a container that already runs. Nobody waits for it, and the managers may be away for long.
const RECLAIM_DELAY: Duration = Duration::from_secs(1);

/// The node's attachments.
pub(super) struct Attachments {
    overlays: MixedOverlays,
    /// The connection of the latest session.
    pub(super) channel: watch::Sender<Option<Channel>>,
    /// By the IDs of their tasks. An attachment that has ended has no lease.
    leases: watch::Sender<HashMap<TaskId, Option<Lease>>>,
    /// Why this node can't have some of the networks that it has asked for, by ID.
    refusals: Mutex<HashMap<NetworkId, String>>,
    /// The networks among them that each node creates for itself, by ID.
    own_networks: Mutex<HashMap<NetworkId, NetworkCreateRequest>>,
}

impl Lessor for Attachments {
    fn own_network(&self, network_id: &str) -> Option<NetworkCreateRequest> {
        self.own_networks.lock().get(network_id).cloned()
    }

    fn lease(&self, request: LeaseRequest) -> BoxFuture<'_, swarm_base::error::Result<Lease>> {
        Box::pin(async move {
            let attach = async {
                loop {
                    match self.attach(&request).await {
                        Ok(Some(lease)) => {
                            if let Some(refusal) = self.refusals.lock().get(&lease.network_id) {
                                return Err(Status::failed_precondition(refusal));
                            }
                            if !lease.address.is_unspecified() {
                                self.overlays.await_names(&lease.network_id).await;
                            }
                            return Ok(lease);
                        }
                        Ok(None) => {}
                        Err(status) if is_final(&status) => return Err(status),
                        Err(_) => sleep(RETRY_DELAY).await,
                    }
                }
            };
            let late = |_| Status::unavailable("the managers of the swarm did not answer in time");
            timeout(ATTACH_MAX, attach).await.map_err(late).flatten().map_err(|status| {
                let message = format!(
                    "Could not attach to network {}: {}",
                    request.network,
                    status.message()
                );
                Error::new(ErrorClass::of_grpc_code(status.code().into()), message)
            })
        })
    }
}

impl Attachments {
    pub(super) fn new(overlays: MixedOverlays) -> Self {
        let (channel, leases, refusals, own_networks) = Default::default();
        Self { overlays, channel, leases, refusals, own_networks }
    }

    /// Returns none if the managers answered with the container's previous attachment, not knowing that it has ended.
    async fn attach(&self, request: &LeaseRequest) -> Result<Option<Lease>, Status> {
        let channel =
            self.channel.borrow().clone().ok_or_else(|| Status::unavailable("no session"))?;
        let mut client = ResourceAllocatorClient::new(channel);
        let config = NetworkAttachmentConfig {
            target: request.network.clone(),
            addresses: request.address.iter().map(ToString::to_string).collect(),
            ..NetworkAttachmentConfig::default()
        };
        let request = AttachNetworkRequest {
            config: Some(config),
            container_id: request.container_id.clone(),
        };
        let attachment_id = client.attach_network(request).await?.into_inner().attachment_id;
        let mut leases = self.leases.subscribe();
        let known = leases.wait_for(|leases| leases.contains_key(&attachment_id)).await;
        let lease = known.ok().and_then(|leases| leases.get(&attachment_id).cloned().flatten());
        if lease.is_none() {
            // The managers may have deleted it meanwhile. If it is still there, the next attempt gets here again.
            let _ = client.detach_network(DetachNetworkRequest { attachment_id }).await;
        }
        Ok(lease)
    }

    /// Asks again for an address that a container uses although the managers have no task for it, as after a restore.
    /// If another container has it by now, this one is disconnected.
    async fn reclaim(&self, engine: &Engine, container_id: String, lease: Lease) {
        let request = LeaseRequest {
            network: lease.network_id.clone(),
            container_id,
            names: Vec::new(),
            address: Some(lease.address),
        };
        let id = &request.container_id;
        let mut refused_at = None;
        while self.channel.borrow().is_some()
            && engine.networking().with_lease(id, &lease, |names| names.is_some()).await
            && !self.leases.borrow().values().flatten().any(|held| *held == lease)
        {
            match timeout(ATTACH_MAX, self.attach(&request)).await {
                Ok(Ok(Some(_))) => return,
                // The address may belong to a task whose end the managers have yet to learn.
                Ok(Err(status))
                    if is_final(&status)
                        && refused_at.get_or_insert_with(Instant::now).elapsed() > ATTACH_MAX =>
                {
                    warn!(
                        container.id = id,
                        error = status.message(),
                        "the managers no longer give a container its address"
                    );
                    if status.code() == Code::FailedPrecondition {
                        engine.networking().end_lease(id, &lease).await;
                    }
                    return;
                }
                _ => sleep(RECLAIM_DELAY).await,
            }
        }
    }

    /// Gives up all attachments of a node that leaves. Otherwise they keep their networks until the node is removed.
    pub(super) async fn detach_all(&self) {
        let Some(channel) = self.channel.send_replace(None) else { return };
        let leases = self.leases.send_replace(HashMap::new());
        let detach = |attachment_id| {
            let mut client = ResourceAllocatorClient::new(channel.clone());
            async move { client.detach_network(DetachNetworkRequest { attachment_id }).await }
        };
        let _ =
            timeout(DETACH_MAX, join_all(leases.into_keys().map(String::from).map(detach))).await;
    }

    fn set(&self, task_id: &str, lease: Option<Lease>) {
        self.leases.send_modify(|leases| drop(leases.insert(task_id.into(), lease)));
    }
}

/// Whether the managers have refused, as opposed to being out of reach.
fn is_final(status: &Status) -> bool {
    use Code::{Aborted, Cancelled, DeadlineExceeded, Internal, Unavailable, Unknown};
    !matches!(
        status.code(),
        Aborted | Cancelled | DeadlineExceeded | Internal | Unavailable | Unknown
    )
}

/// Runs the task of one attachment. It only watches the container, which belongs to the user.
pub(super) struct AttachmentController {
    engine: Engine,
    attachments: Arc<Attachments>,
    task_id: TaskId,
    container_id: String,
    lease: Option<Lease>,
    /// The container's names as they were last seen.
    names: Mutex<Vec<String>>,
}

impl AttachmentController {
    pub(super) fn new(
        engine: Engine,
        attachments: Arc<Attachments>,
        task: &Task,
        container_id: &str,
    ) -> Self {
        let mut lease = networks::leases(task).next();
        // Such an attachment only brings the network's settings, and ends with the container's start.
        for (network_id, request) in networks::required(task) {
            let mut known = attachments.own_networks.lock();
            known.insert(network_id.clone().into(), request);
            lease = Some(Lease { network_id, address: std::net::Ipv4Addr::UNSPECIFIED });
        }
        if let Some(lease) = &lease {
            let mut refusals = attachments.refusals.lock();
            refusals.remove(&lease.network_id);
            refusals.extend(
                attachments.overlays.refusal(task).map(|it| (lease.network_id.clone().into(), it)),
            );
        }
        let has_ended = task.has_ended();
        attachments.set(&task.id, lease.clone().filter(|_| !has_ended));
        let task_id = task.id.clone();
        let container_id = container_id.to_owned();
        Self {
            engine,
            attachments,
            task_id: task_id.into(),
            container_id,
            lease,
            names: Mutex::default(),
        }
    }

    /// Whether the container's names have changed; none if it does not use the address.
    async fn observe(&self) -> Option<bool> {
        let decide = |names: Option<Vec<String>>| {
            let Some(names) = names else {
                self.attachments.set(&self.task_id, None);
                return None;
            };
            let mut known = self.names.lock();
            Some(std::mem::replace(&mut *known, names) != *known)
        };
        self.engine.networking().with_lease(&self.container_id, self.lease.as_ref()?, decide).await
    }
}

#[swarm_base::boxed]
impl Controller for AttachmentController {
    async fn prepare(&self) -> Result<Progress, ControllerError> {
        Ok(Progress::Done)
    }

    async fn start(&self) -> Result<Progress, ControllerError> {
        let unused = || ControllerError::fatal("the container did not start".to_owned());
        self.observe().await.map(|_| Progress::Done).ok_or_else(unused)
    }

    async fn wait(&self) -> Result<Progress, ControllerError> {
        let mut changes = self.engine.networking().lease_changes();
        while let Some(has_changed) = self.observe().await {
            if has_changed {
                return Ok(Progress::Partial);
            }
            // The engine outlives this controller.
            let _ = changes.changed().await;
        }
        Ok(Progress::Done)
    }

    async fn shutdown(&self) -> Result<(), ControllerError> {
        self.attachments.set(&self.task_id, None);
        Ok(())
    }

    async fn remove(&self) -> Result<(), ControllerError> {
        // A start that has just been given this attachment's ID must still find out that it has ended.
        let attachments = self.attachments.clone();
        let task_id = self.task_id.clone();
        tokio::spawn(async move {
            sleep(ATTACH_MAX).await;
            attachments.leases.send_modify(|leases| drop(leases.remove(&task_id)));
        });
        if let Some(lease) = self.lease.clone().filter(|lease| !lease.address.is_unspecified()) {
            // The task's record stays until this returns, so that the next daemon would continue.
            self.attachments.reclaim(&self.engine, self.container_id.clone(), lease).await;
        }
        Ok(())
    }

    async fn container_status(&self) -> Option<ContainerStatus> {
        None
    }

    async fn port_status(&self) -> Option<PortStatus> {
        None
    }

    async fn dns_names(&self) -> Vec<String> {
        self.names.lock().clone()
    }

    async fn logs(&self, _: LogSubscriptionOptions, _: LogSink) -> Result<(), ControllerError> {
        Ok(())
    }
}
