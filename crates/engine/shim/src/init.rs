//! Our tiny init (`docker run --init`): as PID 1, it forwards signals to its only child, reaps zombies, and exits when
//! the child does.
//!
//! It runs in the container's first process, never from a file in the image. It stays non-dumpable, so that the
//! container can't reach the host's executable through /proc/1/exe.

use std::ffi::{CStr, CString};

use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill, sigprocmask};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::descriptors;
use super::failure::Failure;
use super::sys::{self, CommandLine};

/// Forks. The child executes the program with `enter`, which returns only on failure. PID 1 never returns from here,
/// unless the fork fails.
pub(super) fn run(
    command_line: CommandLine,
    program: &[CString],
    enter: impl FnOnce() -> Failure,
) -> Failure {
    name_process(command_line, program);
    // Docker's init is a program of its own, so its exec has this effect.
    if !nix::unistd::geteuid().is_root()
        && let Err(error) = sys::clear_capabilities()
    {
        return Failure { exit_code: 128, message: format!("dropping capabilities: {error}") };
    }
    let blocked = SigSet::all();
    if let Err(error) = sigprocmask(SigmaskHow::SIG_SETMASK, Some(&blocked), None) {
        return Failure { exit_code: 128, message: format!("blocking signals: {error}") };
    }
    match sys::fork() {
        Ok(None) => enter(),
        Ok(Some(child)) => {
            // Only the child may keep the failure pipe open, so close every descriptor above the standard ones.
            let _ = nix::unistd::setsid();
            descriptors::close_inherited();
            supervise(Pid::from_raw(child), &blocked)
        }
        Err(error) => Failure { exit_code: 128, message: format!("fork: {error}") },
    }
}

/// Makes PID 1 appear as Docker's init instead of the shim with its host paths. The child's own exec undoes it.
fn name_process(command_line: CommandLine, program: &[CString]) {
    sys::set_name(c"docker-init");
    let arguments: Vec<&CStr> =
        [c"/sbin/docker-init", c"--"].into_iter().chain(program.iter().map(|a| &**a)).collect();
    sys::set_command_line(command_line, &arguments);
}

fn supervise(child: Pid, signals: &SigSet) -> ! {
    loop {
        match signals.wait() {
            Ok(Signal::SIGCHLD) => reap(child),
            Ok(Signal::SIGTTIN | Signal::SIGTTOU) | Err(_) => {}
            Ok(signal) => {
                let _ = kill(child, signal);
            }
        }
    }
}

/// Reaps all dead children. If the main child is among them, exits with its status.
fn reap(child: Pid) {
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) if pid == child => std::process::exit(code),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == child => {
                std::process::exit(128 + signal as i32)
            }
            Ok(WaitStatus::StillAlive) | Err(_) => return,
            Ok(_) => {}
        }
    }
}
