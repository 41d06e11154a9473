//! Another process in a running container: for `docker exec`, and for each run of a health check.
//!
//! The process gets the same namespaces, cgroups, limits, seccomp filters, AppArmor profile and session keyring as the
//! container's own.

use std::fs::{self, File};
use std::io;
use std::os::fd::RawFd;
use std::path::Path;

use libcontainer::oci_spec::runtime::Spec;
use nix::sched::{CloneFlags, setns};
use swarm_oci::cgroup::{CgroupLayout, Entrance};

use super::bundle::{SECCOMP_FILE, ShimConfig};
use super::cgroup_view::CgroupView;
use super::executor::{ContainerExecutor, lower};
use super::failure::{Failure, internal};
use super::late_mounts::LateMounts;
use super::propagation::Propagation;
use super::start_hooks::StartHooks;
use super::{descriptors, keyring, labels, runtime, streams, sys, working_dir};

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
    executor: ContainerExecutor,
    cgroups: Vec<Entrance>,
}

impl ContainerEntry {
    /// Joins the container with this PID. Its bundle must be the current directory. Only children of this process are in
    /// all of the container's namespaces.
    pub(super) fn join(spec: Spec, config: &ShimConfig, pid: i32) -> Result<Self, Failure> {
        let executor = ContainerExecutor {
            capabilities: config.capabilities,
            filters: runtime::read_filters().map_err(|e| internal(SECCOMP_FILE, e))?,
            init: None,
            loopback: false,
            cgroup_view: CgroupView::default(),
            propagation: Propagation::default(),
            late_mounts: LateMounts::default(),
            mount_label: None,
            start_hooks: StartHooks::default(),
            working_dir: config.working_dir(&spec),
            // `execute` replaces this with the pipe that it is given.
            failure_pipe: -1,
        };

        keyring::join(&config.id).map_err(|e| internal("session keyring", e))?;
        let process = spec.process().as_ref();
        if let Some(profile) = process.and_then(|process| process.apparmor_profile().as_ref()) {
            libcontainer::apparmor::apply_profile(profile)
                .map_err(|e| internal("AppArmor profile", io::Error::other(e)))?;
        }
        labels::label_next_program(&spec).map_err(|e| internal("SELinux label", e))?;
        let score = process.and_then(|process| process.oom_score_adj());
        fs::write("/proc/self/oom_score_adj", score.unwrap_or(0).to_string())
            .map_err(|e| internal("OOM score", e))?;

        // The cgroups are opened now, since the host's paths are out of reach in the container's mount namespace.
        let cgroup = spec.linux().as_ref().and_then(|linux| linux.cgroups_path().clone());
        let layout = config.cgroup_layout.clone().map_or_else(CgroupLayout::detect, Ok);
        let layout = layout.map_err(|e| internal("cgroups", e))?;
        let cgroups = layout.entrances(&cgroup.unwrap_or_default(), pid);
        let cgroups = cgroups.map_err(|e| internal("cgroups", e))?;

        join(pid, &config.id)?;
        Ok(Self { spec: Box::new(spec), executor, cgroups })
    }

    /// Executes the program in place of this process, or reports the failure to the pipe. `before` runs after the change
    /// of user, which resets some attributes of the process.
    pub(super) fn execute(self, failure_pipe: RawFd, before: impl FnOnce() -> io::Result<()>) -> ! {
        let Self { spec, executor, cgroups } = self;
        let entered = enter_cgroups(cgroups);
        descriptors::close_all_but(&[failure_pipe]);
        let ready = entered
            .and_then(|()| streams::replace_null_input().map_err(|e| internal("streams", e)))
            .and_then(|()| assume(&spec, &executor.working_dir))
            .and_then(|()| before().map_err(|e| internal("process", e)));
        match ready {
            Ok(()) => ContainerExecutor { failure_pipe, ..executor }.execute(&spec),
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
fn enter_cgroups(cgroups: Vec<Entrance>) -> Result<(), Failure> {
    cgroups.into_iter().try_for_each(Entrance::enter).map_err(|e| internal("cgroups", e))
}

/// Applies the directory, limits and user of the container's own process. Capabilities stay until the executor has
/// installed its filters.
fn assume(spec: &Spec, working_dir: &Path) -> Result<(), Failure> {
    let Some(process) = spec.process() else { return Ok(()) };
    let failed = |what: &'static str| move |e: io::Error| internal(what, e);
    let of_nix = |what: &'static str| move |e: nix::Error| internal(what, e.into());

    for limit in process.rlimits().iter().flatten() {
        sys::limit_resource(limit.typ(), limit.soft(), limit.hard()).map_err(failed("limits"))?;
    }
    if process.no_new_privileges() == Some(true) {
        nix::sys::prctl::set_no_new_privs().map_err(of_nix("no_new_privs"))?;
    }

    // The groups are set before the user, while this process is still allowed to change them.
    let user = process.user();
    let group = |gid: u32| nix::unistd::Gid::from_raw(gid);
    let groups: Vec<_> = user.additional_gids().iter().flatten().copied().map(group).collect();
    nix::unistd::setgroups(&groups).map_err(of_nix("groups"))?;
    nix::unistd::setgid(group(user.gid())).map_err(of_nix("group"))?;
    // Leaving root would otherwise clear the capabilities.
    sys::keep_capabilities().map_err(failed("capabilities"))?;
    nix::unistd::setuid(nix::unistd::Uid::from_raw(user.uid())).map_err(of_nix("user"))?;
    sys::raise_capabilities().map_err(failed("capabilities"))?;

    working_dir::enter_existing(working_dir).map_err(|error| {
        let path = working_dir.display();
        let why = lower(&error);
        let message = format!("chdir to cwd (\"{path}\") set in config.json failed: {why}");
        Failure { exit_code: 126, message }
    })
}
