//! What a machine knows of its membership in the cluster: its certificate, its raft ID, and what it has asked for.

use std::time::Duration;

use swarm_ca::Role;
use swarm_raft::RaftError;
use tokio::sync::oneshot;

use crate::disk::Disk;

/// A machine's raft IDs are its number times this, plus the number of its managers so far.
const MANAGERS_PER_MACHINE_MAX: u64 = 1000;

/// What a machine stores in files, and what it is waiting for.
#[derive(Debug, Default)]
pub(crate) struct Membership {
    /// The role in its certificate.
    pub(crate) certificate: Option<Role>,
    /// Whether the certificate has expired, so that it can only be used to get a new one.
    pub(crate) is_expired: bool,
    /// The manager that the machine ran before it was demoted. A copy of its files still exists.
    pub(crate) backup: Option<Backup>,
    /// The raft ID, stored next to the log.
    pub(crate) raft_id: Option<u64>,
    /// The raft ID with which it asks to join.
    pub(crate) chosen: Option<u64>,
    /// The role of the token with which it has to join.
    pub(crate) token: Option<Role>,
    /// The pending certificate request.
    pub(crate) request: Option<PendingCertificate>,
    /// The number of its certificate requests.
    pub(crate) requests: u64,
    pub(crate) joining: Option<Joining>,
    managers: u64,
    pub(crate) retry_at: Duration,
    /// Whether other managers reported that it was removed.
    pub(crate) is_known_removed: bool,
}

/// A copy of a manager's data.
#[derive(Debug)]
pub(crate) struct Backup {
    pub(crate) raft_id: u64,
    pub(crate) disk: Disk,
}

/// A request to join the managers' group.
#[derive(Debug)]
pub(crate) struct Joining {
    /// The leader that was asked.
    pub(crate) by: u64,
    pub(crate) admitted: oneshot::Receiver<Result<u64, RaftError>>,
    pub(crate) until: Duration,
}

/// A pending certificate request.
#[derive(Debug)]
pub(crate) struct PendingCertificate {
    pub(crate) csr: Vec<u8>,
    pub(crate) until: Duration,
}

/// The machine of a raft ID.
pub(crate) fn machine_of(raft_id: u64) -> u64 {
    raft_id / MANAGERS_PER_MACHINE_MAX
}

/// The ID of a machine's node.
pub(crate) fn node_id(machine: u64) -> String {
    format!("m{machine}")
}

impl Membership {
    /// The first manager, which needs no admission.
    pub(crate) fn first_manager(machine: u64) -> Self {
        let mut membership = Self { certificate: Some(Role::Manager), ..Self::default() };
        membership.raft_id = Some(membership.next_raft_id(machine));
        membership
    }

    /// A machine with a join token for this role.
    pub(crate) fn with_token(token: Role) -> Self {
        Self { token: Some(token), ..Self::default() }
    }

    /// A raft ID that was never used.
    pub(crate) fn next_raft_id(&mut self, machine: u64) -> u64 {
        self.managers += 1;
        machine * MANAGERS_PER_MACHINE_MAX + self.managers
    }
}
