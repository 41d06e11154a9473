//! Another process in a running container: for `docker exec`, and for each run of a health check.
//!
//! The process gets the same namespaces, cgroups, limits, seccomp filters, AppArmor profile and session keyring as the
//! container's own.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

use nix::sched::{CloneFlags, setns};
use oci_spec::runtime::Spec;
use swarm_oci::cgroup::ProcsFile;

use super::bundle::ShimConfig;
use super::executor::{ContainerExecutor, lower};
use super::failure::{Failure, internal};
use super::{attributes, descriptors, keyring, labels, streams, sys, working_dir};

/// The namespaces of a container. The mount namespace comes last, since files on the host must be opened before.
const NAMESPACES: [(&str, CloneFlags); 6] = [
    ("ipc", CloneFlags::CLONE_NEWIPC),
    ("uts", CloneFlags::CLONE_NEWUTS),
    ("net", CloneFlags::CLONE_NEWNET),
    ("pid", CloneFlags::CLONE_NEWPID),
    ("cgroup", CloneFlags::CLONE_NEWCGROUP),
    ("mnt", CloneFlags::CLONE_NEWNS),
];

/// A program to execute by this process or a child, in a container whose namespaces this process has joined.
pub(super) struct ContainerEntry {
    spec: Box<Spec>,
    executor: Box<ContainerExecutor>,
    working_dir: PathBuf,
    cgroups: Vec<ProcsFile>,
}

impl ContainerEntry {
    /// Joins the container with this PID. Its bundle must be the current directory. Only children of this process are in
    /// all of the container's namespaces.
    pub(super) fn join(spec: Spec, config: &ShimConfig, pid: i32) -> Result<Self, Failure> {
        let executor = Box::new(ContainerExecutor::new(config)?);
        keyring::join(&config.id).map_err(|e| internal("session keyring", e))?;
        labels::confine_next_program(&spec)?;
        attributes::set_oom_score(&spec)?;

        // The cgroups are opened now, since the host's paths are out of reach in the container's mount namespace.
        let cgroup = spec.linux().as_ref().and_then(|linux| linux.cgroups_path().clone());
        let cgroups = config.cgroups()?.procs_files(&cgroup.unwrap_or_default(), pid);
        let cgroups = cgroups.map_err(|e| internal("cgroups", e))?;

        join(pid, &config.id)?;
        Ok(Self { working_dir: config.working_dir(&spec), spec: Box::new(spec), executor, cgroups })
    }

    /// Executes the program in place of this process, or reports the failure to the pipe. `before` runs after the change
    /// of user, which resets some attributes of the process.
    pub(super) fn execute(self, failure_pipe: &File, before: impl FnOnce() -> io::Result<()>) -> ! {
        let Self { spec, executor, working_dir, cgroups } = self;
        let entered = enter_cgroups(cgroups);
        descriptors::close_all_but(&[failure_pipe.as_raw_fd()]);
        let ready = entered
            .and_then(|()| streams::replace_null_input().map_err(|e| internal("streams", e)))
            .and_then(|()| attributes::assume(&spec))
            .and_then(|()| enter_directory(&working_dir))
            .and_then(|()| before().map_err(|e| internal("process", e)));
        match ready {
            Ok(()) => executor.execute(&spec, failure_pipe),
            Err(failure) => failure.report(failure_pipe),
        }
    }
}

/// Checks that the process belongs to the container, since the PID of an ended process may be reused. Files of the process
/// must be opened before this check.
pub fn check_pid(pid: i32, id: &str) -> io::Result<()> {
    let cgroups = fs::read_to_string(format!("/proc/{pid}/cgroup"));
    if cgroups.is_ok_and(|cgroups| cgroups.contains(id)) {
        Ok(())
    } else {
        Err(io::Error::new(io::ErrorKind::NotFound, "the container is not running"))
    }
}

/// Moves this process into the container's namespaces. Only its children are in all of them.
fn join(pid: i32, id: &str) -> Result<(), Failure> {
    let mut open = Vec::new();
    for (name, kind) in NAMESPACES {
        let path = format!("/proc/{pid}/ns/{name}");
        open.push((name, kind, File::open(&path).map_err(|e| internal(&path, e))?));
    }
    check_pid(pid, id).map_err(|e| internal("container", e))?;
    // From here on, processes in the container must not be able to inspect this one, or reach the executable through
    // it.
    sys::become_undumpable().map_err(|e| internal("dumpable", e))?;
    for (name, kind, namespace) in open {
        setns(&namespace, kind).map_err(|e| internal(name, e.into()))?;
    }
    Ok(())
}

/// Enters the container's cgroups in the command's process, so that only it counts against their limits.
fn enter_cgroups(cgroups: Vec<ProcsFile>) -> Result<(), Failure> {
    cgroups.into_iter().try_for_each(ProcsFile::enter).map_err(|e| internal("cgroups", e))
}

fn enter_directory(working_dir: &Path) -> Result<(), Failure> {
    working_dir::enter_existing(working_dir).map_err(|error| {
        let path = working_dir.display();
        let why = lower(&error);
        let message = format!("chdir to cwd (\"{path}\") set in config.json failed: {why}");
        Failure { exit_code: 126, message }
    })
}
