//! Validates a request for a container before anything is created.
//!
//! Mirrors moby's `verifyContainerSettings` and its messages. Options that the engine does not support are rejected by
//! name, never ignored.

use bollard_stubs::models::{
    ContainerConfig, HostConfig, HostConfigIsolationEnum, RestartPolicyNameEnum,
};
use swarm_base::error::{Error, Result};
use swarm_oci::cgroup::Realtime;
use swarm_oci::spec::{capabilities, devices, ulimits};

use super::security::Security;
use super::{cpuset, dns_settings};
use crate::config::EngineConfig;
use crate::container::logs::log_config;
use crate::container::{health, signal};

/// The lowest memory limit that a container can have.
const MEMORY_BYTES_MIN: i64 = 6 * 1024 * 1024;

/// Checks a request, and returns Docker's warnings.
pub fn check(
    config: &ContainerConfig,
    host: &HostConfig,
    engine: &EngineConfig,
) -> Result<Vec<String>> {
    let words = |list: &Option<Vec<String>>| list.as_deref().unwrap_or_default().len();
    if words(&config.cmd) + words(&config.entrypoint) == 0 {
        return Err(Error::invalid("no command specified"));
    }
    check_text(config)?;
    check_host_name(config, host)?;
    check_lines(config, host)?;
    dns_settings::check(host)?;
    health::check(config)?;
    check_limits(host)?;
    check_cgroup_parent(host)?;
    check_oom_score(host)?;
    check_isolation(host)?;
    check_modes(host)?;
    check_tmpfs(host)?;
    match (&host.log_config, crate::container::logs::log_config::log_plugin(host)) {
        (Some(log), None) => log_config::check(log)?,
        (Some(log), Some(_)) => log_config::check_common(log)?,
        (None, _) => {}
    }
    Security::of(host)?;
    check_unsupported(host)?;
    capabilities::effective(
        host.privileged.unwrap_or(false),
        host.cap_add.as_deref().unwrap_or_default(),
        host.cap_drop.as_deref().unwrap_or_default(),
    )?;
    ulimits::rlimits(host)?;
    devices::requested_rules(host)?;
    if let Some(runtime) = host.runtime.as_deref().filter(|name| !name.is_empty())
        && !engine.is_built_in(runtime)
        && !engine.runtimes.contains_key(runtime)
        && engine.default_runtime.as_deref() != Some(runtime)
    {
        return Err(Error::invalid(format!("unknown or invalid runtime name: {runtime}")));
    }
    Ok(Vec::new())
}

/// Checks the settings that `docker update` can change.
pub(crate) fn check_limits(host: &HostConfig) -> Result<()> {
    check_memory(host)?;
    check_cpu(host)?;
    cpuset::check(host)?;
    check_block_io(host)?;
    if let Some(realtime) = Realtime::of(host) {
        realtime.check(Realtime::is_supported())?;
    }
    check_restart(host)
}

pub(crate) fn check_memory_minimum(memory: i64) -> Result<()> {
    if (1..MEMORY_BYTES_MIN).contains(&memory) {
        Err(Error::invalid("Minimum memory limit allowed is 6MB"))
    } else {
        Ok(())
    }
}

fn check_cgroup_parent(host: &HostConfig) -> Result<()> {
    let parent = host.cgroup_parent.as_deref().unwrap_or_default();
    if parent.split('/').any(|part| part == "..") {
        Err(Error::invalid(format!("the cgroup parent {parent} must not contain '..'")))
    } else {
        Ok(())
    }
}

