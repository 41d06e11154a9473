//! What all processes of the shim have in common.

/// The umask of containers' processes, which is Docker's.
pub(crate) const UMASK: nix::sys::stat::Mode = nix::sys::stat::Mode::from_bits_truncate(0o022);

/// The command for another applet of this executable, without standard streams.
pub(crate) fn applet(name: &str) -> std::process::Command {
    use std::os::unix::process::CommandExt as _;
    use std::process::Stdio;
    let mut command = std::process::Command::new("/proc/self/exe");
    command.arg0("swarm").args(["shim", name]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}
