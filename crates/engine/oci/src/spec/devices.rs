//! Devices given to a container (`--device`, or all of the host's for a privileged one).

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use bollard_stubs::models::HostConfig;
use oci_spec::runtime::{LinuxDevice, LinuxDeviceBuilder, LinuxDeviceCgroup, LinuxDeviceType};
use swarm_base::error::{Error, Result};

use super::built::built;
use super::capabilities::is_privileged;
use super::resources;

/// Entries of /dev that are mounts or private to the host (moby skips the same).
const SKIPPED: [&str; 7] = ["pts", "shm", "fd", "mqueue", "console", ".lxc", "lxd"];

/// The character devices that every runtime creates by itself, with their major and minor numbers.
pub const STANDARD_NODES: [(&str, i64, i64); 6] = [
    ("null", 1, 3),
    ("zero", 1, 5),
    ("full", 1, 7),
    ("random", 1, 8),
    ("urandom", 1, 9),
    ("tty", 5, 0),
];

/// A device node of the host, with its path in the container.
#[derive(Debug, Clone)]
pub struct ResolvedDevice {
    /// Its path in the container.
    pub destination: PathBuf,
    pub(crate) kind: LinuxDeviceType,
    pub(crate) major: i64,
    pub(crate) minor: i64,
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) access: String,
}

/// Looks up the requested devices on the host.
pub fn resolve(host: &HostConfig) -> Result<Vec<ResolvedDevice>> {
    let mut all = Vec::new();
    if is_privileged(host) {
        let dev = Path::new("/dev");
        collect(dev, dev, "rwm", &SKIPPED, &mut all);
    }

    for device in host.devices.iter().flatten() {
        let source = device.path_on_host.as_deref().unwrap_or_default();
        let destination = device.path_in_container.as_deref().unwrap_or(source);
        let access = device.cgroup_permissions.as_deref().filter(|p| !p.is_empty());
        let source = Path::new(source);
        let destination = Path::new(destination);

        let before = all.len();
        if source.is_dir() {
            collect(source, destination, access.unwrap_or("rwm"), &[], &mut all);
        } else {
            all.extend(node(source, destination, access.unwrap_or("rwm")));
        }
        if all.len() == before {
            let why =
                if source.exists() { "not a device node" } else { "no such file or directory" };
            let shown = "error gathering device information while adding custom device";
            return Err(Error::invalid(format!("{shown} \"{}\": {why}", source.display())));
        }
    }
    Ok(all)
}

/// Collects all devices in a directory and below it, except the entries named in `skipped`.
fn collect(
    source: &Path,
    destination: &Path,
    access: &str,
    skipped: &[&str],
    all: &mut Vec<ResolvedDevice>,
) {
    let Ok(entries) = std::fs::read_dir(source) else { return };
    for entry in entries.flatten() {
        if skipped.iter().any(|skipped| entry.file_name() == *skipped) {
            continue;
        }
        let source = entry.path();
        let destination = destination.join(entry.file_name());
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => collect(&source, &destination, access, skipped, all),
            // The container gets its own links, such as /dev/stdin.
            Ok(kind) if kind.is_symlink() => {}
            _ => all.extend(node(&source, &destination, access)),
        }
    }
}

/// Describes the node at `source`; `None` if that is no device.
pub(crate) fn node(source: &Path, destination: &Path, access: &str) -> Option<ResolvedDevice> {
    let metadata = std::fs::metadata(source).ok()?;
    let kind = match metadata.file_type() {
        kind if kind.is_char_device() => LinuxDeviceType::C,
        kind if kind.is_block_device() => LinuxDeviceType::B,
        _ => return None,
    };
    Some(ResolvedDevice {
        destination: destination.to_owned(),
        kind,
        major: i64::try_from(nix::sys::stat::major(metadata.rdev())).ok()?,
        minor: i64::try_from(nix::sys::stat::minor(metadata.rdev())).ok()?,
        mode: metadata.mode() & 0o777,
        uid: metadata.uid(),
        gid: metadata.gid(),
        access: access.to_owned(),
    })
}

/// The nodes to create in the container.
pub(super) fn nodes(devices: &[ResolvedDevice]) -> Result<Vec<LinuxDevice>> {
    devices
        .iter()
        .filter(|device| !is_made_by_runtime(device))
        .map(|device| {
            built(
                LinuxDeviceBuilder::default()
                    .path(device.destination.clone())
                    .typ(device.kind)
                    .major(device.major)
                    .minor(device.minor)
                    .file_mode(device.mode)
                    .uid(device.uid)
                    .gid(device.gid)
                    .build(),
            )
        })
        .collect()
}

/// Whether the container has this node anyway. Another device may take a standard name, as `/dev/urandom` often takes
/// that of `/dev/random`. `/dev/null` hides paths and `/dev/ptmx` is a link, so those two stay as they are.
fn is_made_by_runtime(device: &ResolvedDevice) -> bool {
    let is_named = |name: &str| Path::new("/dev").join(name) == device.destination;
    let is_same =
        |(name, major, minor)| is_named(name) && (major, minor) == (device.major, device.minor);
    is_named("null") || is_named("ptmx") || STANDARD_NODES.into_iter().any(is_same)
}

/// The rules of the device cgroup.
pub(super) fn rules(
    host: &HostConfig,
    devices: &[ResolvedDevice],
) -> Result<Vec<LinuxDeviceCgroup>> {
    if is_privileged(host) {
        return Ok(vec![resources::rule(true, None, None, None, "rwm")?]);
    }
    let mut rules = resources::default_device_rules()?;
    for device in devices {
        let numbers = (Some(device.major), Some(device.minor));
        rules.push(resources::rule(true, Some(device.kind), numbers.0, numbers.1, &device.access)?);
    }
    rules.extend(requested_rules(host)?);
    Ok(rules)
}

/// The rules of `--device-cgroup-rule`, such as `c 189:* rmw`.
pub fn requested_rules(host: &HostConfig) -> Result<Vec<LinuxDeviceCgroup>> {
    let invalid = |text| Error::invalid(format!("invalid device cgroup rule format: '{text}'"));
    host.device_cgroup_rules
        .iter()
        .flatten()
        .map(|text| parse_rule(text).ok_or_else(|| invalid(text)))
        .collect()
}

/// Parses `TYPE MAJOR:MINOR ACCESS`. The type `a` and the number `*` match all devices.
fn parse_rule(text: &str) -> Option<LinuxDeviceCgroup> {
    let [kind, numbers, access] = text.split(' ').collect::<Vec<_>>()[..] else { return None };
    let kind = match kind {
        "a" => None,
        "b" => Some(LinuxDeviceType::B),
        "c" => Some(LinuxDeviceType::C),
        _ => return None,
    };

    let number = |text: &str| match text {
        "*" => Some(None),
        text => text.parse::<u32>().ok().map(|number| Some(i64::from(number))),
    };
    let (major, minor) = numbers.split_once(':').filter(|_| is_access(access))?;
    resources::rule(true, kind, number(major)?, number(minor)?, access).ok()
}

/// Whether a text names permissions of a device, such as `rw`.
pub(crate) fn is_access(text: &str) -> bool {
    (1..=3).contains(&text.len()) && text.chars().all(|c| "rwm".contains(c))
}