/// Rejects settings for a network namespace that the container does not own. `config` is without the image's defaults.
pub(crate) fn check_network_mode(config: &ContainerConfig, host: &HostConfig) -> Result<()> {
    let set = |list: &Option<Vec<String>>| list.as_deref().is_some_and(|list| !list.is_empty());
    let mode = host.network_mode.as_deref().unwrap_or_default();
    let publishes = host.publish_all_ports == Some(true)
        || host.port_bindings.as_ref().is_some_and(|all| !all.is_empty());
    let conflict = if mode == "host" && set(&host.links) {
        "host type networking can't be used with links. This would result in undefined behavior"
    } else if !mode.starts_with("container:") {
        return Ok(());
    } else if mode == "container:" {
        return Err(Error::invalid(
            "invalid network mode: invalid container format container:<name|id>",
        ));
    } else if config.hostname.as_deref().is_some_and(|name| !name.is_empty()) {
        "hostname and the network mode"
    } else if set(&host.links) {
        "container type network can't be used with links. This would result in undefined behavior"
    } else if set(&host.dns) {
        "dns and the network mode"
    } else if set(&host.extra_hosts) {
        "custom host-to-IP mapping and the network mode"
    } else if publishes {
        "port publishing and the container type network mode"
    } else if set(&config.exposed_ports) {
        "port exposing and the container type network mode"
    } else {
        return Ok(());
    };
    Err(Error::invalid(format!("conflicting options: {conflict}")))
}

fn check_host_name(config: &ContainerConfig, host: &HostConfig) -> Result<()> {
    let is_named = config.hostname.as_deref().is_some_and(|name| !name.is_empty());
    match host.uts_mode.as_deref() {
        Some("host") if is_named => {
            Err(Error::invalid("conflicting options: hostname and the UTS mode"))
        }
        _ => Ok(()),
    }
}

/// Checks the names that become parts of lines in `/etc/hosts` and `/etc/hostname`.
fn check_lines(config: &ContainerConfig, host: &HostConfig) -> Result<()> {
    let names = [
        ("hostname", config.hostname.as_slice()),
        ("domain name", config.domainname.as_slice()),
        ("add-host", host.extra_hosts.as_deref().unwrap_or_default()),
        ("link", host.links.as_deref().unwrap_or_default()),
    ];
    for (what, texts) in names {
        // A tab separates names, as a space does.
        if let Some(text) =
            texts.iter().find(|it| it.contains(|c: char| c.is_control() && c != '\t'))
        {
            let why = "it contains a line end or another control character";
            return Err(Error::invalid(format!("invalid {what} {text:?}: {why}")));
        }
    }
    Ok(())
}

fn check_text(config: &ContainerConfig) -> Result<()> {
    for variable in config.env.iter().flatten() {
        if variable.is_empty() || variable.starts_with('=') {
            return Err(Error::invalid(format!("invalid environment variable: {variable}")));
        }
        // The runtime's own error would show the value, which may be a password.
        if variable.contains('\0') {
            let name = variable.split_once('=').map_or(&**variable, |(name, _)| name);
            return Err(Error::invalid(format!(
                "invalid environment variable {name:?}: contains nul byte"
            )));
        }
    }
    if let Some(signal) = config.stop_signal.as_deref().filter(|s| !s.is_empty()) {
        signal::parse(signal)?;
    }
    if let Some(dir) = config.working_dir.as_deref().filter(|d| !d.is_empty())
        && !dir.starts_with('/')
    {
        let message =
            format!("the working directory '{dir}' is invalid, it needs to be an absolute path");
        return Err(Error::invalid(message));
    }
    Ok(())
}

fn check_memory(host: &HostConfig) -> Result<()> {
    let memory = host.memory.unwrap_or(0);
    let reservation = host.memory_reservation.unwrap_or(0);
    let swap = host.memory_swap.unwrap_or(0);
    check_memory_minimum(memory)?;
    let message = if host.shm_size.is_some_and(|size| size < 0) {
        "SHM size can not be less than 0"
    } else if memory < 0 || reservation < 0 {
        "Memory limits can't be negative"
    } else if swap > 0 && memory == 0 {
        "You should always set the Memory limit when using Memoryswap limit, see usage"
    } else if swap > 0 && swap < memory {
        "Minimum memoryswap limit should be larger than memory limit, see usage"
    } else if reservation > 0 && reservation < MEMORY_BYTES_MIN {
        "Minimum memory reservation allowed is 6MB"
    } else if memory > 0 && memory < reservation {
        "Minimum memory limit can not be less than memory reservation limit, see usage"
    } else if host.memory_swappiness.is_some_and(|s| !(-1..=100).contains(&s)) {
        "invalid value: memory swappiness, valid memory swappiness range is 0-100"
    } else {
        return Ok(());
    };
    Err(Error::invalid(message))
}

