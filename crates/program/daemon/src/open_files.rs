//! Raises the limit of open files: every node and every client of the API needs one.
//!
//! Containers get the limits that the daemon was started with, just as Docker's get those of containerd: both raise
//! their own limit and restore the former one for their children. Programs that iterate up to the limit, or use
//! `select`, would suffer from a high one.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use swarm_engine::EngineConfig;
use tracing::warn;

/// The limit in Docker's systemd unit (`LimitNOFILE=1048576`), which is also the kernel's default maximum
/// (`fs.nr_open`).
const WANTED: u64 = 1 << 20;
/// The option for the limits of a shim, `soft:hard`.
const OPTION: &str = "--open-files";

/// Raises this process's limit as far as possible. Processes that the engine starts get the former one.
pub(crate) fn raise(config: &mut EngineConfig) {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return };
    if soft >= WANTED {
        return;
    }
    let most = WANTED.max(hard);
    // Exceeding the hard limit needs a privilege that a daemon in a container may lack.
    let raised = setrlimit(Resource::RLIMIT_NOFILE, WANTED, most)
        .or_else(|_| setrlimit(Resource::RLIMIT_NOFILE, hard.min(WANTED), hard));
    match raised {
        Ok(()) => config.shim_args.extend([OPTION.to_owned(), format!("{soft}:{hard}")]),
        Err(error) => warn!(%error, soft, "the limit of open files could not be raised"),
    }
}

/// Applies the limits in a shim's arguments, and returns the other arguments.
pub fn restore(arguments: &[String]) -> &[String] {
    let [option, limits, rest @ ..] = arguments else { return arguments };
    if option != OPTION {
        return arguments;
    }
    if let Some((soft, hard)) = parse(limits) {
        // On failure, the container gets a higher limit than it should, which is better than no container.
        let _ = setrlimit(Resource::RLIMIT_NOFILE, soft, hard);
    }
    rest
}

fn parse(limits: &str) -> Option<(u64, u64)> {
    let (soft, hard) = limits.split_once(':')?;
    Some((soft.parse().ok()?, hard.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_of_the_engine_get_the_former_limit() {
        let limits = || getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
        let former = limits();
        let (_, hard) = former;
        setrlimit(Resource::RLIMIT_NOFILE, 256, hard).expect("lowered");
        let mut config = EngineConfig::new("/data".into(), "/exec".into(), "/swarm".into());
        raise(&mut config);
        assert!(limits().0 > 256);
        config.shim_args.extend(["run".to_owned(), "/bundle".to_owned()]);
        assert_eq!(config.shim_args[0], "shim");
        assert_eq!(restore(&config.shim_args[1..]), ["run", "/bundle"]);
        assert_eq!(limits(), (256, hard));
        // Without the option, as daemons of older versions start shims.
        assert_eq!(restore(&config.shim_args[3..]), ["run", "/bundle"]);
        setrlimit(Resource::RLIMIT_NOFILE, former.0, hard).expect("restored");
    }
}
