//! Creates or joins a container's namespaces, except that of its mounts.

use std::fs::File;
use std::io;

use nix::sched::{CloneFlags, setns, unshare};
use oci_spec::runtime::{Linux, LinuxNamespaceType, Spec};
use swarm_oci::cgroup::NewCgroups;

use crate::failure::{During as _, Failure};
use crate::sys;

/// Forks a process into the container's PID namespace: `Some(pid)` in the parent, `None` in the child.
pub(super) fn fork(linux: &Linux, cgroups: &NewCgroups) -> io::Result<Option<i32>> {
    let fork = |flags| sys::fork_into(flags, cgroups.unified.as_ref());
    let mut namespaces = linux.namespaces().iter().flatten();
    let Some(namespace) = namespaces.find(|it| it.typ() == LinuxNamespaceType::Pid) else {
        return fork(CloneFlags::empty());
    };
    let Some(path) = namespace.path() else { return fork(CloneFlags::CLONE_NEWPID) };

    let own = File::open("/proc/self/ns/pid")?;
    setns(File::open(path)?, CloneFlags::CLONE_NEWPID)?;
    let child = fork(CloneFlags::empty())?;
    if child.is_some() {
        // The shim's later children belong to the host.
        setns(own, CloneFlags::CLONE_NEWPID)?;
    }
    Ok(child)
}

/// Moves this process into the other namespaces.
pub(super) fn enter(spec: &Spec, linux: &Linux) -> Result<(), Failure> {
    for namespace in linux.namespaces().iter().flatten() {
        let what = format!("{} namespace", namespace.typ());
        let kind = match namespace.typ() {
            LinuxNamespaceType::Pid | LinuxNamespaceType::Mount => continue,
            LinuxNamespaceType::Cgroup => CloneFlags::CLONE_NEWCGROUP,
            LinuxNamespaceType::Ipc => CloneFlags::CLONE_NEWIPC,
            LinuxNamespaceType::Network => CloneFlags::CLONE_NEWNET,
            LinuxNamespaceType::Uts => CloneFlags::CLONE_NEWUTS,
            LinuxNamespaceType::User | LinuxNamespaceType::Time => {
                return Err(io::ErrorKind::Unsupported).during(what);
            }
        };
        match namespace.path() {
            Some(path) => setns(File::open(path).during(&what)?, kind).during(what)?,
            None => unshare(kind).during(what)?,
        }
        if kind == CloneFlags::CLONE_NEWUTS
            && let Some(name) = spec.hostname()
        {
            nix::unistd::sethostname(name).during("sethostname")?;
        }
    }
    Ok(())
}
