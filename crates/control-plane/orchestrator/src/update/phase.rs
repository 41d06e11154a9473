//! The phase of a service's update.

use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Service, UpdateStatus};

/// Whether outdated tasks are about to be replaced or have to stay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UpdatePhase {
    /// No update is running.
    Settled,
    /// Tasks that the update has not replaced stay until the user updates the service again.
    Paused,
    /// The update will replace outdated tasks.
    Updating,
}

impl UpdatePhase {
    /// The phase according to the service's status.
    pub(crate) fn recorded(service: &Service) -> Self {
        match service.update_status.as_ref().map(UpdateStatus::state) {
            Some(UpdateState::Updating | UpdateState::RollbackStarted) => Self::Updating,
            Some(UpdateState::Paused | UpdateState::RollbackPaused) => Self::Paused,
            _ => Self::Settled,
        }
    }
}
