//! `--ipc container:NAME` and `--pid container:NAME`: namespaces of other containers.
//!
//! Containers that share an IPC namespace also share `/dev/shm`. So with `--ipc shareable` it is a tmpfs of the host, which
//! lasts as long as the container runs.

use std::fs;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use bollard_stubs::models::HostConfig;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use oci_spec::runtime::{LinuxNamespaceType, Spec};
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_oci::spec::SHM_SIZE_BYTES;
use swarm_oci::spec::mounts::{MountSource, ResolvedMount};

use crate::container::{ContainerId, Containers, Record, Status};
use crate::machine::Machine;

/// The longest chain of containers that each share the namespace of the next.
const CHAIN_MAX: usize = 16;

/// What one run of a container shares with others.
#[derive(Debug, Default)]
pub(crate) struct SharedNamespaces {
    ipc: Option<PathBuf>,
    pid: Option<PathBuf>,
    /// The directory for `/dev/shm`.
    shm: Option<PathBuf>,
}

impl SharedNamespaces {
    pub(crate) fn mount(&self) -> Option<ResolvedMount> {
        self.shm.clone().map(|directory| ResolvedMount {
            destination: "/dev/shm".into(),
            source: MountSource::Path(directory),
            read_only: false,
            read_only_below: false,
            propagation: "rprivate".to_owned(),
            recursive: true,
        })
    }

    /// Makes a specification join the namespaces instead of creating them.
    pub(crate) fn apply(&self, spec: &mut Spec) {
        let namespaces =
            spec.linux_mut().as_mut().and_then(|linux| linux.namespaces_mut().as_mut());
        for namespace in namespaces.into_iter().flatten() {
            match namespace.typ() {
                LinuxNamespaceType::Ipc => namespace.set_path(self.ipc.clone()),
                LinuxNamespaceType::Pid => namespace.set_path(self.pid.clone()),
                _ => continue,
            };
        }
    }
}

/// The container that a mode names.
pub fn owner(mode: &Option<String>) -> Option<&str> {
    mode.as_deref()?.strip_prefix("container:")
}

/// Lets containers share their IPC and PID namespaces.
#[derive(Clone)]
pub(crate) struct Namespaces {
    machine: Arc<Machine>,
    containers: Containers,
}

impl Namespaces {
    pub(crate) fn new(machine: Arc<Machine>, containers: Containers) -> Self {
        Self { machine, containers }
    }

    /// Replaces the names of the other containers with their IDs, since names can change.
    pub(crate) fn resolve_owners(&self, host: &mut HostConfig) -> Result<()> {
        for mode in [&mut host.ipc_mode, &mut host.pid_mode] {
            if let Some(reference) = owner(mode) {
                // Clients pull the image if something is "not found".
                let id = self
                    .containers
                    .resolve(reference)
                    .map_err(|error| Error::invalid(error.to_string()))?;
                *mode = Some(format!("container:{id}"));
            }
        }
        Ok(())
    }

    /// Finds or creates what a starting container shares. [`Namespaces::remove_shm`] undoes it.
    pub(crate) fn share(&self, record: &Record) -> Result<SharedNamespaces> {
        let mut shared = SharedNamespaces::default();
        let path =
            |other: &Record, kind| PathBuf::from(format!("/proc/{}/ns/{kind}", other.state.pid));
        if let Some(reference) = owner(&record.host.pid_mode) {
            shared.pid = Some(path(&self.running_owner(reference, "PID")?, "pid"));
        }
        if let Some(reference) = owner(&record.host.ipc_mode) {
            let other = self.running_owner(reference, "IPC")?;
            shared.ipc = Some(path(&other, "ipc"));
            shared.shm = Some(self.shm_of(other)?);
        } else if record.host.ipc_mode.as_deref() == Some("shareable") {
            shared.shm = Some(self.create_shm(record)?);
        }
        Ok(shared)
    }

    /// Removes a container's tmpfs, if it has one. Containers that share it keep their mounts.
    pub(crate) fn remove_shm(&self, id: &ContainerId) {
        let directory = self.shm_directory(id);
        let _ = umount2(&directory, MntFlags::MNT_DETACH);
        let _ = fs::remove_dir(directory);
    }

    fn running_owner(&self, reference: &str, kind: &str) -> Result<Record> {
        let failed = |why: String| format!("failed to join {kind} namespace: {why}");
        let other = self
            .containers
            .get(reference)
            .map_err(|e| Error::new(e.class(), failed(e.to_string())))?;
        let record = other.record();
        match record.state.status {
            // After a reboot, a record says "running" until the daemon has found that the shim is gone.
            Status::Running if other.shim().is_some() => Ok(record),
            _ => {
                let class = if kind == "PID" { ErrorClass::System } else { ErrorClass::Conflict };
                Err(Error::new(class, failed(format!("container {} is not running", other.id))))
            }
        }
    }

    fn shm_of(&self, mut other: Record) -> Result<PathBuf> {
        for _ in 0..CHAIN_MAX {
            let Some(next) = owner(&other.host.ipc_mode) else { break };
            other = self.running_owner(next, "IPC")?;
        }
        let directory = self.shm_directory(&other.id);
        match other.host.ipc_mode.as_deref() {
            Some("host") => Ok("/dev/shm".into()),
            Some("shareable") if directory.exists() => Ok(directory),
            _ => Err(Error::system(format!(
                "can't join IPC of container {}: non-shareable IPC (hint: use IpcMode:shareable for the donor container)",
                other.id
            ))),
        }
    }

    fn create_shm(&self, record: &Record) -> Result<PathBuf> {
        self.remove_shm(&record.id);
        let directory = self.shm_directory(&record.id);
        let size = record.host.shm_size.filter(|size| *size > 0).unwrap_or(SHM_SIZE_BYTES);
        let context = record.selinux.as_ref().map(|labels| labels.mount_option());
        let options = format!("mode=1777,size={size}{}", context.unwrap_or_default());
        let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        made.and_then(|()| {
            Ok(mount(Some("shm"), &directory, Some("tmpfs"), flags, Some(options.as_str()))?)
        })
        .map_err(io_error(directory.display()))?;
        Ok(directory)
    }

    fn shm_directory(&self, id: &ContainerId) -> PathBuf {
        self.machine.config.exec_root.join("shm").join(id.as_str())
    }
}
