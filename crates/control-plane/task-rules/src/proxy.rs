//! Recognizes the service and the tasks of the HTTP proxy.

use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Task, TaskSpec};

/// The name of the service. It is in no stack, so only an admin can give a service this name.
pub const SERVICE: &str = "swarm-proxy";
/// Stands for the node's own executable. No node fetches it.
pub const IMAGE: &str = "localhost/swarm-proxy:built-in";

/// Whether the specification names [`IMAGE`].
pub fn is_built_in(spec: &TaskSpec) -> bool {
    matches!(&spec.runtime, Some(Runtime::Container(container)) if container.image == IMAGE)
}

/// Whether the task gets the keys of all sites, and may reach all routed tasks.
pub fn is_proxy(task: &Task) -> bool {
    task.service_annotations.as_ref().is_some_and(|it| it.name == SERVICE)
        && task.spec.as_deref().is_some_and(is_built_in)
}
