//! The interface between tasks and what runs them. An executor creates a controller for each task.
//!
//! Mirrors SwarmKit's `agent/exec`.

use std::sync::Arc;

use swarm_csi::NodeVolumes;
use swarm_engine::Usage;
use swarm_mixed_overlay::MixedOverlays;
use swarm_peer::Peers;
use swarm_proto::Channel;
use swarm_proto::reports::NodeReport;
use swarm_proto::v1::{
    ContainerStatus, ImageRequest, LogMessage, LogSubscriptionOptions, Node, NodeDescription,
    PortStatus, Task, TaskReason, VolumeReport,
};
use tokio::sync::mpsc;
use tonic::Status;

use crate::dependencies::Dependencies;
use crate::remarks::Remarks;

/// Why an operation on a task failed. The reason and the text go into the task's status.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    /// The task cannot succeed.
    #[error("{1}")]
    Fatal(TaskReason, String),
    /// A retry may succeed.
    #[error("{1}")]
    Temporary(TaskReason, String),
}

impl ControllerError {
    /// A final error for which no kind of reason exists.
    pub(crate) fn fatal(text: String) -> Self {
        Self::Fatal(TaskReason::default(), text)
    }

    /// A temporary error for which no kind of reason exists.
    pub(crate) fn temporary(text: String) -> Self {
        Self::Temporary(TaskReason::default(), text)
    }
}

/// How far an operation has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Progress {
    /// The task has reached its next state.
    Done,
    /// The task's status has changed. It must be reported, and then the operation repeated.
    Partial,
}

/// Receives a task's log lines.
pub type LogSink = mpsc::Sender<LogMessage>;

/// Runs one task. Every operation may be repeated after it was cancelled or the daemon restarted.
#[swarm_base::boxed]
pub trait Controller: Send + Sync {
    /// Prepares everything that the start needs.
    async fn prepare(&self) -> Result<Progress, ControllerError>;

    /// Starts the task. Succeeds if it is already running.
    async fn start(&self) -> Result<Progress, ControllerError>;

    /// Waits for the task's end. A failure is [`ControllerError::Fatal`].
    async fn wait(&self) -> Result<Progress, ControllerError>;

    /// Stops the task, gracefully at first. Succeeds if it is not running.
    async fn shutdown(&self) -> Result<(), ControllerError>;

    /// Removes everything that belongs to the task from the node.
    async fn remove(&self) -> Result<(), ControllerError>;

    /// Gets the image of the task's successor onto the node. It runs beside the other operations, and doesn't affect them.
    async fn fetch_next_image(
        &self,
        _request: &ImageRequest,
        _remarks: &Remarks,
    ) -> Result<(), ControllerError> {
        Ok(())
    }

    /// What a task that has succeeded has written to stderr; `None` if that is of no interest, or unknown.
    async fn complaints(&self) -> Option<TaskReason> {
        None
    }

    /// Called when the task has ended, and no longer needs its container, its image or its volumes.
    fn release(&self) {}

    /// Lets a task that has failed start once more.
    fn forget_start(&self) {}

    /// Takes the order for local volumes from the task's newest version. Called before each operation.
    fn follow_volume_order(&self, _task: &Task) {}

    /// What the controller has done with that order; `None` if nothing.
    fn volume_report(&self) -> Option<VolumeReport> {
        None
    }

    /// The container's status. None if there is no container yet.
    async fn container_status(&self) -> Option<ContainerStatus>;

    /// The task's published ports on this node. None if it publishes none.
    async fn port_status(&self) -> Option<PortStatus>;

    /// What the task has used. None if it doesn't run or can't be measured.
    async fn usage(&self, _counts_connections: bool) -> Option<Usage> {
        None
    }

    /// Adds what is wrong with the running task to the node's report. Blocks.
    fn observe(&self, _report: &mut NodeReport) {}

    /// The container's own names on overlay networks.
    async fn dns_names(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether the task must get no new connections although it runs.
    fn is_withdrawn(&self) -> bool {
        false
    }

    /// What the controller has to say about the task.
    fn remarks(&self) -> Remarks {
        Remarks::default()
    }

    /// Why the task's readiness check fails; `None` if it does not.
    fn readiness_problem(&self) -> Option<String> {
        None
    }

    /// Whether the task's probe selects it as the primary. The caller puts this into the task's status.
    fn report_primary(&self) -> bool {
        false
    }

    /// Sends the task's log lines until the log ends, or forever if `follow` is set.
    async fn logs(
        &self,
        options: LogSubscriptionOptions,
        sink: LogSink,
    ) -> Result<(), ControllerError>;
}

/// Describes the machine and creates controllers.
#[swarm_base::boxed]
pub trait Executor: Send + Sync {
    /// The machine's platform, resources and engine.
    async fn describe(&self) -> NodeDescription;

    /// The engine's labels, which are a part of the description and may change.
    fn labels(&self) -> tokio::sync::watch::Receiver<std::collections::HashMap<String, String>> {
        tokio::sync::watch::channel(Default::default()).1
    }

    /// Returns when the plugins of the last description are outdated.
    async fn plugins_changed(&self) {
        std::future::pending().await
    }

    /// Returns when the machine's name or size differs from that in a description.
    async fn host_changed(&self, _described: &NodeDescription) {
        std::future::pending().await
    }

    /// Returns when the subnet of the gateway bridge differs from that in a description.
    async fn gateway_changed(&self, _described: &str) {
        std::future::pending().await
    }

    /// Applies what the managers say about this node.
    async fn configure(&self, node: &Node);

    /// Called when the node has become a member, before its first session.
    fn join(&self) {}

    /// Called several times a second while the leader answers in a session.
    fn note_working_session(&self) {}

    /// Follows what the managers say about networks, for the length of a session. Returning ends the session.
    async fn follow_networks(&self, _channel: Channel, _session_id: &str) -> Result<(), Status> {
        std::future::pending().await
    }

    /// Accepts the managers' tunnels to tasks, for the length of a session. Returning ends the session.
    async fn accept_tunnels(&self, _channel: Channel) -> Result<(), Status> {
        std::future::pending().await
    }

    /// Tells the leader when the disk differs from its description, for the length of a session.
    async fn report_disk(
        &self,
        _channel: Channel,
        _session_id: &str,
        _described: &NodeDescription,
    ) -> Result<(), Status> {
        std::future::pending().await
    }

    /// What the node sees of itself, of other nodes, and of these tasks.
    async fn observe(&self, _tasks: Vec<Arc<dyn Controller>>) -> NodeReport {
        NodeReport::default()
    }

    /// Tells the leader which images the node has, and keeps those that it asks for, for the length of a session.
    async fn share_images(&self, _channel: Channel) -> ! {
        std::future::pending().await
    }

    /// The node's part in the gossip of stock engines, if it can have one.
    fn mixed_overlays(&self) -> Option<&MixedOverlays> {
        None
    }

    /// The node's streams to other nodes, if it can have any.
    fn peers(&self) -> Option<&Peers> {
        None
    }

    /// The node's leases on local volumes, if it can have any.
    fn leases(&self) -> Option<&crate::container::Leases> {
        None
    }

    /// The node's cluster volumes, if it can have any.
    fn cluster_volumes(&self) -> Option<&NodeVolumes> {
        None
    }

    /// Removes what remains of the cluster's tasks when the node leaves.
    async fn leave(&self);

    /// Gives up the addresses of containers that are not tasks. This is the first step of leaving.
    async fn detach(&self) {}

    /// Creates a controller for a task.
    fn controller(&self, task: &Task, dependencies: Arc<Dependencies>) -> Arc<dyn Controller>;
}
