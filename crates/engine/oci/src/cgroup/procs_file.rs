//! The way of another process into the cgroups of a container that runs.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use super::{CgroupLayout, within};

/// The open files through which a process joins a container's cgroup in one hierarchy.
pub struct ProcsFile {
    own: File,
    /// That of the cgroup below it to which the container has moved its first process.
    inner: Option<File>,
}

impl CgroupLayout {
    /// Opens the file for joining `cgroup` in every hierarchy that has it. `pid` is the container's first process.
    pub fn procs_files(&self, cgroup: &Path, pid: i32) -> io::Result<Vec<ProcsFile>> {
        let memberships = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        let inner = inner_cgroup(&memberships, cgroup);
        let mut procs_files = Vec::new();
        for hierarchy in &self.hierarchies {
            let open = |cgroup: &Path| {
                File::options().write(true).open(within(hierarchy, cgroup).join("cgroup.procs"))
            };
            let inner = inner.as_deref().filter(|_| hierarchy.unified);
            match open(cgroup) {
                Ok(own) => {
                    procs_files.push(ProcsFile { own, inner: inner.and_then(|it| open(it).ok()) })
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(procs_files)
    }
}

impl ProcsFile {
    /// Moves this process. A cgroup of version 2 takes none once it has passed controllers to those below it, as systemd
    /// and Docker in a container do. The process then joins the container's first one, as in runc.
    pub fn enter(mut self) -> io::Result<()> {
        let entered = self.own.write_all(b"0");
        entered.or_else(|error| self.inner.ok_or(error)?.write_all(b"0"))
    }
}

/// The cgroup of version 2 in a list from `/proc`, if it lies below `cgroup`.
fn inner_cgroup(memberships: &str, cgroup: &Path) -> Option<PathBuf> {
    let path = Path::new(memberships.lines().find_map(|line| line.strip_prefix("0::"))?);
    (path != cgroup && path.starts_with(cgroup)).then(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cgroup_below_the_container_s_is_an_alternative() {
        let inner = |list| inner_cgroup(list, Path::new("/swarm/c1"));
        assert_eq!(inner("1:cpu:/a\n0::/swarm/c1/init\n"), Some("/swarm/c1/init".into()));
        for list in ["0::/swarm/c1\n", "0::/swarm/c10/init\n", "0::/\n", "1:cpu:/swarm/c1/a\n"] {
            assert_eq!(inner(list), None, "{list}");
        }
    }
}
