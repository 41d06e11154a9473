//! Allows only one daemon per root directory: two would take each other's containers for their own.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, bail};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

/// The lock file in the directory. It is never removed, since two daemons could then lock different files.
pub(crate) const FILE: &str = "daemon.lock";

/// A lock on a root directory, held until the process ends, however it ends.
#[derive(Debug)]
pub struct RootLock {
    _lock: Flock<fs::File>,
}

impl RootLock {
    /// Creates and locks a data root, for a command that changes it while no daemon runs.
    pub fn for_command(data_root: &Path) -> anyhow::Result<Self> {
        crate::directories::prepare(data_root, data_root)?;
        Self::take(data_root, "--data-root")
    }

    /// Locks a directory. `flag` is the flag that selects it, for the error message.
    pub(crate) fn take(directory: &Path, flag: &str) -> anyhow::Result<Self> {
        let path = directory.join(FILE);
        let opened = swarm_base::file::open_lock(&path);
        let file = opened.with_context(|| format!("opening {}", path.display()))?;
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(lock) => Ok(Self { _lock: lock }),
            Err((_, Errno::EWOULDBLOCK)) => bail!(
                "another daemon uses {}: stop it, or choose another directory with {flag}",
                directory.display()
            ),
            Err((_, error)) => Err(error).with_context(|| format!("locking {}", path.display())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_one_daemon_per_directory() {
        let directory = tempfile::tempdir().expect("a directory");
        let first = RootLock::take(directory.path(), "--data-root").expect("free");
        let refused =
            RootLock::take(directory.path(), "--data-root").expect_err("held").to_string();
        assert!(refused.starts_with("another daemon uses "), "{refused}");
        assert!(refused.ends_with("with --data-root"), "{refused}");
        drop(first);
        RootLock::take(directory.path(), "--data-root").expect("free again");
    }
}
