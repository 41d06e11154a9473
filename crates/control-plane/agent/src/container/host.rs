//! The properties of the machine that can change while the daemon runs: its name, processors, memory and routes.

use std::fs;
use std::time::Duration;

use swarm_engine::Engine;
use swarm_network::routes::routed_subnets;
use swarm_proto::v1::NodeDescription;

/// A look costs a few system calls. SwarmKit looks every 20 s.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The routes are read at every sixth look, since a router has many.
const LOOKS_PER_ROUTES: u64 = 6;
/// A balloon driver changes a virtual machine's memory all the time, and each new description takes a new session. So
/// only a change by more than this fraction counts.
const MEMORY_STEP_DIVISOR: u64 = 16;

#[derive(Debug)]
pub(super) struct Host {
    pub(super) name: String,
    pub(super) nano_cpus: i64,
    pub(super) memory_bytes: i64,
}

impl Host {
    pub(super) fn read() -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            name: name(),
            nano_cpus: i64::try_from(cpus).unwrap_or(1) * 1_000_000_000,
            memory_bytes: memory_bytes(&fs::read_to_string("/proc/meminfo").unwrap_or_default()),
        }
    }

    fn differs_from(&self, described: &NodeDescription) -> bool {
        self.name != described.hostname
            || described.resources.as_ref().is_some_and(|resources| {
                let step = resources.memory_bytes.unsigned_abs() / MEMORY_STEP_DIVISOR;
                // The memory is unknown if the daemon can open no more files. So is the limit of its processors.
                self.memory_bytes > 0
                    && (self.nano_cpus != resources.nano_cpus
                        || self.memory_bytes.abs_diff(resources.memory_bytes) > step)
            })
    }
}

pub(super) fn name() -> String {
    nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned()
}

/// The subnets that the machine routes to. `None` if they can't be read.
pub(super) async fn routes(engine: &Engine) -> Option<Vec<String>> {
    let bridges = engine.networks().subnets();
    let subnets = swarm_blocking::on_thread(move || routed_subnets(&bridges)).await.ok()?.ok()?;
    Some(subnets.iter().map(ToString::to_string).collect())
}

/// Returns when the description is outdated.
pub(super) async fn changed(described: &NodeDescription, engine: &Engine) {
    for look in 1_u64.. {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if Host::read().differs_from(described) {
            return;
        }
        if let Some(path) =
            described.data_path.as_ref().filter(|_| look.is_multiple_of(LOOKS_PER_ROUTES))
            && routes(engine).await.is_some_and(|routes| routes != path.routes)
        {
            return;
        }
    }
}

/// The machine's memory from `/proc/meminfo`; 0 if it is not listed.
fn memory_bytes(meminfo: &str) -> i64 {
    meminfo_bytes(meminfo, "MemTotal:")
}

pub(super) fn meminfo_bytes(meminfo: &str, key: &str) -> i64 {
    let line = meminfo.lines().find_map(|line| line.strip_prefix(key));
    let kibibytes = line.and_then(|line| line.split_whitespace().next()?.parse::<i64>().ok());
    kibibytes.unwrap_or_default() * 1024
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::Resources;

    use super::*;

    #[test]
    fn a_description_is_outdated_by_another_name_or_size() {
        let resources = Some(Resources { nano_cpus: 2, memory_bytes: 1600, generic: vec![] });
        let described = NodeDescription { hostname: "a".into(), resources, ..Default::default() };
        for (name, nano_cpus, memory_bytes, differs) in [
            ("a", 2, 1600, false),
            ("a", 2, 1550, false),
            ("a", 4, 0, false),
            ("b", 2, 1600, true),
            ("a", 4, 1600, true),
            ("a", 2, 3200, true),
        ] {
            let host = Host { name: name.into(), nano_cpus, memory_bytes };
            assert_eq!(host.differs_from(&described), differs, "{host:?}");
        }
    }

    #[test]
    fn reads_the_memory() {
        for (text, expect) in [
            ("MemTotal:       24672316 kB\nMemFree: 1 kB\n", 24_672_316 * 1024),
            ("MemFree: 1 kB\n", 0),
            ("", 0),
        ] {
            assert_eq!(memory_bytes(text), expect);
        }
    }
}
