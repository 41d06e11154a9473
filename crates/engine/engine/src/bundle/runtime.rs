//! The runtime that creates a container, and the specification that it gets.
//!
//! An external runtime gets a complete OCI specification. The built-in one is a part of the shim, which takes the
//! capabilities and the compiled seccomp filter from files of its own.

use std::path::{Path, PathBuf};

use bollard_stubs::models::HostConfig;
use oci_spec::runtime::{LinuxSeccomp, Spec};
use swarm_base::error::{Error, Result};
use swarm_files::root::Root;
use swarm_oci::cdi::Edits;
use swarm_oci::cgroup::CgroupLayout;
use swarm_oci::selinux::Labels;
use swarm_oci::spec::mounts::ResolvedMount;
use swarm_oci::spec::{self, NetworkNamespace, SpecInput};

use super::root_devices;
use crate::config::EngineConfig;
use crate::namespaces::SharedNamespaces;

/// What creates a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Runtime {
    /// The shim itself.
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

/// The steps of the built-in runtime that its specification lacks.
#[derive(Default)]
pub(super) struct ShimSteps {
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

fn for_external(mut blueprint: Blueprint<'_>) -> Result<Spec> {
    // Such a runtime can share a mount only if the root is shared too.
    blueprint.input.shared_root = blueprint.input.mounts.iter().any(ResolvedMount::is_shared);
    build(&blueprint)
}

fn for_built_in(
    blueprint: Blueprint<'_>,
    cgroups: &CgroupLayout,
    root: &Root,
) -> Result<(Spec, ShimSteps)> {
    let cgroup_views = cgroups.views(&blueprint.input.cgroup);
    let mut input =
        SpecInput { cgroup_views: &cgroup_views, capabilities: None, ..blueprint.input };
    let steps = ShimSteps {
        seccomp: input.seccomp.take(),
        loopback: input.network == NetworkNamespace::Fresh,
    };
    let mut specification = build(&Blueprint { input, ..blueprint })?;
    root_devices::create(&mut specification, root)?;
    Ok((specification, steps))
}

fn build(blueprint: &Blueprint<'_>) -> Result<Spec> {
    let Blueprint { input, namespaces, edits, labels, working_dir } = blueprint;
    let mut specification = spec::build(input)?;
    namespaces.apply(&mut specification);
    edits.apply(&mut specification);
    if let Some(labels) = labels {
        labels.label_process(&mut specification);
        labels.label_all_mounts(&mut specification);
    }
    if let Some(process) = specification.process_mut() {
        process.set_cwd(working_dir.to_path_buf());
    }
    Ok(specification)
}
