//! `swarm.folders`: a task has volumes in the place of a Compose project's folders, and secrets with their files.

use std::fmt;

use swarm_docker_values::digest::Digest;
use swarm_proto::v1::{Mount, Task};

pub use super::features::folders::FOLDERS;

/// On a volume: the folder that it stands for, relative to the project's directory.
pub const FOLDER: &str = "swarm.deploy.folder";
/// On such a volume: the folder's [`Rights`], such as `1000:1000` or `0:0:open`.
pub const RIGHTS: &str = "swarm.deploy.rights";
/// On a volume: it stands for an anonymous one, and inherits the data of the slot's last container.
pub const ANONYMOUS: &str = "swarm.deploy.anonymous";
/// How the target of a secret with a part of a folder's files begins. The container doesn't get such secrets.
pub const PART: &str = "swarm.folder.";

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

/// What a folder had on the machine from which it was first deployed. Guides often ask for `chown` or `chmod` there.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Rights {
    /// The owner, which counts if the container starts as root.
    pub uid: u32,
    /// Its group.
    pub gid: u32,
    /// Whether others could write to it.
    pub is_open: bool,
}

impl Rights {
    /// Those in the label of a mount's volume; root's if the label is missing or invalid.
    pub fn of(mount: &Mount) -> Self {
        let parse = || {
            let mut words = mount.volume_options.as_ref()?.labels.get(RIGHTS)?.split(':');
            let mut id = || words.next()?.parse().ok().filter(|it| *it < u32::MAX);
            Some(Self { uid: id()?, gid: id()?, is_open: words.next() == Some("open") })
        };
        parse().unwrap_or_default()
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}{}", self.uid, self.gid, if self.is_open { ":open" } else { "" })
    }
}
