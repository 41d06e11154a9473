//! Prepares the first manager of a cluster that is restored from a backup: a new node with a certificate from the
//! backup's own CA, and the backup's state without its former managers.
//!
//! The node gets a new ID, since the node that made the backup may still exist. `reform` then demotes the former
//! managers. The new log gets its own encryption keys.

use prost::Message as _;
use swarm_ca::{Identity, Lock, Role, RootCa};
use swarm_proto::id::new_id;
use swarm_proto::v1::ClusterSnapshot;
use swarm_raft::Seed;

use super::{Backup, BackupError};
use crate::log_keys::lock_of;

/// The data for a new manager, taken from a backup.
#[derive(Debug, Clone)]
pub struct Restore {
    /// The new manager's identity.
    pub identity: Identity,
    /// The cluster's root, with its key.
    pub root_ca: RootCa,
    /// The initial lock of its disk.
    pub lock: Lock,
    /// The initial state of its log.
    pub seed: Seed,
    /// Its Raft ID, which no former member had.
    pub raft_id: u64,
    /// The swarm's former managers: node ID and `ip:port`.
    pub managers: Vec<(String, String)>,
}

impl Restore {
    /// Prepares everything that a new manager needs. Writes nothing.
    ///
    /// # Errors
    /// [`BackupError::Authority`], [`BackupError::ExternalCa`], [`BackupError::Content`].
    pub fn prepare(backup: &Backup) -> Result<Self, BackupError> {
        let cluster = backup.cluster()?;
        let lock = lock_of(&cluster);
        let root = cluster.root_ca.ok_or(BackupError::Content)?;
        let root_ca = RootCa::from_cluster(&root).map_err(BackupError::Authority)?;
        if !root_ca.can_sign() {
            return Err(BackupError::ExternalCa);
        }
        let mut snapshot = backup.snapshot()?;
        let members = snapshot.membership.take().unwrap_or_default();
        let managers = members.members.iter().map(|m| (m.node_id.clone(), m.addr.clone()));
        let managers = managers.collect();
        let mut removed = members.removed;
        removed.extend(members.members.iter().map(|member| member.raft_id));
        let raft_id = new_raft_id(&removed);
        snapshot.membership = Some(ClusterSnapshot { members: Vec::new(), removed });
        let identity = Identity {
            node_id: new_id(),
            role: Role::Manager,
            organization: backup.about.cluster_id.clone(),
        };
        let seed = Seed { at: backup.position(), body: snapshot.encode_to_vec() };
        Ok(Self { identity, root_ca, lock, seed, raft_id, managers })
    }
}

/// A new Raft ID. Like SwarmKit's, it is positive as a signed number.
fn new_raft_id(used: &[u64]) -> u64 {
    loop {
        let id = rand::random_range(1..=i64::MAX.unsigned_abs());
        if !used.contains(&id) {
            return id;
        }
    }
}
