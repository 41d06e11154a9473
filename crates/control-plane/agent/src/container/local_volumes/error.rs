//! Why a task does not get its slot's volumes. Users see these texts.

use swarm_peer::PeerError;
use swarm_slot_copies::node::Conflict;
use swarm_slot_copies::restore_check::Mismatch;
use swarm_task_rules::labels::backup::{MAX_PAUSE, MAX_STOP};
use swarm_task_rules::labels::repository;
use swarm_task_rules::labels::standby::STANDBY_MAX_PAUSE;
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
    #[error(
        "copying the last changes would pause the service for more than {}, so it is tried less and less often; \
         put the data root on XFS or Btrfs, which copy large files faster, or raise the label {STANDBY_MAX_PAUSE}",
        swarm_base::shown(*.0)
    )]
    StandbyPause(std::time::Duration),
    #[error(
        "the standby's copy does not fit on the disk, which has {free_mb} MB free and keeps a reserve for the running services; free some room"
    )]
    NoRoomForStandby { free_mb: u64 },
    #[error("the snapshot has changed in the meantime")]
    SnapshotGone,
    #[error("the daemon is stopping")]
    Leaving,
    #[error(transparent)]
    Lease(#[from] super::leases::LeaseError),
    #[error(transparent)]
    Pause(#[from] swarm_engine::PauseError),
    #[error(
        "{cause}; free some room, or to back the volumes up in place while the service stands still, give the {} a limit such as {}=1h",
        if *is_of_repository { "service" } else { "job" },
        if *is_of_repository { repository::MAX_STOP } else { MAX_STOP }
    )]
    TooLarge { cause: Box<Self>, is_of_repository: bool },
    #[error(
        "the job did not end within {}, so the service was resumed; raise the label {MAX_STOP} of the job, or {} of the service",
        swarm_base::shown(*.0),
        repository::MAX_STOP
    )]
    StopTooShort(std::time::Duration),
    #[error("the daemon has restarted, which resumed the service while the job read its volumes")]
    Thawed,
    #[error("the volumes were renamed since the task was prepared")]
    Displaced,
    #[error(
        "the copy does not fit on the disk, whose last {reserve_mb} MB stay free for the running services; free some room, or restore on another node"
    )]
    ReserveReached { reserve_mb: u64 },
    #[error(
        "the copy has too many files for the disk, whose last inodes stay free for the running services; remove some files, or restore on another node"
    )]
    InodesScarce,
    /// One of the others, for which the node has killed a job's container.
    #[error("{0}")]
    Stopped(String),
    #[error(transparent)]
    Mismatch(#[from] Mismatch),
    #[error("can't read the backup's manifest: {0}")]
    Manifest(#[source] std::io::Error),
    #[error("can't read the job's report: {0}")]
    Output(#[source] std::io::Error),
    #[error("{0}")]
    State(String),
    #[error("the node runs an older version, which can't do that")]
    UnknownErrand,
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