fn check_cpu(host: &HostConfig) -> Result<()> {
    let nano = host.nano_cpus.unwrap_or(0);
    if nano != 0 {
        if host.cpu_period.unwrap_or(0) > 0 {
            let message = "Conflicting options: Nano CPUs and CPU Period cannot both be set";
            return Err(Error::invalid(message));
        }
        if host.cpu_quota.unwrap_or(0) > 0 {
            let message = "Conflicting options: Nano CPUs and CPU Quota cannot both be set";
            return Err(Error::invalid(message));
        }
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let maximum = i64::try_from(cpus).unwrap_or(1) * 1_000_000_000;
        if nano < 0 || nano > maximum {
            return Err(Error::invalid(format!(
                "range of CPUs is from 0.01 to {cpus}.00, as there are only {cpus} CPUs available"
            )));
        }
    }
    if let Some(shares) = host.cpu_shares.filter(|shares| *shares < 0) {
        let message = format!("invalid CPU shares ({shares}): value must be a positive integer");
        return Err(Error::invalid(message));
    }
    let period = host.cpu_period.unwrap_or(0);
    if period != 0 && !(1000..=1_000_000).contains(&period) {
        let message =
            "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)";
        return Err(Error::invalid(message));
    }
    let quota = host.cpu_quota.unwrap_or(0);
    if quota > 0 && quota < 1000 {
        return Err(Error::invalid("CPU cfs quota can not be less than 1ms (i.e. 1000)"));
    }
    Ok(())
}

fn check_block_io(host: &HostConfig) -> Result<()> {
    let of_devices = host.blkio_weight_device.iter().flatten().filter_map(|device| device.weight);
    let mut weights = of_devices.chain(host.blkio_weight.map(usize::from));
    if weights.any(|weight| weight != 0 && !(10..=1000).contains(&weight)) {
        return Err(Error::invalid("Range of blkio weight is from 10 to 1000"));
    }
    Ok(())
}

fn check_oom_score(host: &HostConfig) -> Result<()> {
    match host.oom_score_adj {
        Some(score) if !(-1000..=1000).contains(&score) => Err(Error::invalid(format!(
            "Invalid value {score}, range for oom score adj is [-1000, 1000]"
        ))),
        _ => Ok(()),
    }
}

fn check_isolation(host: &HostConfig) -> Result<()> {
    use HostConfigIsolationEnum::{DEFAULT, EMPTY};
    match host.isolation {
        None | Some(DEFAULT | EMPTY) => Ok(()),
        Some(other) => Err(Error::invalid(format!("invalid isolation '{other}' on linux"))),
    }
}

/// Checks the modes of the namespaces.
fn check_modes(host: &HostConfig) -> Result<()> {
    let own_ipc = ["", "none", "private", "shareable", "host"];
    for (kind, mode, known) in [
        ("IPC", &host.ipc_mode, &own_ipc[..]),
        ("PID", &host.pid_mode, &["", "host"]),
        ("UTS", &host.uts_mode, &["", "host"]),
        // The daemon remaps no users, so every container is in the host's user namespace.
        ("USER", &host.userns_mode, &["", "host"]),
    ] {
        let mode = mode.as_deref().unwrap_or_default();
        let of_container = ["IPC", "PID"].contains(&kind)
            && mode.strip_prefix("container:").is_some_and(|name| !name.is_empty());
        if !known.contains(&mode) && !of_container {
            return Err(Error::invalid(format!("invalid {kind} mode: {mode}")));
        }
    }
    Ok(())
}

