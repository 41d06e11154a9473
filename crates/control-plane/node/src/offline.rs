//! A node's membership while no daemon runs, for `swarm takeover --swarm`. Everything here blocks.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use swarm_ca::{CaError, CertificateFiles, Role, RootCa, UnlockKey};
use swarm_manager::offline::{OfflineError, read_log, write_log};
use swarm_network::addresses::source_towards;
use swarm_stock_state::{Credentials, Membership};

use crate::address_watch::membership_at;
use crate::addresses::Addresses;
use crate::state::StateDirectory;

/// Why a membership can't be read or written.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the variants are named after their causes")]
pub enum Error {
    #[error(transparent)]
    File(#[from] io::Error),
    #[error(transparent)]
    Certificates(#[from] CaError),
    #[error(transparent)]
    Manager(#[from] OfflineError),
}

/// Whether a daemon that starts with this directory is in a swarm.
pub fn is_member(directory: &Path) -> bool {
    !matches!(StateDirectory::new(directory).load(), Ok(None))
}

/// The directory of the node's task records.
pub fn task_directory(directory: &Path) -> PathBuf {
    StateDirectory::new(directory).worker()
}

/// Reads a membership. Fails with [`CaError::Locked`] if it needs a key and gets none.
pub fn read(directory: &Path, key: Option<&UnlockKey>) -> Result<Membership, Error> {
    let (membership, files) = open(directory, key)?;
    let identity = files.load()?.identity();
    let raft = StateDirectory::new(directory).raft();
    let log =
        if identity.role == Role::Manager { read_log(&raft, &files, &identity)? } else { None };
    Ok(Membership { log, ..membership })
}

/// Like [`read`], but without the Raft log, and so the daemon may run.
pub fn read_without_log(directory: &Path, key: Option<&UnlockKey>) -> Result<Membership, Error> {
    Ok(open(directory, key)?.0)
}

fn open(
    directory: &Path,
    key: Option<&UnlockKey>,
) -> Result<(Membership, CertificateFiles), Error> {
    let state = StateDirectory::new(directory);
    let saved = state.load()?.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
    let files = CertificateFiles::in_state(directory);
    key.map(|key| files.unlock(key)).transpose()?;
    let materials = files.load()?;
    let (chain, key) = files.export_node()?;
    let root = materials.root().certificates_pem().to_vec();
    let advertised: Option<SocketAddr> = saved.advertise_addr.parse().ok();
    let membership = Membership {
        credentials: Credentials { root, chain, key, lock: files.lock() },
        listen: saved.listen_addr.parse().map_err(io::Error::other)?,
        advertised,
        local: advertised.map(|it| it.ip()).filter(|_| !saved.advertise_interface.is_empty()),
        data_path: saved.data_path_addr.parse().ok(),
        managers: saved.managers,
        log: None,
    };
    Ok((membership, files))
}

/// Writes a membership to a directory that does not exist.
pub fn write(directory: &Path, membership: &Membership) -> Result<(), Error> {
    let Membership { credentials, listen, managers, .. } = membership;
    // Without an address of its own, dockerd takes the one through which it reaches a manager.
    let towards_manager = || {
        managers.iter().find_map(|(_, addr)| source_towards(addr.parse::<SocketAddr>().ok()?.ip()))
    };
    let detected = || Some((membership.local.or_else(towards_manager)?, listen.port()).into());
    let advertise = membership.advertised.or_else(detected);
    let mut saved = membership_at(&Addresses {
        listen: *listen,
        advertise,
        data_path: membership.data_path,
        is_detected: false,
    });
    saved.managers.clone_from(managers);
    let state = StateDirectory::new(directory);
    state.save(&saved)?;

    let files = CertificateFiles::in_state(directory);
    files.save_root(&RootCa::from_pem(&credentials.root)?)?;
    files.save_node_locked(&credentials.chain, &credentials.key, credentials.lock.clone())?;
    let identity = files.load()?.identity();
    if let Some((raft_id, log)) = membership.log.as_ref().filter(|_| identity.role == Role::Manager)
    {
        write_log(&state.raft(), &files, &identity, (*raft_id, &saved.advertise_addr), log)?;
    }
    Ok(())
}
