//! Tells the engine what a live task needs on its node, so that prunes leave it alone.

use swarm_engine::{Engine, Need, TaskNeeds};
use swarm_proto::v1::{ImageRequest, Task, mount};
use swarm_task_rules::image::image_request;

use super::spec::container_name;

/// Declares the container, the image and the named volumes of a task whose templates are expanded.
pub(super) fn declare(engine: &Engine, task: &Task) -> TaskNeeds {
    let needs = engine.task_needs();
    needs.add(Need::Container(container_name(task)));
    if task.has_ended() {
        needs.end();
    }
    if let Some(request) = task.spec.as_deref().and_then(image_request) {
        add_image(&needs, &request);
    }
    for mount in task.container().into_iter().flat_map(|spec| &spec.mounts) {
        if mount.r#type() == mount::Type::Volume {
            needs.add(Need::Volume(mount.source.clone()));
        }
    }
    needs
}

/// Adds the image that the node has, or will get, for this request.
pub(super) fn add_image(needs: &TaskNeeds, request: &ImageRequest) {
    needs.add(Need::Image(request.reference.clone()));
    if let Some(local) = &request.local_image {
        needs.add(Need::Image(local.id.clone()));
    }
}
