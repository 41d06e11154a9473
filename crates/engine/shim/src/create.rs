//! The built-in runtime: creates a container from the specification that the daemon has written.
//!
//! The shim forks the container's first process, which enters its `namespaces` and mounts its `rootfs`. It waits at a
//! `checkpoint` while the shim sets the limits. Then it changes its root, and hands over to the executor.
//!
//! This is no general OCI runtime: it reads only the fields that the crate `oci` writes.

mod checkpoint;
mod console;
mod device_filter;
mod devices;
mod masks;
mod mount_namespace;
mod mount_point;
mod mounts;
mod namespaces;
mod rootfs;
mod sysctls;

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::Path;

use nix::sys::resource::Resource::RLIMIT_NOFILE;
use nix::sys::resource::{getrlimit, setrlimit};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::waitpid;
use nix::unistd::Pid;
use oci_spec::runtime::{Linux, Spec};
use swarm_oci::cgroup::{CgroupLayout, NewCgroups};
use swarm_oci::hooks::{ContainerHooks, Stage};

use self::checkpoint::{ProcessEnd, ShimEnd};
pub(super) use self::mount_namespace::EmptyNamespace;
use self::rootfs::Rootfs;
use crate::bundle::{ShimConfig, read_json};
use crate::executor::ContainerExecutor;
use crate::failure::{During as _, Failure, internal, read_failure};
use crate::streams::{self, Launched, OurEnds, Pipes, pipe};
use crate::{attributes, descriptors, labels, sys, working_dir};

/// What both the shim and the first process know about the container.
struct Container<'a> {
    config: &'a ShimConfig,
    spec: &'a Spec,
    linux: &'a Linux,
    cgroup: &'a Path,
    layout: CgroupLayout,
    hooks: ContainerHooks,
}

/// Creates and starts the container whose bundle is the current directory.
pub(super) fn run(config: &ShimConfig, empty: Option<EmptyNamespace>) -> Result<Launched, Failure> {
    let spec: Spec = read_json("config.json")?;
    let container = Container::new(config, &spec)?;
    let executor = ContainerExecutor::new(config)?.for_first_process(config, &container.hooks)?;
    let pipes = (!config.tty).then(|| Pipes::open(config.open_stdin)).transpose()?;
    let (theirs, ours) = pipes.map(Pipes::split).unzip();
    let (failure_read, failure_write) = pipe()?;
    let (shim_end, process_end) = checkpoint::pair().during("socket")?;
    let cgroups = container.layout.create(container.cgroup).during("cgroups")?;

    // A container that shares its PID namespace sees the new process while that still has the host's files.
    sys::become_undumpable().during("dumpable")?;
    let Some(pid) = namespaces::fork(container.linux, &cgroups).during("fork")? else {
        drop((ours, failure_read, shim_end));
        let failure_pipe = &File::from(failure_write);
        let ready = container.enter(cgroups, empty, theirs, process_end).and_then(|()| {
            descriptors::close_all_but(&[failure_pipe.as_raw_fd()]);
            attributes::assume(&spec)?;
            working_dir::enter(&config.working_dir(&spec)).during("working directory")
        });
        match ready {
            Ok(()) => executor.execute(&spec, failure_pipe),
            Err(failure) => failure.report(failure_pipe),
        }
    };

    drop((theirs, failure_write, process_end));
    let released = container.release(pid, shim_end, ours);
    // If the process has failed, it knows the cause best.
    let started = read_failure(failure_read).map_or(released, Err).and_then(|ends| {
        container.hooks.run(Stage::Poststart, Some(pid))?;
        Ok(ends.launched(pid))
    });
    if started.is_err() {
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        let _ = waitpid(Pid::from_raw(pid), None);
    }
    started
}

impl<'a> Container<'a> {
    fn new(config: &'a ShimConfig, spec: &'a Spec) -> Result<Self, Failure> {
        let incomplete = || internal("config.json", io::Error::other("it names no cgroup"));
        let linux = spec.linux().as_ref().ok_or_else(incomplete)?;
        let cgroup = linux.cgroups_path().as_deref().ok_or_else(incomplete)?;
        let hooks = ContainerHooks::of(spec, &config.id, std::env::current_dir().during("bundle")?);
        Ok(Self { config, spec, linux, cgroup, layout: config.cgroups()?, hooks })
    }

    /// The shim's part: sets the limits, and lets the process pass the checkpoint. Returns our ends of its streams.
    fn release(
        &self,
        pid: i32,
        checkpoint: ShimEnd,
        pipes: Option<OurEnds>,
    ) -> Result<OurEnds, Failure> {
        let terminal = checkpoint.await_process().during("container init")?;
        let ends = pipes.or(terminal.map(OurEnds::terminal));
        let ends = ends.ok_or(io::ErrorKind::NotFound).during("terminal")?;

        // The process must be waiting: while the rules of version 1 are written, it may use no device at all.
        let resources = self.linux.resources().clone().unwrap_or_default();
        self.layout.limit(self.cgroup, &resources).during("error setting cgroup config")?;
        if let Some(cgroup) = self.layout.device_program_target(self.cgroup) {
            let rules = resources.devices().as_deref().unwrap_or_default();
            device_filter::apply(&cgroup, rules).during("restricting devices")?;
        }

        self.hooks.run(Stage::CreateRuntime, Some(pid))?;
        checkpoint.release(pid).during("container init")?;
        Ok(ends)
    }

    /// The first process's part, as long as it needs files of the host.
    fn enter(
        &self,
        cgroups: NewCgroups,
        empty: Option<EmptyNamespace>,
        pipes: Option<[OwnedFd; 3]>,
        checkpoint: ProcessEnd,
    ) -> Result<(), Failure> {
        let Self { config, spec, linux, .. } = *self;
        // A new cgroup namespace has its root in the cgroups that the process is in.
        cgroups.enter().during("cgroups")?;
        attributes::set_oom_score(spec)?;
        namespaces::enter(spec, linux)?;
        sysctls::apply(linux)?;
        if config.loopback {
            sys::loopback_up().during("loopback interface")?;
        }

        // Each mount takes a descriptor until the root is complete. If `fs.nr_open` forbids changes, the limit stays.
        let (soft, hard) = getrlimit(RLIMIT_NOFILE).during("limits")?;
        let _ = setrlimit(RLIMIT_NOFILE, hard, hard);
        let rootfs = Rootfs::mount(spec, linux, config.mount_label.as_deref(), empty)?;
        let (terminal, streams) = match pipes {
            Some(pipes) => (None, pipes),
            None => {
                let (ours, theirs) = console::open(spec, &rootfs).during("terminal")?;
                (Some(ours), streams::of_terminal(theirs)?)
            }
        };
        let pid_on_host = checkpoint.pass(terminal);
        self.hooks.run(Stage::CreateContainer, Some(pid_on_host))?;
        rootfs.enter()?;
        let _ = setrlimit(RLIMIT_NOFILE, soft, hard);

        streams::take(&streams, config.tty).during("streams")?;
        streams::replace_null_input().during("streams")?;
        labels::confine_next_program(spec)
    }
}
