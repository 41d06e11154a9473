//! What ties a service to a node.

use std::collections::BTreeSet;
use std::path::PathBuf;

/// What a service's mounts ask of its node.
#[derive(Default)]
pub(super) struct Needs {
    /// The volumes that the swarm can track and move.
    pub(super) volumes: BTreeSet<String>,
    pub(super) ties: Vec<Tie>,
    /// The sources of binds that Compose would create.
    pub(super) directories: Vec<PathBuf>,
    pub(super) manager: bool,
    /// Whether the service writes to anything that outlasts a task.
    pub(super) writes: bool,
}

/// Something that is on one node, and that the swarm can't move.
#[derive(Clone)]
pub(super) enum Tie {
    ProjectFile(String),
    ProjectPath(String),
    HostPath(String),
    ExternalVolume(String),
    MemoryVolume(String),
    /// The swarm tracks the volumes of replicated services only.
    VolumeOfJob(String),
}

impl Tie {
    pub(super) fn name(&self) -> &String {
        let (Self::ProjectFile(name)
        | Self::ProjectPath(name)
        | Self::HostPath(name)
        | Self::ExternalVolume(name)
        | Self::MemoryVolume(name)
        | Self::VolumeOfJob(name)) = self;
        name
    }

    /// The end of a sentence about the node that runs the service.
    pub(super) fn explained(&self) -> String {
        match self {
            Self::ProjectFile(path) => {
                format!("must have {path}; with :ro, the file would be copied to any node")
            }
            Self::ProjectPath(path) => format!(
                "must have {path}; for other nodes, put it into the image or use a named volume"
            ),
            Self::HostPath(path) => format!("must have {path}"),
            Self::ExternalVolume(name) => format!("must have the external volume {name}"),
            Self::MemoryVolume(name) => format!("holds the volume {name} in memory"),
            Self::VolumeOfJob(name) => {
                format!("holds the volume {name}, since a job can't follow a volume")
            }
        }
    }
}
