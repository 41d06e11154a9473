//! The cgroup hierarchies of this host (v1, v2 or both). The shim creates a container's cgroups in them. The engine
//! changes limits, reads OOM counters, and kills and removes what an ended container leaves behind.

mod block_io;
mod creation;
mod freezer;
mod limits;
mod procs_file;
mod realtime;
mod support;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

pub use creation::NewCgroups;
pub use freezer::Freezer;
pub use procs_file::ProcsFile;
pub use realtime::Realtime;
use serde::{Deserialize, Serialize};
pub use support::LimitSupport;
use swarm_base::mount_table::{self, Mount};

/// The mount point of a container's cgroups.
pub const CGROUP_DIRECTORY: &str = "/sys/fs/cgroup";

/// How long a removal waits for killed processes to exit. One that waits for a dead file server never does.
const EXIT_WAIT: Duration = Duration::from_secs(1);

/// One mounted cgroup hierarchy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Hierarchy {
    mount: PathBuf,
    unified: bool,
    /// The mount's super options, which name v1's controllers.
    controllers: Vec<String>,
}

/// The cgroup hierarchies of this host.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CgroupLayout {
    hierarchies: Vec<Hierarchy>,
}

impl CgroupLayout {
    /// Finds the host's hierarchies.
    pub fn detect() -> io::Result<Self> {
        mount_table::read().map(Self::of)
    }

    fn of(mounts: Vec<Mount>) -> Self {
        let hierarchies = mounts.into_iter().filter_map(|mount| {
            let unified = match mount.file_system.as_str() {
                "cgroup2" => true,
                "cgroup" => false,
                _ => return None,
            };
            let controllers = mount.super_options.split(',').map(str::to_owned).collect();
            Some(Hierarchy { mount: mount.point, unified, controllers })
        });
        Self { hierarchies: hierarchies.collect() }
    }

    /// Whether only v2 is mounted.
    pub fn is_unified(&self) -> bool {
        self.hierarchies.iter().all(|h| h.unified)
    }

    /// The file that counts OOM kills of `cgroup`.
    pub fn oom_counter(&self, cgroup: &Path) -> Option<PathBuf> {
        if let Some(memory) = self.v1("memory") {
            return Some(within(memory, cgroup).join("memory.oom_control"));
        }
        let unified = self.unified()?;
        Some(within(unified, cgroup).join("memory.events"))
    }

    /// The v2 directory of `cgroup`, if v1 can't restrict its devices. v2 restricts them with a BPF program.
    pub fn device_program_target(&self, cgroup: &Path) -> Option<PathBuf> {
        if self.v1("devices").is_some() {
            return None;
        }
        self.unified().map(|unified| within(unified, cgroup))
    }

    /// The directories of `cgroup` in the hierarchies where a service manager tracks processes.
    pub fn tracking(&self, cgroup: &Path) -> Vec<PathBuf> {
        let named = self.hierarchies.iter().filter(|h| {
            h.unified || h.controllers.iter().any(|controller| controller == "name=systemd")
        });
        named.map(|h| within(h, cgroup)).collect()
    }

    /// The directory of `cgroup` in each v1 hierarchy, with its name below `/sys/fs/cgroup` in the container.
    pub fn views(&self, cgroup: &Path) -> Vec<(String, PathBuf)> {
        let mut views: Vec<(String, PathBuf)> = Vec::new();
        for hierarchy in self.hierarchies.iter().filter(|h| !h.unified) {
            let name = hierarchy.mount.strip_prefix(CGROUP_DIRECTORY).ok().and_then(Path::to_str);
            let Some(name) = name.filter(|name| !name.is_empty() && !name.contains('/')) else {
                continue;
            };
            // A hierarchy that was mounted over itself is listed twice.
            if !views.iter().any(|(known, _)| known == name) {
                views.push((name.to_owned(), within(hierarchy, cgroup)));
            }
        }
        views
    }

    /// Kills every process left in `cgroup` and below it.
    pub fn kill(&self, cgroup: &Path) {
        for hierarchy in &self.hierarchies {
            for pid in processes_in_tree(within(hierarchy, cgroup)) {
                if pid > 1 {
                    let pid = nix::unistd::Pid::from_raw(pid);
                    let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
                }
            }
        }
        if let Some(freezer) = self.freezer(cgroup).filter(freezer::Freezer::is_set) {
            freezer.release_killed();
        }
    }

