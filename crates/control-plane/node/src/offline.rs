//! A node's membership while no daemon runs, for `swarm takeover --swarm`. Everything here blocks.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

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

/// Reads a membership. Fails with [`CaError::Locked`] if it needs a key and gets none.
pub fn read(directory: &Path, key: Option<&UnlockKey>) -> Result<Membership, Error> {
    let state = StateDirectory::new(directory);
    let saved = state.load()?.ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
    let files = CertificateFiles::in_state(directory);
    key.map(|key| files.unlock(key)).transpose()?;
    let materials = files.load()?;
    let identity = materials.identity();
    let (chain, key) = files.export_node()?;
    let root = materials.root().certificates_pem().to_vec();
    let is_manager = identity.role == Role::Manager;
    let log = if is_manager { read_log(&state.raft(), &files, &identity)? } else { None };
    let advertised: Option<SocketAddr> = saved.advertise_addr.parse().ok();
    Ok(Membership {
        credentials: Credentials { root, chain, key, lock: files.lock() },
        listen: saved.listen_addr.parse().map_err(io::Error::other)?,
        advertised,
        local: advertised.map(|it| it.ip()).filter(|_| !saved.advertise_interface.is_empty()),
        data_path: saved.data_path_addr.parse().ok(),
        managers: saved.managers,
        log,
    })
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
    let mut saved =
        membership_at(&Addresses { listen: *listen, advertise, data_path: membership.data_path });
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
