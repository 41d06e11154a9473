//! Mounts of a container: the kernel file systems that Docker always mounts, and the user's mounts.
//!
//! The engine decides where a volume is and whether a bind's source exists. This module only builds the OCI entries,
//! sorted so that a parent is mounted before its children.

use std::path::{Path, PathBuf};

use oci_spec::runtime::{Mount, MountBuilder, Spec};
use swarm_base::error::Result;

use super::built::built;
use crate::cgroup::CGROUP_DIRECTORY;

/// A user's mount with its source resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvedMount {
    /// The mount point in the container.
    pub destination: PathBuf,
    /// What is mounted.
    pub source: MountSource,
    /// Whether the container may only read it.
    pub read_only: bool,
    /// Whether a read-only mount makes those below it read-only too.
    pub read_only_below: bool,
    /// The mount propagation, such as `rshared`.
    pub propagation: String,
    /// Whether a bind includes the mounts below its source.
    pub recursive: bool,
}

impl ResolvedMount {
    /// Whether the container's mounts in there appear on the host.
    pub fn is_shared(&self) -> bool {
        ["shared", "rshared"].contains(&self.propagation.as_str())
    }
}

/// The source of a user's mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MountSource {
    /// A file or directory of the host.
    Path(PathBuf),
    /// A fresh tmpfs with these options.
    Tmpfs(Vec<String>),
}

/// The settings that determine the default mounts.
pub(super) struct DefaultMounts<'a> {
    pub(super) shm_size_bytes: i64,
    pub(super) privileged: bool,
    pub(super) writable_cgroups: bool,
    /// The container's cgroup in each hierarchy of version 1, by name. If this is empty, the runtime mounts the
    /// cgroups.
    pub(super) cgroup_views: &'a [(String, PathBuf)],
    /// The value of `--ipc`: `private`, `host` or `none`.
    pub(super) ipc_mode: &'a str,
    /// The user's mounts, and the files that every container gets.
    pub(super) user: &'a [ResolvedMount],
}

/// All mounts, in mount order.
pub(super) fn mounts(defaults: &DefaultMounts<'_>) -> Result<Vec<Mount>> {
    let mut all = kernel_mounts(defaults)?;
    all.retain(|m| !is_replaced(m.destination(), defaults.user));
    all.extend(user_mounts(defaults.user)?);
    Ok(all)
}

/// The user's mounts, parents before children.
fn user_mounts(mounts: &[ResolvedMount]) -> Result<Vec<Mount>> {
    let mut sorted: Vec<&ResolvedMount> = mounts.iter().collect();
    sorted.sort_by_key(|m| m.destination.components().count());
    sorted.into_iter().map(user_mount).collect()
}

/// Whether the container's `/dev` is a directory of the host.
pub fn has_bound_dev(specification: &Spec) -> bool {
    specification.mounts().iter().flatten().any(|mount| {
        mount.destination() == Path::new("/dev") && mount.typ().as_deref() == Some("bind")
    })
}

/// Whether the user has mounted something there or above it.
fn is_replaced(destination: &Path, user: &[ResolvedMount]) -> bool {
    user.iter().any(|mount| destination.starts_with(&mount.destination))
}

fn kernel_mounts(defaults: &DefaultMounts<'_>) -> Result<Vec<Mount>> {
    let shm_size = format!("size={}", defaults.shm_size_bytes);
    let sys_mode = if defaults.privileged { "rw" } else { "ro" };
    let table: [(&str, &str, &str, Vec<&str>); 5] = [
        ("/proc", "proc", "proc", vec!["nosuid", "noexec", "nodev"]),
        ("/dev", "tmpfs", "tmpfs", vec!["nosuid", "strictatime", "mode=755", "size=65536k"]),
        (
            "/dev/pts",
            "devpts",
            "devpts",
            vec!["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
        ),
        ("/sys", "sysfs", "sysfs", vec!["nosuid", "noexec", "nodev", sys_mode]),
        ("/dev/mqueue", "mqueue", "mqueue", vec!["nosuid", "noexec", "nodev"]),
    ];
    let mut all = Vec::new();
    for (destination, kind, source, options) in table {
        all.push(entry(Path::new(destination), kind, Path::new(source), &options)?);
    }

    let cgroup_mode = if defaults.writable_cgroups { "rw" } else { sys_mode };
    all.extend(cgroup_mounts(defaults.cgroup_views, cgroup_mode)?);

    let shm = Path::new("/dev/shm");
    match defaults.ipc_mode {
        "none" => {}
        "host" => all.push(bind(shm, shm, &["rbind", "rprivate"])?),
        _ => {
            let options = ["nosuid", "noexec", "nodev", "mode=1777", &shm_size];
            all.push(entry(shm, "tmpfs", Path::new("shm"), &options)?);
        }
    }
    Ok(all)
}

/// A single mount that the runtime fills, or binds of the container's cgroup in each hierarchy of version 1.
fn cgroup_mounts(views: &[(String, PathBuf)], mode: &str) -> Result<Vec<Mount>> {
    let directory = Path::new(CGROUP_DIRECTORY);
    let safe = ["nosuid", "noexec", "nodev"];
    if views.is_empty() {
        let options = [&[mode], &safe[..]].concat();
        return Ok(vec![entry(directory, "cgroup", Path::new("cgroup"), &options)?]);
    }
    let options = [&safe[..], &[mode, "mode=755"]].concat();
    let mut all = vec![entry(directory, "tmpfs", Path::new("tmpfs"), &options)?];
    for (name, source) in views {
        let options = [&["bind", mode], &safe[..]].concat();
        all.push(bind(&directory.join(name), source, &options)?);
    }
    Ok(all)
}

fn user_mount(mount: &ResolvedMount) -> Result<Mount> {
    match &mount.source {
        MountSource::Path(source) => {
            let bind_kind = if mount.recursive { "rbind" } else { "bind" };
            let mode = if mount.read_only { "ro" } else { "rw" };
            let mut options = vec![bind_kind, mode, mount.propagation.as_str()];
            if mount.read_only && mount.read_only_below && mount.recursive {
                options.push("rro");
            }
            bind(&mount.destination, source, &options)
        }
        MountSource::Tmpfs(options) => {
            let mut all = vec!["noexec", "nosuid", "nodev", "rprivate"];
            if mount.destination == Path::new("/dev") {
                all.retain(|option| *option != "nodev");
            }
            // An option of the user removes the default that it contradicts.
            for option in options {
                let positive = match option.as_str() {
                    "exec" => Some("noexec"),
                    "suid" => Some("nosuid"),
                    "dev" => Some("nodev"),
                    _ => None,
                };
                all.retain(|kept| Some(*kept) != positive);
                all.push(option);
            }
            if mount.read_only {
                all.push("ro");
            }
            entry(&mount.destination, "tmpfs", Path::new("tmpfs"), &all)
        }
    }
}

fn bind(destination: &Path, source: &Path, options: &[&str]) -> Result<Mount> {
    entry(destination, "bind", source, options)
}

fn entry(destination: &Path, kind: &str, source: &Path, options: &[&str]) -> Result<Mount> {
    let options: Vec<String> = options.iter().map(|o| (*o).to_owned()).collect();
    let builder = MountBuilder::default().destination(destination).typ(kind).source(source);
    built(builder.options(options).build())
}
