//! Starts the applet that the arguments name.

use std::io::{self, Write as _};
use std::path::Path;

use crate::process::UMASK;
use crate::{
    descriptors, fence, keeper, log_compression, logger, probe, proxy, sidecar, spawner, thaw,
};

/// Runs the applet that the first argument names. Returns the process's exit code.
///
/// Call it before any thread is started.
pub fn main(args: &[String]) -> i32 {
    // The daemon may have been started with a different umask, which containers would inherit.
    nix::sys::stat::umask(UMASK);
    descriptors::close_inherited();
    let Some((applet, args)) = args.split_first() else { return 2 };
    match (applet.as_str(), args) {
        ("keeper", cgroups) => exit_code(keeper::run(cgroups)),
        ("spawner", _) => exit_code(spawner::run()),
        ("dns", cgroups) => sidecar::run(c"swarm-dns", cgroups, swarm_dns::serve),
        ("wireguard", cgroups) => sidecar::run(c"swarm-wireguard", cgroups, |control| {
            swarm_wireguard::serve(control, swarm_wireguard::Preference::Kernel)
        }),
        ("relay", cgroups) => sidecar::run_relay(cgroups),
        ("logger", _) => logger::run(),
        ("compress", [file]) => log_compression::run(file),
        ("probe", args) => probe::run(args),
        ("proxy", [bundle]) => proxy::run(bundle),
        ("thaw", [milliseconds, leases, cgroups @ ..]) => {
            exit_code(thaw::run(milliseconds, Path::new(leases), cgroups))
        }
        ("fence", [leases, cgroups @ ..]) => exit_code(fence::run(Path::new(leases), cgroups)),
        _ => 2,
    }
}

fn exit_code(result: io::Result<i32>) -> i32 {
    result.inspect_err(|error| drop(writeln!(io::stderr(), "{error}"))).unwrap_or(1)
}
