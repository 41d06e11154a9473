//! `swarm shim keeper <cgroup…>`: starts the spawner, and keeps the executable busy until the last shim has ended.
//!
//! Shims run from the protected executable, which does not keep the original file busy. Without a process that runs from
//! the original, `cp` could overwrite it while the daemon is stopped, and all shims would crash.
//!
//! Its standard input is the spawner's socket. The first message there comes with the protected executable.

use std::fs::File;
use std::io;
use std::path::PathBuf;

use nix::errno::Errno;
use nix::sys::wait::wait;

use super::{monitor, spawner, sys, termination};

/// Runs the applet in these cgroups, which the shims inherit.
pub(super) fn run(cgroups: &[String]) -> io::Result<i32> {
    let _ = nix::unistd::setsid();
    sys::set_name(c"swarm-keeper");
    sys::become_subreaper()?;
    monitor::enter_shim_cgroups(&cgroups.iter().map(PathBuf::from).collect::<Vec<_>>());
    std::env::set_current_dir("/")?;

    let (_, executable) = sys::require_file(io::stdin(), &mut [0; 16])?;
    spawner::start(&executable)?;
    drop(executable);
    // The daemon notices the spawner's end only if nobody else has the socket.
    nix::unistd::dup2_stdin(File::open("/dev/null")?)?;

    monitor::evade_oom_killer();
    termination::signals().thread_block()?;
    swarm_base::memory::trim();
    while wait() != Err(Errno::ECHILD) {}
    Ok(0)
}