/// Checks the options of `--tmpfs`: the flags of every mount, and the settings of a tmpfs.
fn check_tmpfs(host: &HostConfig) -> Result<()> {
    const FLAGS: &str = "defaults ro rw suid nosuid dev nodev exec noexec sync async dirsync remount mand nomand \
                         atime noatime diratime nodiratime bind rbind unbindable runbindable private rprivate shared \
                         rshared slave rslave relatime norelatime strictatime nostrictatime";
    const SETTINGS: &str = "mode uid gid size nr_inodes nr_blocks mpol";
    let known = |list: &str, wanted: &str| list.split(' ').any(|name| name == wanted);
    for option in host.tmpfs.iter().flatten().flat_map(|(_, options)| options.split(',')) {
        let (name, value) = option.split_once('=').map_or((option, None), |(n, v)| (n, Some(v)));
        let fits = match value {
            None => name.is_empty() || known(FLAGS, name),
            Some(_) => known(SETTINGS, name),
        };
        if !fits {
            let words: Vec<_> = [Some(name), value].into_iter().flatten().collect();
            let words = words.iter().map(|word| format!("{word:?}")).collect::<Vec<_>>().join(" ");
            return Err(Error::invalid(format!("invalid tmpfs option [{words}]")));
        }
    }
    Ok(())
}

fn check_restart(host: &HostConfig) -> Result<()> {
    let Some(policy) = &host.restart_policy else { return Ok(()) };
    let retries = policy.maximum_retry_count.unwrap_or(0);
    let restarts = !matches!(
        policy.name,
        None | Some(RestartPolicyNameEnum::EMPTY | RestartPolicyNameEnum::NO)
    );
    if retries < 0 {
        let message = "invalid restart policy: maximum retry count cannot be negative";
        return Err(Error::invalid(message));
    }
    if retries > 0 && policy.name != Some(RestartPolicyNameEnum::ON_FAILURE) {
        let message =
            "invalid restart policy: maximum retry count can only be used with 'on-failure'";
        return Err(Error::invalid(message));
    }
    if restarts && host.auto_remove == Some(true) {
        return Err(Error::invalid("can't create 'AutoRemove' container with restart policy"));
    }
    Ok(())
}

