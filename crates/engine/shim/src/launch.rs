//! The shim's first half: creates and starts the container, replies to the daemon and becomes the monitor.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};

use super::bundle::{CONFIG_FILE, EXEC_FILE, LaunchReply, SOCKET_FILE, ShimConfig};
use super::failure::{Failure, internal};
use super::streams::Launched;
use super::{keyring, logger, monitor, runtime, sys};
use crate::executable::HostFile;

/// How long to wait for a command to end before executing the monitor, which takes about as long.
const SHORT_RUN: Duration = Duration::from_millis(3);
const SHORT_RUN_POLL_INTERVAL: Duration = Duration::from_micros(100);

/// Launches the bundle's container. On success, the process continues as the monitor and never returns from here.
pub(super) fn run(bundle: &str) -> i32 {
    supervise(bundle, launch(Path::new(bundle)))
}

/// Replies to the daemon, and becomes the monitor of what was launched.
pub(super) fn supervise(
    bundle: &str,
    launched: Result<(ShimConfig, Launched, UnixListener), Failure>,
) -> i32 {
    match launched {
        Ok((config, launched, listener)) => {
            reply(&LaunchReply { pid: Some(launched.pid), error: None, exit_code: 0 });
            let error = become_monitor(bundle, &config, &launched, &listener);
            // Without a monitor, nothing would supervise the container.
            let _ = nix::sys::signal::kill(
                nix::unistd::Pid::from_raw(launched.pid),
                nix::sys::signal::Signal::SIGKILL,
            );
            let _ = writeln!(io::stderr(), "shim: cannot execute itself: {error}");
            1
        }
        Err(failure) => {
            reply(&LaunchReply {
                pid: None,
                error: Some(failure.message),
                exit_code: failure.exit_code,
            });
            1
        }
    }
}

fn launch(bundle: &Path) -> Result<(ShimConfig, Launched, UnixListener), Failure> {
    let _ = nix::unistd::setsid();
    sys::set_name(c"swarm-shim");
    sys::become_subreaper().map_err(|e| internal("subreaper", e))?;
    std::env::set_current_dir(bundle).map_err(|e| internal("bundle", e))?;
    let text = fs::read(CONFIG_FILE).map_err(|e| internal(CONFIG_FILE, e))?;
    let config: ShimConfig =
        serde_json::from_slice(&text).map_err(|e| internal(CONFIG_FILE, e.into()))?;
    // A socket's path may have at most 107 bytes, so bind the socket by its name in the current directory.
    let listener = UnixListener::bind(SOCKET_FILE).map_err(|e| internal(SOCKET_FILE, e))?;
    let logger = config.log_forwarding.as_ref().map(|_| logger::launch()).transpose()?;
    let launched = match &config.runtime {
        None => {
            keyring::join(&config.id).map_err(|e| internal("session keyring", e))?;
            enter_cgroups(&config).map_err(|e| internal("cgroups", e))?;
            runtime::libcontainer(&config)?
        }
        Some(path) => runtime::external(path, &config)?,
    };
    Ok((config, Launched { logger, ..launched }, listener))
}

/// Enters the container's cgroups in the hierarchies that libcontainer does not manage. The container inherits them,
/// and the monitor leaves them.
fn enter_cgroups(config: &ShimConfig) -> io::Result<()> {
    for cgroup in &config.container_cgroups {
        fs::create_dir_all(cgroup)?;
        fs::write(cgroup.join("cgroup.procs"), "0")?;
    }
    Ok(())
}

/// Executes the same program again, which frees the heap and every page that the first half touched.
fn become_monitor(
    bundle: &str,
    config: &ShimConfig,
    launched: &Launched,
    listener: &UnixListener,
) -> io::Error {
    // The monitor inherits these descriptors, and finds their numbers in its arguments.
    let fds = [
        Some(&launched.stdout),
        launched.stderr.as_ref(),
        launched.stdin.as_ref(),
        launched.logger.as_ref(),
    ];
    let number = |fd: Option<&OwnedFd>| fd.map_or(-1, AsRawFd::as_raw_fd);
    let mut keep: Vec<RawFd> = fds.iter().flatten().map(|fd| fd.as_raw_fd()).collect();
    keep.push(listener.as_raw_fd());
    for fd in keep {
        if let Err(error) = sys::set_cloexec(fd, false) {
            return error;
        }
    }
    if let Err(error) = close_standard_streams() {
        return error;
    }

    let arguments = [
        "swarm".to_owned(),
        "shim".to_owned(),
        "monitor".to_owned(),
        bundle.to_owned(),
        config.id.clone(),
        launched.pid.to_string(),
        listener.as_raw_fd().to_string(),
        number(Some(&launched.stdout)).to_string(),
        number(launched.stderr.as_ref()).to_string(),
        number(launched.stdin.as_ref()).to_string(),
        number(launched.logger.as_ref()).to_string(),
    ];

    if config.attachers > 0 && Path::new(bundle).join(EXEC_FILE).exists() && ends_soon(launched.pid)
    {
        // A client waits for an exec that is over, so its memory is not worth freeing. The monitor owns the files.
        std::process::exit(monitor::run(&arguments[3..], false));
    }

    let arguments: Result<Vec<CString>, _> = arguments.into_iter().map(CString::new).collect();
    match arguments {
        Ok(arguments) => execute_monitor(config, &arguments),
        Err(error) => error.into(),
    }
}

/// Whether a child ends within [`SHORT_RUN`]. Does not reap it.
fn ends_soon(pid: i32) -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    let deadline = Instant::now() + SHORT_RUN;
    loop {
        match waitid(Id::Pid(nix::unistd::Pid::from_raw(pid)), flags) {
            Ok(WaitStatus::StillAlive) if Instant::now() < deadline => {
                std::thread::sleep(SHORT_RUN_POLL_INTERVAL)
            }
            status => return matches!(status, Ok(WaitStatus::Exited(..))),
        }
    }
}

/// Executes the monitor from a file that nobody can write to, since the monitor lives as long as its container.
fn execute_monitor(config: &ShimConfig, arguments: &[CString]) -> io::Error {
    if let Some(file) = config.host_executable.as_ref().and_then(HostFile::open)
        && let Ok(path) = CString::new(format!("/proc/self/fd/{}", file.as_raw_fd()))
    {
        sys::execve(&path, arguments, &[]);
    }
    sys::execve(c"/proc/self/exe", arguments, &[])
}

/// Replaces the standard streams with /dev/null, since the monitor must not keep the daemon's pipe open.
fn close_standard_streams() -> io::Result<()> {
    let null = File::options().read(true).write(true).open("/dev/null")?;
    nix::unistd::dup2_stdin(&null)?;
    nix::unistd::dup2_stdout(&null)?;
    Ok(())
}

fn reply(reply: &LaunchReply) {
    let Ok(mut line) = serde_json::to_vec(reply) else { return };
    line.push(b'\n');
    // If the daemon has died in the meantime, the next one finds the container by its socket.
    let _ = io::stdout().write_all(&line);
    let _ = io::stdout().flush();
}
