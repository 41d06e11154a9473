//! Why a task does not get its slot's volumes. Users see these texts.

use swarm_peer::PeerError;
use swarm_slot_copies::node::Conflict;
use swarm_task_rules::labels::backup::MAX_PAUSE;
use swarm_volume_copy::CopyError;

/// Why an order can't be carried out.
#[derive(Debug, thiserror::Error)]
pub(super) enum VolumeError {
    #[error(transparent)]
    Conflict(#[from] Conflict),
    #[error("volume {name} is in use by container {container}, which must stop first")]
    InUse { name: String, container: String },
    #[error("volume {name} is in use by container {container}, which is stopping")]
    NotReleased { name: String, container: String },
    #[error("volume {0} was removed")]
    Removed(String),
    #[error("volume {0} has driver options, so its data can't be moved")]
    HasOptions(String),
    #[error(transparent)]
    Engine(#[from] swarm_base::error::Error),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error("failed to create a directory: {0}")]
    Directory(#[source] std::io::Error),
    #[error(
        "a copy needs {needed_mb} MB and {files} files, which would leave the disk too little room; it has {free_mb} MB free"
    )]
    NoRoom { needed_mb: u64, files: u64, free_mb: u64 },
    #[error(
        "the last changes could not be copied within {}, so the service was resumed; raise the label {MAX_PAUSE}",
        swarm_base::shown(*.0)
    )]
    PauseTooShort(std::time::Duration),
    #[error(transparent)]
    Pause(#[from] swarm_engine::PauseError),
    #[error("the job has written nothing into {0}")]
    NothingRestored(String),
    #[error(
        "the job must leave exactly the directories {expected} in /restore, but has left {found}"
    )]
    OtherDirectories { expected: String, found: String },
    #[error("{0}")]
    State(String),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("the work was interrupted")]
    Interrupted(#[from] tokio::task::JoinError),
}

impl VolumeError {
    /// Whether this node is the reason why it can't receive the volumes, so that another one should try.
    pub(super) fn is_local(&self) -> bool {
        matches!(
            self,
            Self::Conflict(Conflict::NameTaken(_) | Conflict::NameOwned { .. })
                | Self::InUse { .. }
                | Self::Engine(_)
                | Self::Directory(_)
                | Self::Copy(CopyError::File { .. })
        )
    }
}
