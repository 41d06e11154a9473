//! Gives a service its build back after a stock leader has dropped it from the specification.
//!
//! A stock manager does not know `ContainerSpec.local_image`, so any update loses it. The tasks that still have it would
//! count as outdated, and their successors would run whatever their nodes find under the image's name, if anything.
//! SwarmKit has no equivalent.

use std::time::SystemTime;

use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, Service, Task};
use swarm_store::{Change, ControlLoop, Tables, Write};

use crate::dirty::is_of_current_version;
use crate::task::is_wanted;

/// Checks the services once in each term, since only another leader can drop a build.
#[derive(Debug, Default)]
pub struct LostBuilds {
    is_due: bool,
}

impl ControlLoop for LostBuilds {
    fn name(&self) -> &'static str {
        "lost builds"
    }

    fn resync(&mut self, _now: SystemTime, _tables: &Tables) {
        self.is_due = true;
    }

    fn observe(&mut self, _now: SystemTime, _tables: &Tables, _change: &Change) {}

    fn plan(&mut self, _now: SystemTime, tables: &Tables) -> Vec<Write> {
        if !std::mem::take(&mut self.is_due) {
            return Vec::new();
        }
        // Not in portions: the orchestrator would begin to replace the tasks of the other services.
        let repaired = tables.iter::<Service>().filter_map(|service| with_build(tables, service));
        repaired.map(|service| Write::UpdateService(Box::new(service))).collect()
    }

    fn wakeup(&self) -> Option<SystemTime> {
        None
    }
}

/// The service with the build of one of its tasks, if it lacks nothing else to match that task.
fn with_build(tables: &Tables, service: &Service) -> Option<Service> {
    // Our managers always set this field, and a stock leader drops it too.
    if service.spec_replaced_at.is_some() {
        return None;
    }
    let mut repaired = service.clone();
    if container_mut(&mut repaired)?.local_image.is_some() {
        return None;
    }
    for task in tables.tasks_by_service(&service.id) {
        let task: &Task = task;
        let build = task.container().and_then(|container| container.local_image.clone());
        if build.is_some() && is_wanted(task) {
            container_mut(&mut repaired)?.local_image = build;
            if is_of_current_version(&repaired, task) {
                return Some(repaired);
            }
        }
    }
    None
}

fn container_mut(service: &mut Service) -> Option<&mut ContainerSpec> {
    match service.spec.as_mut()?.task.as_mut()?.runtime.as_mut()? {
        Runtime::Container(container) => Some(container),
        _ => None,
    }
}
