//! Describes the engine and its machine for `docker info`.

use std::collections::HashMap;
use std::fs;
use std::path::Path;

use bollard_stubs::models::{
    ContainerSummaryStateEnum, DeviceInfo, FirewallInfo, IndexInfo, PluginsInfo,
    RegistryServiceConfig, Runtime, SystemInfo, SystemInfoCgroupDriverEnum,
    SystemInfoCgroupVersionEnum, SystemInfoDefaultAddressPools,
};
use swarm_api::engine_backend::EngineResult;
use swarm_engine::{Engine, ListOptions};
use swarm_image as image;
use swarm_registry::RegistryConfig;
use swarm_web_client::Proxies;

use super::error::refused;

const DEFAULT_RUNTIME: &str = "swarm";

/// What `docker info` shows of the flags that SIGHUP reloads.
#[derive(Clone)]
pub(super) struct Reloaded {
    pub(super) labels: Vec<String>,
    pub(super) debug: bool,
    pub(super) registry: RegistryConfig,
}

impl Reloaded {
    pub(super) fn of(flags: &crate::Flags) -> Self {
        Self {
            labels: flags.labels.clone(),
            debug: flags.debug,
            registry: crate::registry_config(flags),
        }
    }
}

/// The engine's ID, created at its first start. If it can't be stored, it only lasts until the daemon ends.
pub(crate) fn engine_id(data_root: &Path) -> String {
    let path = data_root.join("engine-id");
    let known = fs::read_to_string(&path).unwrap_or_default();
    if !known.trim().is_empty() {
        return known.trim().to_owned();
    }
    let id = swarm_proto::id::new_id();
    if let Err(error) = fs::write(&path, &id) {
        tracing::warn!(path = %path.display(), %error, "the engine's ID could not be stored");
    }
    id
}

pub(crate) fn info(engine: &Engine, registry: &RegistryConfig) -> EngineResult<SystemInfo> {
    let containers =
        engine.listing().list(&ListOptions { all: true, ..Default::default() }).map_err(refused)?;
    let running = count(
        &containers,
        &[ContainerSummaryStateEnum::RUNNING, ContainerSummaryStateEnum::RESTARTING],
    );
    let paused = count(&containers, &[ContainerSummaryStateEnum::PAUSED]);
    let total = containers.len() as i64;
    let images = engine.images().list(&image::ListOptions::default()).map_err(refused)?.len();
    let config = engine.current_config();
    let pool = |(base, size): &(ipnet::IpNet, u8)| SystemInfoDefaultAddressPools {
        base: Some(base.to_string()),
        size: Some((*size).into()),
    };
    let device = |name| DeviceInfo { source: Some("cdi".to_owned()), id: Some(name) };
    let (devices, mut warnings) = engine.cdi_devices();
    let limits = engine.limit_support();
    warnings.extend(limits.warnings());
    warnings.extend(engine.data_root_warning());
    warnings.extend(engine.dead_socket_warning());
    warnings.extend(
        engine
            .networks()
            .overlays()
            .known_support()
            .into_iter()
            .flat_map(|support| support.warnings()),
    );
    warnings.extend(swarm_network::firewall::forwarding::warnings());
    let proxies = Proxies::current().masked();
    Ok(SystemInfo {
        http_proxy: Some(proxies.http),
        https_proxy: Some(proxies.https),
        no_proxy: Some(proxies.exempt),
        containers: Some(total),
        containers_running: Some(running),
        containers_paused: Some(paused),
        containers_stopped: Some(total - running - paused),
        images: Some(images as i64),
        driver: Some("overlay2".to_owned()),
        driver_status: Some(vec![
            vec!["Backing Filesystem".to_owned(), engine.backing_filesystem().to_owned()],
            // Overlays need a file system that supports it.
            vec!["Supports d_type".to_owned(), "true".to_owned()],
        ]),
        docker_root_dir: Some(config.data_root.to_string_lossy().into_owned()),
        plugins: Some(plugins()),
        warnings: Some(warnings).filter(|all| !all.is_empty()),
        default_address_pools: Some(config.address_pools.iter().map(pool).collect::<Vec<_>>())
            .filter(|all| !all.is_empty()),
        cdi_spec_dirs: Some(
            config.cdi_spec_dirs.iter().map(|path| path.display().to_string()).collect(),
        ),
        discovered_devices: Some(devices.into_iter().map(device).collect::<Vec<_>>())
            .filter(|all| !all.is_empty()),
        system_time: swarm_base::calendar::format_rfc3339(std::time::SystemTime::now()),
        logging_driver: Some(match config.log_defaults.driver.as_str() {
            "" => "json-file".to_owned(),
            driver => driver.to_owned(),
        }),
        cgroup_driver: Some(SystemInfoCgroupDriverEnum::CGROUPFS),
        cgroup_version: Some(if limits.is_unified {
            SystemInfoCgroupVersionEnum::_2
        } else {
            SystemInfoCgroupVersionEnum::_1
        }),
        index_server_address: Some("https://index.docker.io/v1/".to_owned()),
        registry_config: Some(registry_config(registry)),
        experimental_build: Some(false),
        runtimes: Some(runtimes(&config.runtimes)),
        default_runtime: Some(
            config.default_runtime.clone().unwrap_or_else(|| DEFAULT_RUNTIME.to_owned()),
        ),
        live_restore_enabled: Some(true),
        memory_limit: Some(limits.memory),
        swap_limit: Some(limits.swap),
        oom_kill_disable: Some(limits.memory_tuning),
        cpu_cfs_period: Some(limits.cpu_quota),
        cpu_cfs_quota: Some(limits.cpu_quota),
        cpu_shares: Some(limits.cpu_shares),
        cpu_set: Some(limits.cpuset),
        pids_limit: Some(limits.pids),
        security_options: Some(engine.security_options()),
        nfd: fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as i64),
        n_goroutines: Some(tokio::runtime::Handle::current().metrics().num_alive_tasks() as i64),
        n_events_listener: Some(engine.events().subscribers() as i64),
        firewall_backend: Some(FirewallInfo { driver: Some("nftables".to_owned()), info: None }),
        ..machine()
    })
}

