//! The shim's first half: creates and starts the container, replies to the daemon and becomes the monitor.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixListener;
use std::path::Path;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::bundle::{CONFIG_FILE, LaunchReply, SOCKET_FILE, ShimConfig, read_json};
use super::create::{self, EmptyNamespace};
use super::failure::{Failure, internal};
use super::streams::Launched;
use super::{descriptors, external_runtime, keyring, logger, monitor, sys};

/// Launches the bundle's container, and monitors it until it ends.
pub(super) fn run(bundle: &Path, empty: Option<EmptyNamespace>) -> i32 {
    supervise(bundle, launch(bundle, empty))
}

/// Replies to the daemon, and becomes the monitor of what was launched.
pub(super) fn supervise(
    bundle: &Path,
    launched: Result<(ShimConfig, Launched, UnixListener), Failure>,
) -> i32 {
    let (config, launched, listener) = match launched {
        Ok(launched) => launched,
        Err(failure) => {
            refuse(io::stdout(), failure);
            return 1;
        }
    };
    let pid = launched.pid;
    reply(io::stdout(), &LaunchReply { pid: Some(pid), error: None, exit_code: 0 });
    let monitored = std::env::set_current_dir(bundle)
        .and_then(|()| close_other_files(&launched, &listener))
        .and_then(|()| monitor::run(config, launched, listener));
    let Err(error) = monitored else { return 0 };
    // Without a monitor, nothing would supervise the container.
    let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    let _ = writeln!(io::stderr(), "shim: cannot monitor the container: {error}");
    1
}

fn launch(
    bundle: &Path,
    empty: Option<EmptyNamespace>,
) -> Result<(ShimConfig, Launched, UnixListener), Failure> {
    let _ = nix::unistd::setsid();
    sys::set_name(c"swarm-shim");
    sys::become_subreaper().map_err(|e| internal("subreaper", e))?;
    std::env::set_current_dir(bundle).map_err(|e| internal("bundle", e))?;
    let config: ShimConfig = read_json(CONFIG_FILE)?;
    // A socket's path may have at most 107 bytes, so bind the socket by its name in the current directory.
    let listener = UnixListener::bind(SOCKET_FILE).map_err(|e| internal(SOCKET_FILE, e))?;
    let logger = config.log_forwarding.as_ref().map(|_| logger::launch()).transpose()?;
    let launched = match &config.runtime {
        None => {
            keyring::join(&config.id).map_err(|e| internal("session keyring", e))?;
            create::run(&config, empty)?
        }
        Some(path) => external_runtime::run(path, &config)?,
    };
    Ok((config, Launched { logger, ..launched }, listener))
}

/// Closes the daemon's pipe, and every other file that the monitor does not need.
fn close_other_files(launched: &Launched, listener: &UnixListener) -> io::Result<()> {
    nix::unistd::dup2_stdout(File::options().write(true).open("/dev/null")?)?;
    let Launched { pid: _, stdout, stderr, stdin, logger } = launched;
    let optional = [stderr, stdin, logger].into_iter().flatten().map(AsRawFd::as_raw_fd);
    let kept: Vec<_> = optional.chain([stdout.as_raw_fd(), listener.as_raw_fd()]).collect();
    descriptors::close_all_but(&kept);
    Ok(())
}

/// Tells the daemon that nothing was launched.
pub(super) fn refuse(pipe: impl Write, Failure { message, exit_code }: Failure) {
    reply(pipe, &LaunchReply { pid: None, error: Some(message), exit_code });
}

fn reply(mut pipe: impl Write, reply: &LaunchReply) {
    let Ok(mut line) = serde_json::to_vec(reply) else { return };
    line.push(b'\n');
    // If the daemon has died in the meantime, the next one finds the container by its socket.
    let _ = pipe.write_all(&line).and_then(|()| pipe.flush());
}
