//! Why a task does not get its slot's volumes. Users see these texts.

use swarm_peer::PeerError;
use swarm_task_labels::volumes::GIVE_UP;
use swarm_volume_copy::CopyError;

/// Why an order can't be carried out.
#[derive(Debug, thiserror::Error)]
pub(super) enum VolumeError {
    #[error(
        "volume {name} with the slot's data is missing; to start without it, add the label {GIVE_UP}={copy_id}"
    )]
    Missing { name: String, copy_id: String },
    #[error("volume {0} was handed over to another node")]
    HandedOver(String),
    #[error("this node has another volume named {0}")]
    NameTaken(String),
    #[error("volume {name} is in use by container {container}")]
    InUse { name: String, container: String },
    #[error("volume {0} has driver options, so its data can't be moved")]
    HasOptions(String),
    #[error("the other node has announced other volumes than expected")]
    UnexpectedVolumes,
    #[error(transparent)]
    Engine(#[from] swarm_base::error::Error),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error(transparent)]
    Copy(#[from] CopyError),
    #[error("failed to create a directory: {0}")]
    Directory(#[source] std::io::Error),
    #[error("the work was interrupted")]
    Interrupted(#[from] tokio::task::JoinError),
}

impl VolumeError {
    /// Whether this node is the reason why it can't receive the volumes, so that another one should try.
    pub(super) fn is_local(&self) -> bool {
        matches!(
            self,
            Self::NameTaken(_)
                | Self::Engine(_)
                | Self::Directory(_)
                | Self::Copy(CopyError::File { .. })
        )
    }
}
