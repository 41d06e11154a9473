//! `swarm.volumes`: whether a slot stays with its local volumes, or takes them along.

use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Annotations, Mount, Task, TaskSpec, mount};

pub use super::features::volumes::{GIVE_UP, MIN_SIZE, VOLUMES};

/// After an ID in that label: gives the copy up even if its node is there.
pub const ANYWAY: &str = "-anyway";

/// A volume whose name has one of these fields is a new one for each node or task.
const CHANGING_FIELDS: [&str; 3] = [".Node", ".Task.ID", ".Task.Name"];

/// What happens to a slot whose node can't run it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumePolicy {
    /// The slot waits for the node.
    Keep,
    /// The slot takes its volumes to another node, if the node can still send them.
    Move,
}

impl VolumePolicy {
    /// Parses the label's value.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "keep" => Some(Self::Keep),
            "move" => Some(Self::Move),
            _ => None,
        }
    }

    /// The policy in a service's labels; `None` if the label is missing or invalid.
    pub fn of(annotations: Option<&Annotations>) -> Option<Self> {
        Self::parse(annotations?.labels.get(VOLUMES)?)
    }
}

/// The entries of `swarm.volumes.give-up`: IDs of copies, of which each may end with [`ANYWAY`].
pub fn given_up(annotations: Option<&Annotations>) -> impl Iterator<Item = &str> {
    let label = annotations.and_then(|it| it.labels.get(GIVE_UP));
    label.into_iter().flat_map(|ids| ids.split(','))
}

/// Parses the value of `swarm.volumes.min-size`, in bytes.
pub fn parse_min_size(text: &str) -> Option<u64> {
    if text.trim() == "0" { Some(0) } else { swarm_docker_values::parse_size(text) }
}

/// The size from which a service's backups are good in any case; `None` if the label is missing or invalid.
pub fn min_size(annotations: Option<&Annotations>) -> Option<u64> {
    parse_min_size(annotations?.labels.get(MIN_SIZE)?)
}

/// Whether a task was created with the label `swarm.volumes`.
pub fn has_label(task: &Task) -> bool {
    task.slot > 0
        && task.job_iteration.is_none()
        && VolumePolicy::of(task.service_annotations.as_ref()).is_some()
}

/// The mounts of named volumes that have their data on the node's own disk.
pub fn local_mounts(spec: &TaskSpec) -> impl Iterator<Item = &Mount> + Clone {
    let mounts: &[Mount] = match &spec.runtime {
        Some(Runtime::Container(container)) => &container.mounts,
        _ => &[],
    };
    mounts.iter().filter(|mount| is_local(mount))
}

/// Whether all tasks of a slot give this mount's volume the same name.
pub fn has_lasting_name(mount: &Mount) -> bool {
    let Some((_, template)) = mount.source.split_once("{{") else { return true };
    !CHANGING_FIELDS.iter().any(|field| template.contains(field))
}

fn is_local(mount: &Mount) -> bool {
    let driver = mount.volume_options.as_ref().and_then(|options| options.driver_config.as_ref());
    mount.r#type() == mount::Type::Volume
        && !mount.source.is_empty()
        && driver.is_none_or(|it| matches!(&*it.name, "" | "local") && it.options.is_empty())
}
