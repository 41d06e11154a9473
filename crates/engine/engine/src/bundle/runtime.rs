//! The runtime that creates a container, and how the work is divided between the runtime and the shim.
//!
//! An external runtime gets the whole OCI specification. The built-in one is libcontainer within our shim. The shim
//! takes over the steps that the library leaves out or does unsafely, so those are taken out of the specification.

use std::path::{Path, PathBuf};

use bollard_stubs::models::HostConfig;
use oci_spec::runtime::{Hook, LinuxSeccomp, Mount, Spec};
use swarm_base::error::{Error, Result};
use swarm_files::root::Root;
use swarm_oci::cdi::Edits;
use swarm_oci::cgroup::{BlockIoLimits, CgroupLayout};
use swarm_oci::selinux::Labels;
use swarm_oci::spec::mounts::ResolvedMount;
use swarm_oci::spec::{self, NetworkNamespace, SpecInput};
use swarm_shim::home;

use super::root_devices;
use crate::config::EngineConfig;
use crate::namespaces::SharedNamespaces;

/// What creates a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Runtime {
    /// libcontainer, within the shim.
    BuiltIn,
    /// The executable of an OCI runtime, such as runc.
    External(PathBuf),
}

/// A container as any runtime is to create it.
pub(super) struct Blueprint<'a> {
    /// The input for a complete specification.
    pub(super) input: SpecInput<'a>,
    pub(super) namespaces: &'a SharedNamespaces,
    pub(super) edits: &'a Edits,
    pub(super) labels: Option<&'a Labels>,
    pub(super) working_dir: &'a Path,
}

/// The steps that the shim does in place of the runtime.
#[derive(Default)]
pub(super) struct ShimSteps {
    pub(super) late_mounts: Vec<Mount>,
    pub(super) start_hooks: Vec<Hook>,
    pub(super) block_io: Option<BlockIoLimits>,
    pub(super) seccomp: Option<LinuxSeccomp>,
    /// Whether to bring up the loopback interface.
    pub(super) loopback: bool,
}

impl Runtime {
    /// The runtime that a container asks for, or else the default one.
    pub(super) fn choose(config: &EngineConfig, host: &HostConfig) -> Result<Self> {
        let wanted = host.runtime.as_deref().filter(|name| !name.is_empty());
        let Some(name) = wanted.or(config.default_runtime.as_deref()) else {
            return Ok(Self::BuiltIn);
        };
        if config.is_built_in(name) {
            return Ok(Self::BuiltIn);
        }
        match config.runtimes.get(name) {
            Some(path) => Ok(Self::External(path.clone())),
            None if name.starts_with('/') => Ok(Self::External(PathBuf::from(name))),
            None => Err(Error::invalid(format!("unknown or invalid runtime name: {name}"))),
        }
    }

    /// The program that the shim runs, unless it is the runtime itself.
    pub(super) fn executable(&self) -> Option<PathBuf> {
        match self {
            Self::BuiltIn => None,
            Self::External(path) => Some(path.clone()),
        }
    }

    /// Divides a blueprint into the runtime's specification and the shim's steps.
    pub(super) fn specify(
        &self,
        blueprint: Blueprint<'_>,
        cgroups: &CgroupLayout,
        root: &Root,
    ) -> Result<(Spec, ShimSteps)> {
        match self {
            Self::BuiltIn => for_built_in(blueprint, cgroups, root),
            Self::External(_) => Ok((for_external(blueprint)?, ShimSteps::default())),
        }
    }
}

fn for_external(blueprint: Blueprint<'_>) -> Result<Spec> {
    let Blueprint { mut input, namespaces, edits, labels, working_dir } = blueprint;
    // Such a runtime can share a mount only if the root is shared too.
    input.shared_root = input.mounts.iter().any(ResolvedMount::is_shared);
    let mut specification = spec::build(&input)?;
    namespaces.apply(&mut specification);
    edits.apply(&mut specification);
    if let Some(labels) = labels {
        labels.label_process(&mut specification);
        labels.label_all_mounts(&mut specification);
    }
    set_working_dir(&mut specification, working_dir);
    Ok(specification)
}

fn for_built_in(
    blueprint: Blueprint<'_>,
    cgroups: &CgroupLayout,
    root: &Root,
) -> Result<(Spec, ShimSteps)> {
    let Blueprint { mut input, namespaces, edits, labels, .. } = blueprint;
    // The shim drops the capabilities and installs the seccomp filter right before the container's program runs.
    input.capabilities = None;
    let seccomp = input.seccomp.take();
    let (own_dev, mounts) = spec::mounts::split_own_dev(input.mounts.to_vec());
    let cgroup_views = cgroups.views(&input.cgroup);
    let input = SpecInput { mounts: &mounts, cgroup_views: &cgroup_views, ..input };

    let mut specification = spec::build(&input)?;
    namespaces.apply(&mut specification);
    edits.apply(&mut specification);

    let mut late_mounts = spec::mounts::user_mounts(&own_dev)?;
    let linux = specification.linux_mut().as_mut();
    let resources = linux.and_then(|linux| linux.resources_mut().as_mut());
    let block_io = resources.and_then(|resources| cgroups.take_block_io(&input.cgroup, resources));
    let hooks = specification.hooks_mut().as_mut();
    let start_hooks = hooks.and_then(|hooks| hooks.start_container_mut().take());
    home::add_stand_in(&mut specification);
    late_mounts.extend(spec::mounts::take_nested(&mut specification));
    root_devices::create(&mut specification, root)?;
    if let Some(labels) = labels {
        labels.label_process(&mut specification);
        labels.label_each_mount(&mut specification);
    }
    // The shim creates and enters the working directory once everything is mounted.
    set_working_dir(&mut specification, Path::new("/"));

    let steps = ShimSteps {
        late_mounts,
        start_hooks: start_hooks.unwrap_or_default(),
        block_io,
        seccomp,
        loopback: input.network == NetworkNamespace::Fresh,
    };
    Ok((specification, steps))
}

fn set_working_dir(specification: &mut Spec, directory: &Path) {
    if let Some(process) = specification.process_mut() {
        process.set_cwd(directory.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_containers_choice_comes_before_the_default() {
        let external = |path: &str| Some(Runtime::External(path.into()));
        for (default, wanted, expect) in [
            (None, None, Some(Runtime::BuiltIn)),
            (None, Some("runc"), Some(Runtime::BuiltIn)),
            (None, Some("crun"), external("/bin/crun")),
            (None, Some("/opt/runsc"), external("/opt/runsc")),
            (None, Some("runsc"), None),
            (Some("crun"), Some(""), external("/bin/crun")),
            (Some("crun"), Some("swarm"), Some(Runtime::BuiltIn)),
        ] {
            let mut config = EngineConfig::new(PathBuf::new(), PathBuf::new(), PathBuf::new());
            config.runtimes.insert("crun".to_owned(), "/bin/crun".into());
            config.default_runtime = default.map(str::to_owned);
            let host = HostConfig { runtime: wanted.map(str::to_owned), ..Default::default() };
            assert_eq!(Runtime::choose(&config, &host).ok(), expect, "{default:?} {wanted:?}");
        }
    }
}
