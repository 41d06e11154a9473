//! Freezes and thaws the processes of a cgroup: with the controller `freezer` of v1, or `cgroup.freeze` of v2.

use std::path::{Path, PathBuf};
use std::{fs, io};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{CgroupLayout, processes_in_tree};

/// The freezer of one cgroup.
#[derive(Debug)]
pub struct Freezer {
    directory: PathBuf,
    is_unified: bool,
}

impl CgroupLayout {
    /// The freezer of `cgroup`; `None` if the host has none.
    pub fn freezer(&self, cgroup: &Path) -> Option<Freezer> {
        let is_unified = self.v1("freezer").is_none();
        self.directory("freezer", cgroup).map(|directory| Freezer { directory, is_unified })
    }
}

impl Freezer {
    /// The freezer that has this [`directory`](Self::directory).
    pub fn at(directory: PathBuf) -> Self {
        Self { is_unified: directory.join("cgroup.freeze").exists(), directory }
    }

    /// The directory of its cgroup.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Orders the processes to freeze, and returns whether all of them have.
    ///
    /// v1 misses processes that fork meanwhile, so the caller repeats this until it returns true.
    pub fn try_freeze(&self) -> io::Result<bool> {
        let (order, report, done) = if self.is_unified {
            ("1", self.directory.join("cgroup.events"), "frozen 1")
        } else {
            ("FROZEN", self.control(), "FROZEN")
        };
        fs::write(self.control(), order)?;
        Ok(fs::read_to_string(report)?.lines().any(|line| line == done))
    }

    /// Lets the processes continue.
    pub fn thaw(&self) -> io::Result<()> {
        fs::write(self.control(), if self.is_unified { "0" } else { "THAWED" })
    }

    /// Whether the processes are frozen, or about to be.
    pub fn is_set(&self) -> bool {
        let state = fs::read_to_string(self.control()).unwrap_or_default();
        ["1", "FROZEN", "FREEZING"].contains(&state.trim())
    }

    /// Whether its cgroup, or one below it, has a process.
    pub fn has_processes(&self) -> bool {
        !processes_in_tree(self.directory.clone()).is_empty()
    }

    /// Lets killed processes die. In v1 they must be thawed for that, and they leave the cgroup first, since the end of a
    /// lease freezes it again and again.
    pub(super) fn release_killed(&self) {
        if let Some(parent) = self.directory.parent().filter(|_| !self.is_unified) {
            for pid in processes_in_tree(self.directory.clone()).into_iter().filter(|it| *it > 1) {
                // One that was born after the others were killed must not escape alive.
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
                let _ = fs::write(parent.join("cgroup.procs"), pid.to_string());
            }
        }
        let _ = self.thaw();
    }

    fn control(&self) -> PathBuf {
        self.directory.join(if self.is_unified { "cgroup.freeze" } else { "freezer.state" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_freeze_and_thaw() {
        for (is_unified, file, frozen, thawed) in
            [(true, "cgroup.freeze", "1", "0"), (false, "freezer.state", "FROZEN", "THAWED")]
        {
            let directory = tempfile::tempdir().expect("a directory");
            fs::write(directory.path().join("cgroup.events"), "populated 1\nfrozen 1\n")
                .expect("a file");
            let freezer = Freezer { directory: directory.path().to_owned(), is_unified };
            let state = || fs::read_to_string(directory.path().join(file)).expect("a file");
            assert!(freezer.try_freeze().expect("an order"));
            assert_eq!((state().as_str(), freezer.is_set()), (frozen, true));
            freezer.thaw().expect("thawed");
            assert_eq!((state().as_str(), freezer.is_set()), (thawed, false));
        }
    }
}
