//! The settings of a container that give it no more than it has by default. Pure.

use super::denial::{Denial, among};
use crate::wire;

/// The other drivers connect from the node's own network, read its files, or write to its journal.
const LOG_DRIVERS: [&str; 3] = ["json-file", "local", "none"];
const ROTATION_OPTIONS: [&str; 3] = ["max-size", "max-file", "compress"];
/// Docker's default capabilities.
#[rustfmt::skip]
const CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW",
    "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
];
/// These apply to the container's own namespaces alone. Kubernetes counts all but `somaxconn` as safe.
const SYSCTLS: [&str; 13] = [
    "kernel.shm_rmid_forced",
    "net.core.somaxconn",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];
/// A container can run programs from its root, and give files to any user, anyway.
const TMPFS_OPTIONS: [&str; 7] = ["exec", "noexec", "nodev", "nosuid", "noatime", "uid", "gid"];

pub(super) fn check_container(container: &wire::ContainerSpec) -> Result<(), Denial> {
    for name in &container.capability_add {
        let name = name.to_ascii_uppercase();
        among("the CapabilityAdd entry", name.trim_prefix("CAP_"), &CAPABILITIES)?;
    }
    container.sysctls.keys().try_for_each(|name| among("the Sysctls entry", name, &SYSCTLS))?;
    container.ulimits.iter().try_for_each(check_ulimit)?;
    let tmpfs = container.mounts.iter().filter_map(|mount| mount.tmpfs_options.as_ref());
    tmpfs.flat_map(|it| &it.options).try_for_each(|option| {
        // Anything but a number could begin another option.
        let is_number = |text: &String| text.parse::<u32>().is_ok();
        let name = match &option[..] {
            [name, value] if is_number(value) => name.clone(),
            _ => option.join("="),
        };
        among("the TmpfsOptions entry", &name, &TMPFS_OPTIONS)
    })?;
    // The kernel would kill the tasks of other stacks first.
    if container.oom_score_adj < 0 {
        return Err(Denial::Field("OomScoreAdj below 0".to_owned()));
    }
    if let Some(privileges) = &container.privileges {
        let seccomp = privileges.seccomp.as_ref().map_or("", |it| &it.mode);
        among("the seccomp mode", seccomp, &["", "default"])?;
        let app_armor = privileges.app_armor.as_ref().map_or("", |it| &it.mode);
        among("the AppArmor mode", app_armor, &["", "default"])?;
    }
    Ok(())
}

fn check_ulimit(limit: &wire::Ulimit) -> Result<(), Denial> {
    // More than these defaults of Linux would give priority over other stacks, or memory that can't be reclaimed.
    let most = match limit.name.as_str() {
        "nice" | "rtprio" => 0,
        "memlock" => 8 << 20,
        "msgqueue" => 819_200,
        "as" | "core" | "cpu" | "data" | "fsize" | "locks" | "nofile" | "nproc" | "rss"
        | "rttime" | "sigpending" | "stack" => return Ok(()),
        other => return Err(Denial::Value("the ulimit", other.to_owned())),
    };
    let is_within = [limit.soft, limit.hard].iter().all(|value| (0..=most).contains(value));
    is_within
        .then_some(())
        .ok_or_else(|| Denial::Field(format!("the ulimit {} above {most}", limit.name)))
}

pub(super) fn check_log_driver(driver: &wire::Driver) -> Result<(), Denial> {
    if !driver.name.is_empty() {
        return among("the log driver", &driver.name, &LOG_DRIVERS);
    }
    // These options go to the node's default driver, which may be any.
    driver
        .options
        .keys()
        .try_for_each(|key| among("without a log driver the option", key, &ROTATION_OPTIONS))
}
