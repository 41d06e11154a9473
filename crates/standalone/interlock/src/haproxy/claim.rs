//! Locks that allow one Interlock per file. Two would each treat the other's HAProxy as an orphan and replace it.

use std::fs::File;
use std::io;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use super::{HaproxyError, suffixed};

/// A lock on a file, held until the process exits for any reason.
#[derive(Debug)]
pub(super) struct Claim {
    _lock: Flock<File>,
}

impl Claim {
    /// Locks a file by a lock file beside it, since the file itself is replaced when the configuration changes. The
    /// lock file is never removed; otherwise two processes could lock different files.
    pub(super) fn take(path: &Path) -> Result<Self, HaproxyError> {
        let beside = suffixed(path, ".lock");
        let failed = |source| HaproxyError::Write { path: beside.clone(), source };
        let opened = swarm_base::file::open_lock(&beside);
        match Flock::lock(opened.map_err(failed)?, FlockArg::LockExclusiveNonblock) {
            Ok(lock) => Ok(Self { _lock: lock }),
            Err((_, Errno::EWOULDBLOCK)) => Err(HaproxyError::Claimed { path: path.to_owned() }),
            Err((_, error)) => Err(failed(io::Error::from(error))),
        }
    }
}
