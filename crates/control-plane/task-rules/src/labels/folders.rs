//! `swarm.folders`: a task has volumes in the place of a Compose project's folders, and secrets with their files.

use swarm_docker_values::digest::Digest;
use swarm_proto::v1::{Mount, Task};

pub use super::features::folders::FOLDERS;

/// On a volume: the folder that it stands for, relative to the project's directory.
pub const FOLDER: &str = "swarm.deploy.folder";
/// On a volume: it stands for an anonymous one, and inherits the data of the slot's last container.
pub const ANONYMOUS: &str = "swarm.deploy.anonymous";
/// How the target of a secret with a part of a folder's files begins. The container doesn't get such secrets.
const PART: &str = "swarm.folder.";

/// Whether the task's node must prepare folders.
pub fn has_folders(task: &Task) -> bool {
    let label = task.service_annotations.as_ref().and_then(|it| it.labels.get(FOLDERS));
    label.is_some_and(|value| value == "true")
}

/// The folder that a mount stands for.
pub fn folder_of(mount: &Mount) -> Option<&String> {
    mount.volume_options.as_ref()?.labels.get(FOLDER)
}

/// The target of the secret with this part of a folder's files. Parts count from 0.
pub fn part_target(folder: &str, index: usize) -> String {
    format!("{PART}{}.{index}", Digest::of(folder.as_bytes()).short())
}

/// Whether a task's secret with this target has a part of a folder's files.
pub fn is_part(task: &Task, target: &str) -> bool {
    target.starts_with(PART) && has_folders(task)
}
