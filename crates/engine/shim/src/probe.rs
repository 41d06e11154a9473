//! `swarm shim probe <bundle> <pid> <milliseconds> <command…>`: runs a command inside a container and reports its
//! result.
//!
//! The command gets the same namespaces, cgroups, user, environment, limits, seccomp filters and capabilities as the
//! container's own process. The report goes to standard output, one item per line: `started`, then `exit <code>` or
//! `timeout`; or only `failed <why>`. The command's output goes to standard error. The command is killed when the time
//! is up, or when this process is killed. If the container has an external external_runtime, that runtime executes the command.

use std::fs;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::{SigSet, Signal, killpg};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use oci_spec::runtime::Spec;

use super::bundle::{CONFIG_FILE, ShimConfig};
use super::entry::ContainerEntry;
use super::failure::{Failure, internal, read_failure};
use super::streams::pipe;
use super::{external_runtime, sys};

/// Runs the applet. Its result is the report, not the exit code.
pub(super) fn run(args: &[String]) -> i32 {
    let [bundle, pid, milliseconds, command @ ..] = args else { return 2 };
    let (Ok(pid), Ok(milliseconds)) = (pid.parse(), milliseconds.parse()) else { return 2 };
    sys::set_name(c"swarm-probe");
    let outcome = prepare(Path::new(bundle), pid, command.to_vec()).and_then(|entry| {
        // Inside the container's namespaces, this path would lead to the container's files.
        let pid_file = matches!(entry, Probe::Foreign(_)).then(pid_file);
        spawn(entry).map(|child| (Pid::from_raw(child), pid_file))
    });
    match outcome {
        Ok((child, pid_file)) => {
            report("started");
            let pid_file = pid_file.as_deref();
            report(&watch(child, pid_file, Duration::from_millis(milliseconds)));
            let _ = pid_file.map(fs::remove_file);
            0
        }
        Err(failure) => {
            let why = failure.message.replace('\n', " ");
            report(&format!(
                "failed OCI runtime exec failed: exec failed: unable to start container process: {why}: unknown"
            ));
            1
        }
    }
}

fn report(line: &str) {
    // If the daemon is gone, nobody needs the report.
    let _ = writeln!(io::stdout(), "{line}");
    let _ = io::stdout().flush();
}

/// The file in the bundle where an external runtime writes the PID of the command that it executes for this process.
fn pid_file() -> String {
    format!("probe-{}.pid", std::process::id())
}

/// What to execute, and how.
enum Probe {
    /// By this process, inside the namespaces that it has joined.
    Own(Box<ContainerEntry>),
    /// By the container's external_runtime, from the current directory.
    Foreign(Vec<String>),
}

fn prepare(bundle: &Path, pid: i32, command: Vec<String>) -> Result<Probe, Failure> {
    std::env::set_current_dir(bundle).map_err(|e| internal("bundle", e))?;
    let text = fs::read(CONFIG_FILE).map_err(|e| internal(CONFIG_FILE, e))?;
    let config: ShimConfig =
        serde_json::from_slice(&text).map_err(|e| internal(CONFIG_FILE, e.into()))?;
    if let Some(runtime) = &config.runtime {
        let arguments = external_runtime::exec_arguments(runtime, &config.id, &pid_file(), command);
        return Ok(Probe::Foreign(arguments));
    }
    let mut spec =
        Spec::load("config.json").map_err(|e| internal("config.json", io::Error::other(e)))?;
    if let Some(process) = spec.process_mut() {
        process.set_args(Some(command));
    }
    ContainerEntry::join(spec, &config, pid).map(|entry| Probe::Own(Box::new(entry)))
}

/// Forks the command's process and waits until its program runs or has failed to start.
fn spawn(probe: Probe) -> Result<i32, Failure> {
    let (read, write) = pipe()?;
    let mut mask = SigSet::empty();
    mask.add(Signal::SIGCHLD);
    mask.thread_block().map_err(|e| internal("signals", e.into()))?;
    match sys::fork().map_err(|e| internal("fork", e))? {
        None => {
            drop(read);
            let failures = &File::from(write);
            become_command(probe, failures).report(failures)
        }
        Some(child) => {
            drop(write);
            match read_failure(read) {
                None => Ok(child),
                Some(failure) => Err(failure),
            }
        }
    }
}

/// The child's half; returns only if the program can't be executed, with the reason.
fn become_command(probe: Probe, failure_pipe: &File) -> Failure {
    let streams = nix::unistd::dup2_stdout(io::stderr());
    if let Err(error) = streams.and_then(|()| nix::unistd::setsid().map(drop)) {
        return internal("streams", error.into());
    }
    let entered = sys::die_with_parent().map_err(|e| internal("parent", e));
    match (entered, probe) {
        (Err(failure), _) => failure,
        (Ok(()), Probe::Foreign(arguments)) => execute(&arguments),
        // The change of user resets it.
        (Ok(()), Probe::Own(entry)) => entry.execute(failure_pipe, sys::die_with_parent),
    }
}

fn execute(arguments: &[String]) -> Failure {
    use std::os::unix::process::CommandExt as _;
    sys::reset_signals();
    let Some((program, rest)) = arguments.split_first() else {
        return internal("runtime", io::Error::from(io::ErrorKind::InvalidInput));
    };
    let error = std::process::Command::new(program).args(rest).exec();
    internal(program, error)
}

/// Kills the command and its descendants: it leads a session, and a command that a runtime executes leads its own.
fn kill_command(child: Pid, pid_file: Option<&str>) {
    let executed = pid_file.and_then(|file| fs::read_to_string(file).ok());
    let executed = executed.and_then(|pid| pid.trim().parse().ok()).filter(|pid| *pid > 1);
    for leader in executed.map(Pid::from_raw).into_iter().chain([child]) {
        let _ = killpg(leader, Signal::SIGKILL);
    }
}

/// Waits for the command to end, and kills it when the time is up. Returns the last line of the report.
fn watch(child: Pid, pid_file: Option<&str>, limit: Duration) -> String {
    let deadline = Instant::now() + limit;
    let mut mask = SigSet::empty();
    mask.add(Signal::SIGCHLD);
    loop {
        match waitpid(child, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(_, code)) => return format!("exit {code}"),
            Ok(WaitStatus::Signaled(_, signal, _)) => {
                return format!("exit {}", 128 + signal as i32);
            }
            Err(_) => return "exit 255".to_owned(),
            Ok(_) => {}
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            kill_command(child, pid_file);
            let _ = waitpid(child, None);
            return "timeout".to_owned();
        }
        sys::wait_for_signal(&mask, left);
    }
}
