//! `swarm shim exec <directory>`: runs another process in a running container, for `docker exec`.
//!
//! The directory is two levels below the container's bundle. It holds a [`ShimConfig`] of its own and the
//! [`ExecCommand`]. As for a container, this process replies to the daemon once the program runs, and then becomes the
//! monitor, which serves the process's streams. So the process continues while the daemon restarts.
//!
//! A helper process joins the container's namespaces and forks the program as this process's child, so that this process
//! stays outside of them.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::Path;

use nix::sys::wait::waitpid;
use nix::unistd::Pid;
use oci_spec::runtime::Spec;

use super::bundle::{CONFIG_FILE, EXEC_FILE, ExecCommand, SOCKET_FILE, ShimConfig, read_json};
use super::entry::ContainerEntry;
use super::failure::{Failure, internal, read_failure};
use super::launch::supervise;
use super::streams::{self, Launched, OurEnds, Pipes, pipe};
use super::{external_runtime, sys, terminal};

/// The container's bundle, seen from the directory.
const BUNDLE: &str = "../..";

/// Runs the program of a directory, and monitors it until it ends.
pub(super) fn run(directory: &Path) -> i32 {
    supervise(directory, launch(directory))
}

fn launch(directory: &Path) -> Result<(ShimConfig, Launched, UnixListener), Failure> {
    let _ = nix::unistd::setsid();
    sys::set_name(c"swarm-shim");
    sys::become_subreaper().map_err(|e| internal("subreaper", e))?;
    std::env::set_current_dir(directory).map_err(|e| internal("folder", e))?;
    let config: ShimConfig = read_json(CONFIG_FILE)?;
    let command: ExecCommand = read_json(EXEC_FILE)?;
    let listener = UnixListener::bind(SOCKET_FILE).map_err(|e| internal(SOCKET_FILE, e))?;
    let launched = match &config.runtime {
        None => enter(&config, command)?,
        Some(path) => external_runtime::exec(path, &config, &command)?,
    };
    Ok((config, launched, listener))
}

/// Starts the program in the container, and returns our ends of its streams.
fn enter(config: &ShimConfig, command: ExecCommand) -> Result<Launched, Failure> {
    let (theirs, ours) = open_streams(config, &command)?;
    std::env::set_current_dir(BUNDLE).map_err(|e| internal("bundle", e))?;
    let mut spec: Spec = read_json("config.json")?;
    spec.set_process(Some(command.process));
    let (pid_read, pid_write) = pipe()?;
    let (failure_read, failure_write) = pipe()?;
    let Some(helper) = sys::fork().map_err(|e| internal("fork", e))? else {
        drop((ours, pid_read, failure_read));
        let failures = &File::from(failure_write);
        start_sibling(spec, config, command.pid, theirs, pid_write, failures).report(failures)
    };
    drop((theirs, pid_write, failure_write));
    let mut pid = String::new();
    let read = File::from(pid_read).read_to_string(&mut pid);
    let failure = read_failure(failure_read);
    let _ = waitpid(Pid::from_raw(helper), None);
    let pid = read.and_then(|_| pid.parse::<i32>().map_err(io::Error::other));
    if let Some(failure) = failure {
        if let Ok(pid) = pid {
            // The program could not be executed, but its process existed.
            let _ = waitpid(Pid::from_raw(pid), None);
        }
        return Err(failure);
    }
    let pid = pid.map_err(|e| internal("the helper's answer", e))?;
    Ok(ours.launched(pid))
}

/// The helper: joins the container and forks the program, whose PID it sends. Returns only on failure.
fn start_sibling(
    spec: Spec,
    config: &ShimConfig,
    container: i32,
    streams: [OwnedFd; 3],
    pid_write: OwnedFd,
    failure_pipe: &File,
) -> Failure {
    let entry = match ContainerEntry::join(spec, config, container) {
        Ok(entry) => entry,
        Err(failure) => return failure,
    };
    match sys::fork_sibling() {
        Err(error) => internal("fork", error),
        Ok(Some(pid)) => {
            let _ = File::from(pid_write).write_all(pid.to_string().as_bytes());
            std::process::exit(0)
        }
        Ok(None) => {
            drop(pid_write);
            match streams::take(&streams, config.tty) {
                Ok(()) => entry.execute(failure_pipe, || Ok(())),
                Err(error) => internal("streams", error),
            }
        }
    }
}

fn open_streams(
    config: &ShimConfig,
    command: &ExecCommand,
) -> Result<([OwnedFd; 3], OurEnds), Failure> {
    if config.tty {
        let opened = terminal::open(command.pid, &config.id, command.size);
        let (ours, theirs) = opened.map_err(|e| internal("terminal", e))?;
        return Ok((streams::of_terminal(theirs)?, OurEnds::terminal(ours)));
    }
    Pipes::open(config.open_stdin).map(Pipes::split)
}
