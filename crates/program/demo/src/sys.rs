//! The demonstration's system calls.

#![expect(unsafe_code, reason = "pre_exec and signal dispositions have no safe wrapper")]

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::signal::{SigHandler, Signal, signal};
use nix::unistd::sethostname;

/// Makes a command start on a host: in its network namespace, with a copy of the demonstration's mounts, and with its
/// hostname.
pub(crate) fn start_on_host(command: &mut Command, network: File, mounts: File, hostname: String) {
    let enter = move || {
        setns(&network, CloneFlags::CLONE_NEWNET)?;
        setns(&mounts, CloneFlags::CLONE_NEWNS)?;
        unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWUTS)?;
        sethostname(&hostname)?;
        Ok(())
    };
    // SAFETY: between fork and exec the closure makes system calls only; it neither allocates nor takes locks.
    unsafe { command.pre_exec(enter) };
}

/// Lets the kernel reap the orphans that this process inherits.
pub(crate) fn ignore_children() -> io::Result<()> {
    // SAFETY: ignoring installs no handler, so no code runs in a signal's context.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigIgn) }?;
    Ok(())
}

/// The rows of the terminal on standard output; none if it is not a terminal.
pub(crate) fn terminal_rows() -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(io::stdout()).ok()?;
    (size.ws_row > 0).then(|| usize::from(size.ws_row))
}
