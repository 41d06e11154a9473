//! The process of the node's DNS server (`swarm_dns`). Its standard input is the socket on which daemons reach it.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::path::PathBuf;

use super::{monitor, proxy, sys};

/// `CAP_NET_ADMIN` and `CAP_SYS_ADMIN`: the server enters containers' network namespaces and loads rules there.
const CAPABILITIES: u64 = 1 << 12 | 1 << 21;

/// Runs the server in these cgroups, so that it does not end with the daemon's.
pub(super) fn run(cgroups: &[String]) -> i32 {
    let _ = nix::unistd::setsid();
    sys::set_name(c"swarm-dns");
    monitor::leave_daemon_cgroups(&cgroups.iter().map(PathBuf::from).collect::<Vec<_>>());
    monitor::evade_oom_killer();
    proxy::allow_open_files();
    let serve = || {
        sys::limit_capabilities(CAPABILITIES)?;
        sys::forget_code();
        swarm_dns::serve(io::stdin().as_fd().try_clone_to_owned()?.into())
    };
    serve().inspect_err(|error| drop(writeln!(io::stderr(), "{error}"))).map_or(1, |()| 0)
}
