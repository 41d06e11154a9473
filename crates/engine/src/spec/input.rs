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
pub(crate) struct SpecInput<'a> {
    pub(crate) config: &'a ContainerConfig,
    pub(crate) host: &'a HostConfig,
    /// The program and its arguments.
    pub(crate) args: Vec<String>,
    /// The mounted root file system.
    pub(crate) rootfs: &'a Path,
    pub(crate) cgroup: PathBuf,
    /// The container's cgroup in each hierarchy of version 1, by the name that it gets in the container. Empty if the
    /// runtime mounts the cgroups itself.
    pub(crate) cgroup_views: &'a [(String, PathBuf)],
    /// What the kernel's cgroups can do.
    pub(crate) limit_support: LimitSupport,
    /// How the container gets its network namespace.
    pub(crate) network: NetworkNamespace,
    /// Whether all group IDs are mapped here.
    pub(crate) maps_all_groups: bool,
    pub(crate) mounts: &'a [ResolvedMount],
    /// For external runtimes, which can share a mount only if the root is shared. Our own shim does not need this.
    pub(crate) shared_root: bool,
    pub(crate) devices: &'a [ResolvedDevice],
    pub(crate) user: ProcessUser,
    /// `None` if our own executor drops them.
    pub(crate) capabilities: Option<CapabilitySet>,
    /// For external runtimes; our own executor installs a compiled program.
    pub(crate) seccomp: Option<LinuxSeccomp>,
    pub(crate) no_new_privileges: bool,
    /// Whether the container may change its cgroups without being privileged.
    pub(crate) writable_cgroups: bool,
    /// The name of the AppArmor profile, if the kernel has AppArmor.
    pub(crate) apparmor: Option<String>,
}

/// Where a container's network namespace comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NetworkNamespace {
    /// That of another container, mounted on this path.
    Shared(PathBuf),
    /// The host's.
    Host,
    /// A new one with only a loopback interface.
    Fresh,
    /// An existing one.
    Path(PathBuf),
}
