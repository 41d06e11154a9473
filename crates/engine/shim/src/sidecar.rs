//! A process that serves the whole node and outlives the daemon: the DNS server, WireGuard, or the relay. Its standard
//! input is the socket on which daemons reach it.

use std::ffi::CStr;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;

use super::{monitor, proxy, sys};

/// `CAP_NET_ADMIN` and `CAP_SYS_ADMIN`: the server enters network namespaces and configures them.
const CAPABILITIES: u64 = 1 << 12 | 1 << 21;
/// `CAP_NET_BIND_SERVICE`.
const RELAY_CAPABILITIES: u64 = 1 << 10;

/// Runs the server in these cgroups, so that it does not end with the daemon's.
pub(super) fn run(
    name: &CStr,
    cgroups: &[String],
    serve: fn(UnixListener) -> io::Result<()>,
) -> i32 {
    run_with(CAPABILITIES, name, cgroups, serve)
}

/// Runs the relay for ingress ports on IPv6.
pub(super) fn run_relay(cgroups: &[String]) -> i32 {
    run_with(RELAY_CAPABILITIES, c"swarm-relay", cgroups, swarm_network::relay::serve)
}

fn run_with(
    capabilities: u64,
    name: &CStr,
    cgroups: &[String],
    serve: fn(UnixListener) -> io::Result<()>,
) -> i32 {
    let _ = nix::unistd::setsid();
    sys::set_name(name);
    monitor::enter_shim_cgroups(&cgroups.iter().map(PathBuf::from).collect::<Vec<_>>());
    monitor::evade_oom_killer();
    proxy::allow_open_files();
    let serve = || {
        sys::limit_capabilities(capabilities)?;
        swarm_base::memory::trim();
        serve(io::stdin().as_fd().try_clone_to_owned()?.into())
    };
    serve().inspect_err(|error| drop(writeln!(io::stderr(), "{error}"))).map_or(1, |()| 0)
}