/// Rejects what the engine does not support, by the name of the field.
fn check_unsupported(host: &HostConfig) -> Result<()> {
    if host.storage_opt.as_ref().is_some_and(|options| !options.is_empty()) {
        Err(Error::unsupported("StorageOpt"))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use serde_json::{Value, json};

    use super::*;

    fn refusal(config: Value, host: Value) -> Option<String> {
        let mut config: ContainerConfig = serde_json::from_value(config).expect("a configuration");
        config.cmd.get_or_insert_with(|| vec!["true".into()]);
        let host: HostConfig = serde_json::from_value(host).expect("a host configuration");
        let directory = PathBuf::from("/nowhere");
        let engine = EngineConfig::new(directory.clone(), directory.clone(), directory);
        check(&config, &host, &engine).err().map(|error| error.to_string())
    }

    #[test]
    fn rejects_invalid_and_unsupported_options() {
        let unsupported = |name: &str| format!("{name} is not supported by this engine");
        let device = json!([{ "Path": "/dev/sda", "Rate": 1 }]);
        for (host, expect) in [
            (json!({}), None),
            (json!({ "Memory": 6291456, "NanoCpus": 500_000_000 }), None),
            (
                json!({ "CgroupParent": "/../../x" }),
                Some("the cgroup parent /../../x must not contain '..'".into()),
            ),
            (json!({ "DeviceCgroupRules": ["c 1:3 mr", "b *:* r"] }), None),
            (
                json!({ "DeviceCgroupRules": ["c 1 r"] }),
                Some("invalid device cgroup rule format: 'c 1 r'".into()),
            ),
            (json!({ "PidMode": "container:" }), Some("invalid PID mode: container:".into())),
            (json!({ "UsernsMode": "private" }), Some("invalid USER mode: private".into())),
            (json!({ "BlkioWeight": 3 }), Some("Range of blkio weight is from 10 to 1000".into())),
            (json!({ "BlkioDeviceReadBps": device }), None),
            (json!({ "StorageOpt": { "size": "1g" } }), Some(unsupported("StorageOpt"))),
            (
                json!({ "OomScoreAdj": 5000 }),
                Some("Invalid value 5000, range for oom score adj is [-1000, 1000]".into()),
            ),
            (json!({ "Isolation": "hyperv" }), Some("invalid isolation 'hyperv' on linux".into())),
            (json!({ "IpcMode": "hots" }), Some("invalid IPC mode: hots".into())),
            (json!({ "PidMode": "hots" }), Some("invalid PID mode: hots".into())),
            (json!({ "UTSMode": "private" }), Some("invalid UTS mode: private".into())),
            (json!({ "IpcMode": "none", "PidMode": "host", "UTSMode": "host" }), None),
            (json!({ "ShmSize": -5 }), Some("SHM size can not be less than 0".into())),
            (
                json!({ "LogConfig": { "Type": "json-file", "Config": { "mode": "x" } } }),
                Some("logger: logging mode not supported: x".into()),
            ),
            (
                json!({ "LogConfig": { "Type": "json-file", "Config": { "max-buffer-size": "1m" } } }),
                Some(
                    "logger: max-buffer-size option is only supported with 'mode=non-blocking'"
                        .into(),
                ),
            ),
            (
                json!({ "LogConfig": { "Type": "json-file", "Config": {
                    "mode": "non-blocking", "max-buffer-size": "1m"
                } } }),
                None,
            ),
            (
                json!({ "CpuShares": -5 }),
                Some("invalid CPU shares (-5): value must be a positive integer".into()),
            ),
            (json!({ "Tmpfs": { "/x": "", "/y": "rw,size=1m,mode=1777,exec" } }), None),
            (json!({ "Tmpfs": { "/x": "fooo" } }), Some(r#"invalid tmpfs option ["fooo"]"#.into())),
            (
                json!({ "Tmpfs": { "/x": "exec=1" } }),
                Some(r#"invalid tmpfs option ["exec" "1"]"#.into()),
            ),
            (json!({ "SecurityOpt": ["no-new-privileges=0"] }), None),
            (
                json!({ "SecurityOpt": ["no-new-privileges=treu"] }),
                Some(r#"invalid --security-opt 2: "no-new-privileges=treu""#.into()),
            ),
            (
                json!({ "SecurityOpt": ["secomp"] }),
                Some(r#"invalid --security-opt 1: "secomp""#.into()),
            ),
            (json!({ "Memory": 1 }), Some("Minimum memory limit allowed is 6MB".into())),
            (
                json!({ "AutoRemove": true, "RestartPolicy": { "Name": "always" } }),
                Some("can't create 'AutoRemove' container with restart policy".into()),
            ),
            (json!({ "Runtime": "other" }), Some("unknown or invalid runtime name: other".into())),
            (json!({ "LogConfig": { "Type": "a-plugin" } }), None),
        ] {
            assert_eq!(refusal(json!({}), host.clone()), expect, "{host}");
        }
        assert_eq!(
            refusal(json!({ "Hostname": "x" }), json!({ "UTSMode": "host" })).as_deref(),
            Some("conflicting options: hostname and the UTS mode")
        );
        for (config, expect) in [
            (json!({ "Env": ["=x"] }), "invalid environment variable: =x"),
            (
                json!({ "Env": ["PW=a\0b"] }),
                "invalid environment variable \"PW\": contains nul byte",
            ),
            (
                json!({ "WorkingDir": "tmp" }),
                "the working directory 'tmp' is invalid, it needs to be an absolute path",
            ),
        ] {
            assert_eq!(refusal(config.clone(), json!({})).as_deref(), Some(expect), "{config}");
        }
    }
}
