//! `swarm shim thaw <milliseconds> <leases> <cgroup…>`: ends a pause that the daemon can't end, because it has died or
//! hangs. A container whose lease has ended stays frozen.
//!
//! The daemon writes a byte to the standard input once it has thawed the containers itself.

use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::path::Path;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use swarm_oci::cgroup::Freezer;

use super::leases::{is_barred, thaw_unless};
use super::{monitor, sys, termination};

pub(super) fn run(milliseconds: &str, leases: &Path, cgroups: &[String]) -> io::Result<i32> {
    let limit = milliseconds.parse::<i32>().ok().and_then(|it| PollTimeout::try_from(it).ok());
    // The signals that end the daemon may go to its whole process group.
    termination::signals().thread_block()?;
    sys::set_name(c"swarm-thaw");
    monitor::evade_oom_killer();
    let mut daemon = io::stdin();
    let has_news = poll(
        &mut [PollFd::new(daemon.as_fd(), PollFlags::POLLIN)],
        limit.unwrap_or(PollTimeout::ZERO),
    );
    if has_news == Ok(1) && daemon.read_exact(&mut [0]).is_ok() {
        return Ok(0);
    }
    // A container that has ended must not keep the others frozen.
    let freezers = cgroups.iter().map(|cgroup| Freezer::at(cgroup.into()));
    let failures = freezers.filter(|it| thaw_unless(it, || is_barred(leases, it)).is_err()).count();
    Ok(i32::from(failures > 0))
}
