//! Which nodes can have an image that is in no registry (`ContainerSpec.local_image`).
//!
//! Our nodes get such an image from each other if it is for their platform. Any other node may have an image of its own
//! under that name, so `probes` asks it before it gets a task.

pub(crate) mod probes;

use std::time::SystemTime;

use swarm_proto::ReasonKind;
use swarm_proto::timestamp::to_system_time;
use swarm_proto::v1::task_status::RuntimeStatus;
use swarm_proto::v1::{Node, Task, TaskState};
use swarm_store::Tables;
use swarm_task_rules::reason;

use crate::demand::{Demand, architecture};
use crate::node::NodeInfo;
use crate::node_filter::has_platform;
use crate::refusal::{Refusal, STOCK_OR_OLDER};

/// An image that is in no registry.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LocalImageNeeds {
    name: String,
    /// (operating system, architecture); `None` means any.
    platform: Option<(String, String)>,
}

impl LocalImageNeeds {
    /// The task's image; `None` if the nodes get it from a registry, or must have it.
    pub(crate) fn of(task: &Task) -> Option<Self> {
        let container = task.container()?;
        let image = container.local_image.as_ref()?;
        let platform = image.platform.as_ref();
        Some(Self {
            name: container.image.clone(),
            platform: platform.map(|it| (it.os.clone(), architecture(&it.architecture).to_owned())),
        })
    }

    /// Why the image can't be sent to a node; `None` if it can.
    fn obstacle(&self, node: &Node) -> Option<&'static str> {
        if !has_platform(self.platform.as_slice(), node) {
            Some("another architecture")
        } else if !node.is_ours() {
            Some(STOCK_OR_OLDER)
        } else {
            None
        }
    }
}

/// Refuses a node that can't be sent the image, and has none of that name or has not answered in time. A node that
/// was not asked yet passes, since nothing is placed before it is asked.
pub(crate) fn check(demand: &Demand, info: &NodeInfo) -> Result<(), Refusal> {
    let Some(image) = &demand.local_image else { return Ok(()) };
    match image.obstacle(&info.node) {
        Some(obstacle) if info.failures.answer(&demand.service).is_some_and(|it| !it.has_image) => {
            Err(Refusal::LocalImage(image.name.clone(), obstacle))
        }
        _ => Ok(()),
    }
}

/// Whether the tables show that a node has, or gets, an image for the demand. It reads the node's tasks only if the image is
/// in no registry and can't be sent there.
pub(crate) fn is_available(tables: &Tables, demand: &Demand, node: &Node) -> bool {
    let Some(image) = &demand.local_image else { return true };
    if image.obstacle(node).is_none() {
        return true;
    }
    let tasks = tables.tasks_by_node(&node.id).filter(|task| {
        task.service_id == *demand.service.service_id
            && task.container().is_some_and(|container| container.image == image.name)
    });
    // The newest task decides, since users load and remove images.
    let findings = tasks.filter_map(|task| Some((created_at(task), found_image(task)?)));
    findings.max().is_some_and(|(_, has_image)| has_image)
}

/// Whether the task's node had an image for it; `None` if the task doesn't tell.
fn found_image(task: &Task) -> Option<bool> {
    let status = task.status.as_ref()?;
    let has_container = matches!(
        &status.runtime_status,
        Some(RuntimeStatus::Container(container)) if !container.container_id.is_empty()
    );
    match status.state() {
        TaskState::Running | TaskState::Complete => Some(true),
        TaskState::Shutdown | TaskState::Failed if has_container => Some(true),
        // Docker's words, which our nodes use too.
        TaskState::Rejected if reason::of_status(status) == Some(ReasonKind::MissingImage) => {
            Some(false)
        }
        _ => None,
    }
}

fn created_at(task: &Task) -> Option<SystemTime> {
    task.meta.as_ref()?.created_at.as_ref().map(to_system_time)
}
