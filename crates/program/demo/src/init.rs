//! The init process of the demonstration: the first process of a PID namespace that contains all the others.
//!
//! When it ends, the kernel kills every daemon, shim and container in the namespace, and their mounts and networks are
//! removed with them. It ends when its standard input is closed, which happens however the demonstration ends.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::thread;

use anyhow::{Context as _, bail};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};

use super::sys;
use swarm_base::terminal;

/// The hidden subcommand that [`InitProcess::start`] runs.
pub const COMMAND: &str = "demo-init";
const READY: &str = "ready";

/// Runs `swarm demo-init`: makes the mounts private, mounts a `/proc` with the processes of this namespace, and waits.
pub fn run() -> anyhow::Result<()> {
    sys::ignore_children()?;
    unshare(CloneFlags::CLONE_NEWNS).context("creating a mount namespace")?;
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>)
        .context("making mounts private")?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>).context("mounting /proc")?;
    terminal::line(READY);
    io::stdin().read_to_end(&mut Vec::new())?;
    Ok(())
}

/// The running init process. Dropping it ends all processes in its namespace.
#[derive(Debug)]
pub(crate) struct InitProcess {
    child: Child,
}

impl InitProcess {
    /// Starts the init process and waits until its namespaces are ready.
    pub(crate) fn start() -> anyhow::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(COMMAND).stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let mut child = on_temporary_thread(|| {
            unshare(CloneFlags::CLONE_NEWPID).context("creating a PID namespace")?;
            command.spawn().context("starting the init process")
        })?;
        let output = child.stdout.take();
        let init = Self { child };
        let mut line = String::new();
        if let Some(output) = output {
            BufReader::new(output).read_line(&mut line)?;
        }
        if line.trim() != READY {
            bail!("the demonstration's namespaces could not be created");
        }
        Ok(init)
    }

    /// Its mount namespace, which is copied for each host.
    pub(crate) fn mounts(&self) -> anyhow::Result<File> {
        self.namespace("mnt")
    }

    /// Starts a command in the PID namespace.
    pub(crate) fn spawn(&self, command: &mut Command) -> anyhow::Result<Child> {
        let processes = self.namespace("pid")?;
        // Afterwards the thread can't start other threads, so it must not be one of the runtime's.
        on_temporary_thread(|| {
            setns(&processes, CloneFlags::CLONE_NEWPID).context("entering the PID namespace")?;
            Ok(command.spawn()?)
        })
    }

    fn namespace(&self, kind: &str) -> anyhow::Result<File> {
        let path = format!("/proc/{}/ns/{kind}", self.child.id());
        File::open(&path).with_context(|| format!("opening {path}"))
    }

    /// Kills all processes in the namespace. Those that this process started must be waited for before the
    /// [`InitProcess`] is dropped: the first process of a namespace is the last one to end.
    pub(crate) fn kill(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
    }
}

impl Drop for InitProcess {
    fn drop(&mut self) {
        self.kill();
        let _ = self.child.wait();
    }
}

/// Runs `work` on a thread of its own, so that changes to the thread's namespaces end with it.
pub(crate) fn on_temporary_thread<T: Send>(
    work: impl FnOnce() -> anyhow::Result<T> + Send,
) -> anyhow::Result<T> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().spawn_scoped(scope, work)?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
