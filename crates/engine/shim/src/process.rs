//! What all processes of the shim have in common.

use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

/// The umask of containers' processes, which is Docker's.
pub(crate) const UMASK: nix::sys::stat::Mode = nix::sys::stat::Mode::from_bits_truncate(0o022);

/// The command for another applet of this executable, without standard streams.
pub(crate) fn applet(name: &str) -> Command {
    applet_at("/proc/self/exe", name)
}

/// The command for an applet of an open executable, without standard streams.
pub(crate) fn applet_of(executable: &OwnedFd, name: &str) -> Command {
    applet_at(&format!("/proc/self/fd/{}", executable.as_raw_fd()), name)
}

fn applet_at(path: &str, name: &str) -> Command {
    let mut command = Command::new(path);
    command.arg0("swarm").args(["shim", name]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}
