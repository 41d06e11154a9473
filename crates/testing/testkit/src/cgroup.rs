//! The cgroups that tests create. Unlike mounts and links, they outlast a host's namespaces.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

const ROOT: &str = "/sys/fs/cgroup";
/// A process that waits for a dead file server survives SIGKILL.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);

/// A cgroup of this path, such as `/swarm/ID`, in every hierarchy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cgroup(PathBuf);

impl Cgroup {
    /// Names a cgroup without creating it.
    pub fn new(path: impl AsRef<Path>) -> Self {
        let path = Path::new("/").join(path);
        assert!(path.parent().is_some(), "the root cgroup belongs to no test");
        Self(path)
    }

    /// Names a top-level cgroup after a test's directory, so that `run-tests` knows to which run it belongs.
    pub fn of_directory(directory: &Path) -> Self {
        Self::new(directory.to_string_lossy().trim_start_matches('/').replace('/', "-"))
    }

    /// The path within each hierarchy, as `--cgroup-parent` takes it.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The directories that the cgroup has at present.
    pub fn directories(&self) -> Vec<PathBuf> {
        let root = Path::new(ROOT);
        let is_unified = root.join("cgroup.controllers").exists();
        let hierarchies = if is_unified { vec![root.to_owned()] } else { subdirectories(root) };
        let relative = self.0.strip_prefix("/").expect("an absolute path");
        hierarchies.iter().map(|it| it.join(relative)).filter(|it| it.exists()).collect()
    }

    /// Kills the processes in the cgroup and below it, and removes it.
    pub fn destroy(&self) {
        let deadline = Instant::now() + REMOVAL_TIMEOUT;
        loop {
            let directories = self.directories();
            directories.iter().for_each(|directory| kill_tree(directory));
            let busy = directories.iter().filter(|directory| !remove_tree(directory)).count();
            if busy == 0 || Instant::now() > deadline {
                return;
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

fn kill_tree(directory: &Path) {
    let processes = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
    // Processes of other PID namespaces are listed as 0.
    for process in processes.lines().filter_map(|line| line.parse().ok()).filter(|pid| *pid > 1) {
        let _ = kill(Pid::from_raw(process), Signal::SIGKILL);
    }
    // In v1, frozen processes do not die.
    let _ = fs::write(directory.join("freezer.state"), "THAWED");
    subdirectories(directory).iter().for_each(|child| kill_tree(child));
}

/// Returns whether the directory is gone.
fn remove_tree(directory: &Path) -> bool {
    for child in subdirectories(directory) {
        remove_tree(&child);
    }
    !fs::remove_dir(directory).is_err_and(|error| error.kind() != ErrorKind::NotFound)
}

fn subdirectories(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let directories = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    directories.map(|entry| entry.path()).collect()
}
