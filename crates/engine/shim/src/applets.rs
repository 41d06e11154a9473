//! Starts the applet that the arguments name.

use crate::process::UMASK;
use crate::{descriptors, exec, launch, log_compression, logger, monitor, probe, proxy, sidecar};

/// Runs the shim applet: `run <bundle>`, `exec <directory>`, `monitor …`, `probe …`, `dns …`, `wireguard …` or
/// `proxy <bundle>`. Returns the process's exit code.
///
/// Call it before any thread is started.
pub fn main(args: &[String]) -> i32 {
    // The daemon may have been started with a different umask, which containers would inherit.
    nix::sys::stat::umask(UMASK);
    match args.first().map(String::as_str) {
        // The launcher passes files to the monitor; the other applets inherit none.
        Some("monitor") => monitor::run(&args[1..], true),
        Some(applet) => {
            descriptors::close_inherited();
            match applet {
                "run" if args.len() == 2 => launch::run(&args[1]),
                "exec" if args.len() == 2 => exec::run(&args[1]),
                "dns" => sidecar::run(c"swarm-dns", &args[1..], swarm_dns::serve),
                "wireguard" => sidecar::run(c"swarm-wireguard", &args[1..], |control| {
                    swarm_wireguard::serve(control, swarm_wireguard::Preference::Kernel)
                }),
                "logger" => logger::run(),
                "compress" if args.len() == 2 => log_compression::run(&args[1]),
                "probe" => probe::run(&args[1..]),
                "proxy" if args.len() == 2 => proxy::run(&args[1]),
                _ => 2,
            }
        }
        None => 2,
    }
}
