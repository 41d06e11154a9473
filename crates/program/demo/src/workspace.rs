//! The directory of one demonstration, and the removal of what killed ones left behind.
//!
//! A demonstration locks its directory while it runs, and the kernel releases the locks of dead processes. So a
//! directory without a lock is a leftover. Its cgroups have the same name.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use super::cgroups;

const PREFIX: &str = "swarm-demo-";
const LOCK: &str = "lock";
/// Mounts and cgroups stay in use for a moment after their processes were killed.
const REMOVAL_ATTEMPTS: u32 = 50;
const REMOVAL_PAUSE: Duration = Duration::from_millis(20);

/// The locked directory. Dropping it removes the directory and its cgroups.
#[derive(Debug)]
pub(crate) struct Workspace {
    directory: PathBuf,
    _lock: Flock<File>,
}

impl Workspace {
    /// Creates a new directory.
    pub(crate) fn create() -> anyhow::Result<Self> {
        let template = std::env::temp_dir().join(format!("{PREFIX}XXXXXX"));
        let directory = nix::unistd::mkdtemp(&template).with_context(|| {
            format!("creating a directory in {}", std::env::temp_dir().display())
        })?;
        let mut file = File::create(directory.join(LOCK))?;
        write!(file, "{}", std::process::id())?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock)
            .map_err(|(_, error)| error)
            .context("locking the directory")?;
        Ok(Self { directory, _lock: lock })
    }

    /// The path of the directory.
    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// The parent cgroup of all its containers.
    pub(crate) fn cgroup(&self) -> PathBuf {
        cgroup(&self.directory)
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.directory) {
            swarm_base::terminal::error(&error);
        }
    }
}

/// Removes what killed demonstrations left behind; fails if one is running.
pub(crate) fn remove_leftovers() -> anyhow::Result<()> {
    let own = nix::unistd::geteuid().as_raw();
    for entry in fs::read_dir(std::env::temp_dir())?.flatten() {
        let name = entry.file_name();
        let Ok(metadata) = entry.metadata() else { continue };
        if name.to_string_lossy().starts_with(PREFIX) && metadata.is_dir() && metadata.uid() == own
        {
            remove_leftover(&entry.path())?;
        }
    }
    Ok(())
}

fn remove_leftover(directory: &Path) -> anyhow::Result<()> {
    if let Ok(file) = File::open(directory.join(LOCK)) {
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(_lock) => {}
            Err((_, Errno::EWOULDBLOCK)) => {
                let process = fs::read_to_string(directory.join(LOCK)).unwrap_or_default();
                bail!("a demonstration is already running (process {process}): end it with Ctrl-C");
            }
            Err((_, error)) => return Err(error).context("looking for an earlier demonstration"),
        }
    }
    remove(directory)
}

fn remove(directory: &Path) -> anyhow::Result<()> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        let gone = cgroups::remove(&cgroup(directory));
        let removed = fs::remove_dir_all(directory);
        let finished = gone && (removed.is_ok() || !directory.exists());
        if finished {
            return Ok(());
        }
        if attempt == REMOVAL_ATTEMPTS {
            removed.with_context(|| format!("removing {}", directory.display()))?;
            bail!("the cgroup {} is still in use", cgroup(directory).display());
        }
        std::thread::sleep(REMOVAL_PAUSE);
    }
}

fn cgroup(directory: &Path) -> PathBuf {
    Path::new("/").join(directory.file_name().unwrap_or_default())
}
