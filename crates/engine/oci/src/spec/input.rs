//! The input for a specification.

use std::path::{Path, PathBuf};

use bollard_stubs::models::{ContainerConfig, HostConfig};
use oci_spec::runtime::LinuxSeccomp;

use super::capabilities::CapabilitySet;
use super::devices::ResolvedDevice;
use super::mounts::ResolvedMount;
use super::user::ProcessUser;
use crate::cgroup::LimitSupport;

/// What a specification is built from.
pub struct SpecInput<'a> {
    /// The container's configuration, with its image's defaults.
    pub config: &'a ContainerConfig,
    /// Its settings that concern the host.
    pub host: &'a HostConfig,
    /// The program and its arguments.
    pub args: Vec<String>,
    /// The mounted root file system.
    pub rootfs: &'a Path,
    /// Its cgroup, as a path within each hierarchy.
    pub cgroup: PathBuf,
    /// The container's cgroup in each hierarchy of version 1, by the name that it gets in the container. Empty if the
    /// runtime mounts the cgroups itself.
    pub cgroup_views: &'a [(String, PathBuf)],
    /// What the kernel's cgroups can do.
    pub limit_support: LimitSupport,
    /// How the container gets its network namespace.
    pub network: NetworkNamespace,
    /// Whether all group IDs are mapped here.
    pub maps_all_groups: bool,
    /// What it mounts besides the file systems of the kernel.
    pub mounts: &'a [ResolvedMount],
    /// For external runtimes, which can share a mount only if the root is shared. Our own shim does not need this.
    pub shared_root: bool,
    /// The devices that it gets besides the default ones.
    pub devices: &'a [ResolvedDevice],
    /// The user and the groups of its process.
    pub user: ProcessUser,
    /// `None` if our own executor drops them.
    pub capabilities: Option<CapabilitySet>,
    /// For external runtimes; our own executor installs a compiled program.
    pub seccomp: Option<LinuxSeccomp>,
    /// Whether set-user-ID programs and file capabilities have no effect.
    pub no_new_privileges: bool,
    /// Whether the container may change its cgroups without being privileged.
    pub writable_cgroups: bool,
    /// The name of the AppArmor profile, if the kernel has AppArmor.
    pub apparmor: Option<String>,
}

/// Where a container's network namespace comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetworkNamespace {
    /// That of another container, mounted on this path.
    Shared(PathBuf),
    /// The host's.
    Host,
    /// A new one with only a loopback interface.
    Fresh,
    /// An existing one.
    Path(PathBuf),
}