fn count(
    containers: &[bollard_stubs::models::ContainerSummary],
    states: &[ContainerSummaryStateEnum],
) -> i64 {
    containers.iter().filter(|c| c.state.is_some_and(|state| states.contains(&state))).count()
        as i64
}

/// Facts from the kernel and the distribution.
fn machine() -> SystemInfo {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    SystemInfo {
        name: Some(line("/proc/sys/kernel/hostname")),
        kernel_version: Some(line("/proc/sys/kernel/osrelease")),
        operating_system: Some(os_release("PRETTY_NAME").unwrap_or_else(|| "Linux".to_owned())),
        os_version: Some(os_release("VERSION_ID").unwrap_or_default()),
        os_type: Some("linux".to_owned()),
        architecture: Some(std::env::consts::ARCH.to_owned()),
        ncpu: Some(processors as i64),
        mem_total: Some(memory_bytes()),
        ipv4_forwarding: Some(line("/proc/sys/net/ipv4/ip_forward") == "1"),
        ..Default::default()
    }
}

fn line(path: &str) -> String {
    fs::read_to_string(path).map_or_default(|text| text.trim().to_owned())
}

fn os_release(key: &str) -> Option<String> {
    let text = fs::read_to_string("/etc/os-release")
        .or_else(|_| fs::read_to_string("/usr/lib/os-release"));
    parse_os_release(&text.ok()?, key)
}

fn parse_os_release(text: &str, key: &str) -> Option<String> {
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='))?;
    Some(value.trim_matches('"').to_owned())
}

fn memory_bytes() -> i64 {
    parse_memory(&fs::read_to_string("/proc/meminfo").unwrap_or_default())
}

fn parse_memory(meminfo: &str) -> i64 {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"));
    let kib: Option<i64> = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    kib.unwrap_or_default() * 1024
}

fn plugins() -> PluginsInfo {
    let names = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect());
    PluginsInfo {
        volume: names(&["local"]),
        network: names(&["bridge", "host", "ipvlan", "macvlan", "null", "overlay"]),
        authorization: None,
        log: names(&swarm_log_drivers::LOG_DRIVERS),
    }
}

fn registry_config(config: &RegistryConfig) -> RegistryServiceConfig {
    let hub = IndexInfo {
        name: Some("docker.io".to_owned()),
        mirrors: Some(config.mirrors.clone()),
        secure: Some(true),
        official: Some(true),
    };
    let mut cidrs: Vec<_> =
        config.insecure.iter().filter(|host| host.contains('/')).cloned().collect();
    for loopback in ["::1/128", "127.0.0.0/8"].map(str::to_owned) {
        if !cidrs.contains(&loopback) {
            cidrs.push(loopback);
        }
    }
    let hosts = config.insecure.iter().filter(|host| !host.contains('/')).map(|host| {
        let name = Some(host.clone());
        let mirrors = Some(Vec::new());
        (host.clone(), IndexInfo { name, mirrors, secure: Some(false), official: Some(false) })
    });
    RegistryServiceConfig {
        insecure_registry_cidrs: Some(cidrs),
        index_configs: Some(hosts.chain([("docker.io".to_owned(), hub)]).collect()),
        mirrors: Some(config.mirrors.clone()),
    }
}

fn runtimes(external: &HashMap<String, std::path::PathBuf>) -> HashMap<String, Runtime> {
    let runtime = |path: String| Runtime { path: Some(path), ..Default::default() };
    let mut runtimes: HashMap<_, _> = external
        .iter()
        .map(|(name, path)| (name.clone(), runtime(path.to_string_lossy().into_owned())))
        .collect();
    runtimes.insert(DEFAULT_RUNTIME.to_owned(), runtime("swarm".to_owned()));
    runtimes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_memory_and_os_release() {
        assert_eq!(parse_memory("MemTotal:   1024 kB\n"), 1 << 20);
        assert_eq!(parse_memory(""), 0);
        let text = "ID=x\nPRETTY_NAME=\"Some Linux 1\"\n";
        assert_eq!(parse_os_release(text, "PRETTY_NAME").as_deref(), Some("Some Linux 1"));
        assert_eq!(parse_os_release(text, "NAME"), None);
    }

    #[test]
    fn keeps_the_id() {
        let directory = tempfile::tempdir().expect("directory");
        let id = engine_id(directory.path());
        assert_eq!(engine_id(directory.path()), id);
    }
}
