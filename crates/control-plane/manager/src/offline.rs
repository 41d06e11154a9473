//! A manager's log and identity while no manager runs.

use std::path::Path;
use std::sync::Arc;

use swarm_ca::{CertificateFiles, Identity};
use swarm_raft::{PortableLog, PortableLogError};

use crate::log_keys::LogSealer;
use crate::member_file::{MemberFile, MemberFileError};

/// Why a manager's data can't be read or written.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the variants are named after their causes")]
pub enum OfflineError {
    #[error(transparent)]
    Keys(#[from] swarm_ca::CaError),
    #[error(transparent)]
    Identity(#[from] MemberFileError),
    #[error(transparent)]
    Log(#[from] PortableLogError),
}

/// The Raft ID and the log in a directory; `None` if the node has not joined the managers. `files` must be loaded.
pub fn read_log(
    directory: &Path,
    files: &CertificateFiles,
    identity: &Identity,
) -> Result<Option<(u64, PortableLog)>, OfflineError> {
    let member = MemberFile::load(directory, &identity.node_id, &identity.organization)?;
    let Some(member) = member.filter(|_| swarm_raft::has_log(directory)) else { return Ok(None) };
    let sealer = Arc::new(LogSealer::prepare(files, directory)?);
    Ok(Some((member.raft_id, PortableLog::read(directory, sealer)?)))
}

/// Fills an empty directory, so that a manager starts there as the member with this ID and address.
pub fn write_log(
    directory: &Path,
    files: &CertificateFiles,
    identity: &Identity,
    (raft_id, addr): (u64, &str),
    log: &PortableLog,
) -> Result<(), OfflineError> {
    let mut member = MemberFile::new(&identity.node_id, &identity.organization, raft_id, addr);
    member.has_log = true;
    member.save(directory)?;
    Ok(log.write(directory, Arc::new(LogSealer::prepare(files, directory)?))?)
}
