//! Creates a container's cgroups, and lets its first process begin in them.
//!
//! Moving a whole process takes a lock that stops every fork on the machine, and the kernel may wait for tens of
//! milliseconds to get it. So the process is born in its cgroup of version 2, and joins those of version 1 as a thread.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::{CGROUP_DIRECTORY, CgroupLayout, Hierarchy, within, write};

/// The controllers of version 2 that a container gets.
const CONTROLLERS: [&str; 6] = ["cpu", "cpuset", "hugetlb", "io", "memory", "pids"];

/// The cgroups of a container that has no process yet.
pub struct NewCgroups {
    /// The directory of version 2, for `CLONE_INTO_CGROUP`.
    pub unified: Option<File>,
    v1: Vec<PathBuf>,
}

impl NewCgroups {
    /// Moves this process, which must have one thread, into the cgroups of version 1.
    pub fn enter(self) -> io::Result<()> {
        self.v1.iter().try_for_each(|directory| write(&directory.join("tasks"), "0"))
    }
}

impl CgroupLayout {
    /// Creates `cgroup` and its parents in every hierarchy.
    pub fn create(&self, cgroup: &Path) -> io::Result<NewCgroups> {
        let v1: Vec<_> = self.views(cgroup).into_iter().map(|(_, directory)| directory).collect();
        let unified = self.unified().map(|hierarchy| within(hierarchy, cgroup));
        for directory in v1.iter().chain(&unified) {
            fs::create_dir_all(directory).map_err(|error| {
                io::Error::new(error.kind(), format!("mkdir {}: {error}", directory.display()))
            })?;
        }
        if let Some(cpuset) = self.v1("cpuset") {
            for file in ["cpuset.cpus", "cpuset.mems"] {
                inherit(&within(cpuset, cgroup), file)?;
            }
        }
        // If version 2 is mounted elsewhere, it only tracks processes.
        if let Some(unified) = self.unified().filter(|it| it.mount == Path::new(CGROUP_DIRECTORY)) {
            enable_controllers(unified, cgroup)?;
        }
        Ok(NewCgroups { unified: unified.map(File::open).transpose()?, v1 })
    }
}

/// Fills an empty set of version 1 from its parents, since it would admit no process. Returns the set.
fn inherit(directory: &Path, file: &str) -> io::Result<String> {
    let own = fs::read_to_string(directory.join(file))?;
    let Some(parent) = directory.parent().filter(|_| own.trim().is_empty()) else { return Ok(own) };
    let inherited = inherit(parent, file)?;
    write(&directory.join(file), &inherited)?;
    Ok(inherited)
}

/// Passes the controllers down from the root to `cgroup`.
fn enable_controllers(hierarchy: &Hierarchy, cgroup: &Path) -> io::Result<()> {
    let Some(parent) = cgroup.parent() else { return Ok(()) };
    enable_controllers(hierarchy, parent)?;
    let control = within(hierarchy, parent).join("cgroup.subtree_control");
    let enabled = fs::read_to_string(&control)?;
    for controller in CONTROLLERS {
        if !enabled.split_whitespace().any(|name| name == controller) {
            // The machine may lack the controller, which matters only to a limit that needs it.
            let _ = write(&control, &format!("+{controller}"));
        }
    }
    Ok(())
}
