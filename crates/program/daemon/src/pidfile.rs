//! The PID file: only one daemon can use it, and it is removed when the daemon ends.
//!
//! The daemon holds a lock on its file, which ends with the process, however the process ends. A PID alone might belong
//! to another process by now.

use std::fs::{self, OpenOptions, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

/// The file while the daemon runs; removed on drop.
#[derive(Debug)]
pub(crate) struct PidFile {
    path: PathBuf,
    _lock: Flock<fs::File>,
}

impl PidFile {
    /// Writes this process's PID, unless the daemon that wrote the file is still running.
    pub(crate) fn create(path: &Path) -> anyhow::Result<Self> {
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)
                .with_context(|| format!("creating {}", directory.display()))?;
        }
        let mut lock = try_lock(path)?;
        if lock.is_none() && !is_held_by_its_writer(path) {
            fs::remove_file(path).with_context(|| format!("removing {}", path.display()))?;
            lock = try_lock(path)?;
        }
        let Some(mut lock) = lock else {
            bail!(
                "process with PID {} is still running (PID file {}): stop it, or choose another file with --pidfile",
                fs::read_to_string(path).unwrap_or_default().trim(),
                path.display()
            );
        };
        lock.set_permissions(Permissions::from_mode(0o644))?;
        lock.set_len(0)?;
        lock.write_all(std::process::id().to_string().as_bytes())
            .with_context(|| format!("writing {}", path.display()))?;
        Ok(Self { path: path.to_owned(), _lock: lock })
    }
}

/// None if another process has the lock. A new file is unreadable, so that no other user can lock it first.
fn try_lock(path: &Path) -> anyhow::Result<Option<Flock<fs::File>>> {
    let opened = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path);
    let file = opened.with_context(|| format!("opening {}", path.display()))?;
    match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
        Ok(lock) => Ok(Some(lock)),
        Err((_, Errno::EWOULDBLOCK)) => Ok(None),
        Err((_, error)) => Err(error).with_context(|| format!("locking {}", path.display())),
    }
}

/// Whether the process that the file names has it open for writing. Any user can lock the file of a daemon that was
/// killed, but only for reading.
fn is_held_by_its_writer(path: &Path) -> bool {
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    let pid = fs::read_to_string(path).unwrap_or_default().trim().parse::<u32>().unwrap_or(0);
    let own = identity(path);
    fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().any(|descriptor| {
        // The link's mode says how the file was opened.
        descriptor.metadata().is_ok_and(|link| link.mode() & 0o200 != 0)
            && identity(&descriptor.path()) == own
    })
}

impl Drop for PidFile {
    fn drop(&mut self) {
        // The file may already have been removed.
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_a_second_daemon_and_replaces_the_file_of_a_dead_one() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("run").join("pid");
        let first = PidFile::create(&path).expect("free");
        let refused = PidFile::create(&path).expect_err("held").to_string();
        assert!(refused.contains(&std::process::id().to_string()), "{refused}");
        drop(first);
        assert!(!path.exists());
        fs::write(&path, "1").expect("what a killed daemon leaves");
        let next = PidFile::create(&path).expect("nobody holds it");
        assert_eq!(fs::read_to_string(&path).expect("written"), std::process::id().to_string());
        drop(next);
    }

    #[test]
    fn the_lock_of_a_reader_does_not_count() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("pid");
        fs::write(&path, std::process::id().to_string()).expect("what a killed daemon leaves");
        let reader = fs::File::open(&path).expect("open");
        let _held = Flock::lock(reader, FlockArg::LockExclusiveNonblock).expect("free");
        let _created = PidFile::create(&path).expect("no daemon holds it");
        assert_eq!(path.metadata().expect("written").mode() & 0o777, 0o644);
    }
}