    /// Removes `cgroup` and everything below it from every hierarchy, except what stays in use.
    pub fn remove(&self, cgroup: &Path) {
        self.release_realtime(cgroup);
        let deadline = Instant::now() + EXIT_WAIT;
        for hierarchy in &self.hierarchies {
            remove_tree(&within(hierarchy, cgroup), deadline);
        }
    }

    /// The directory of `cgroup` with the files of a controller.
    pub fn directory(&self, controller: &str, cgroup: &Path) -> Option<PathBuf> {
        self.v1(controller).or(self.unified()).map(|hierarchy| within(hierarchy, cgroup))
    }

    /// The processes in `cgroup` and below it.
    pub fn processes(&self, cgroup: &Path) -> Vec<i32> {
        self.directory("pids", cgroup).map_or_default(processes_in_tree)
    }

    fn unified(&self) -> Option<&Hierarchy> {
        self.hierarchies.iter().find(|h| h.unified)
    }

    fn v1(&self, controller: &str) -> Option<&Hierarchy> {
        let has = |h: &&Hierarchy| !h.unified && h.controllers.iter().any(|c| c == controller);
        self.hierarchies.iter().find(has)
    }
}

/// Writes to a file of a cgroup. An error names the file and the value.
fn write(path: &Path, value: &str) -> io::Result<()> {
    let file = fs::File::options().write(true).open(path);
    file.and_then(|mut file| file.write_all(value.as_bytes())).map_err(|error| {
        let message = format!("failed to write {value:?} to {}: {error}", path.display());
        io::Error::new(error.kind(), message)
    })
}

fn within(hierarchy: &Hierarchy, cgroup: &Path) -> PathBuf {
    hierarchy.mount.join(cgroup.trim_prefix("/"))
}

/// A container that runs systemd or another engine moves its processes into cgroups below its own.
fn processes_in_tree(top: PathBuf) -> Vec<i32> {
    let mut processes = Vec::new();
    let mut left = vec![top];
    while let Some(directory) = left.pop() {
        let listed = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
        processes.extend(listed.lines().filter_map(|pid| pid.parse::<i32>().ok()));
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                left.push(entry.path());
            }
        }
    }
    processes
}

fn remove_tree(directory: &Path, deadline: Instant) {
    // Most cgroups have none below them, and need not be listed.
    if fs::remove_dir(directory).is_ok() {
        return;
    }
    let Ok(entries) = fs::read_dir(directory) else { return };
    for entry in entries.flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_tree(&entry.path(), deadline);
        }
    }
    let is_busy = |error: io::Error| error.kind() == io::ErrorKind::ResourceBusy;
    while fs::remove_dir(directory).is_err_and(is_busy) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_hierarchies() {
        let hybrid = "30 25 0:26 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n\
                      31 25 0:27 / /sys/fs/cgroup/systemd rw - cgroup cgroup rw,name=systemd\n\
                      32 25 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let layout = CgroupLayout::of(mount_table::parse(hybrid));
        let counter = layout.oom_counter(Path::new("/swarm/c1"));
        let expected = "/sys/fs/cgroup/memory/swarm/c1/memory.oom_control";
        assert_eq!(counter, Some(PathBuf::from(expected)));
        assert_eq!(layout.tracking(Path::new("/swarm/shims")).len(), 2);
        assert!(!layout.is_unified());
        assert!(layout.device_program_target(Path::new("/swarm/c1")).is_some());
        let views = layout.views(Path::new("/swarm/c1"));
        let view = |name: &str| {
            (name.to_owned(), PathBuf::from(format!("/sys/fs/cgroup/{name}/swarm/c1")))
        };
        assert_eq!(views, [view("memory"), view("systemd")]);
        let unified = "32 25 0:28 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n";
        let layout = CgroupLayout::of(mount_table::parse(unified));
        let counter = layout.oom_counter(Path::new("/swarm/c1"));
        assert_eq!(counter, Some(PathBuf::from("/sys/fs/cgroup/swarm/c1/memory.events")));
        assert!(layout.is_unified());
        assert!(layout.views(Path::new("/c")).is_empty());
    }
}
