//! The record of a container, which is stored on disk as `containers/<id>/config.json`.
//!
//! The file is written at creation, and whenever something changes that the next daemon could not find out itself. The
//! shim confirms the PID at adoption.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use bollard_stubs::models::{ContainerConfig, EndpointSettings, HostConfig, Mount, MountPoint};
use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_docker_values::timestamp;
use swarm_files::record_file;
use swarm_network::Attachment;

use super::health::{Health, HealthStatus};
use super::network::sandbox::Sandbox;
use super::network::settings::requested;
use crate::container_id::ContainerId;
use crate::network::BRIDGE;

/// Version of the file's format.
pub(crate) const VERSION: u32 = 1;
/// Name of the file.
pub(crate) const FILE: &str = "config.json";

/// The persistent record of a container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Record {
    pub(crate) version: u32,
    /// Its full ID.
    pub id: ContainerId,
    /// Its name, without a leading slash.
    pub name: String,
    /// RFC 3339.
    pub created: String,
    /// The image as the user named it.
    pub image: String,
    /// The image's ID.
    pub image_id: String,
    /// The configuration with the image's defaults merged in.
    pub config: ContainerConfig,
    /// Its settings that concern the host.
    pub host: HostConfig,
    /// Whether `networks` is complete. Records of the first release name their only network in `host`.
    #[serde(default)]
    pub(crate) lists_networks: bool,
    /// The container's networks by name, with the requested settings.
    pub networks: HashMap<String, EndpointSettings>,
    /// Its volumes, binds and other mounts.
    pub mounts: Vec<MountPoint>,
    /// The options of the mounts from `--volumes-from`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inherited_mounts: Vec<Mount>,
    /// `None` if SELinux does not confine the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) selinux: Option<swarm_oci::selinux::Labels>,
    /// The targets of the container's secrets and configs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) memory_files: Vec<PathBuf>,
    /// Whether it runs, and how its last run ended.
    pub state: ContainerState,
    /// How often its restart policy has started it again.
    pub restart_count: i64,
    /// The user stopped the container, so `unless-stopped` does not start it.
    pub manually_stopped: bool,
    #[serde(default)]
    pub(crate) sandbox: Sandbox,
    /// Whether it runs a step of a build. Those are never stored.
    #[serde(skip)]
    pub(crate) is_step: bool,
    /// The links on the default bridge, by alias.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<String, ContainerId>,
    /// The endpoint on the default bridge in a record of the first release. [`Record::load`] moves it to `sandbox`.
    #[serde(default, skip_serializing)]
    pub(crate) attachment: Option<Attachment>,
}

/// The stage of a container's lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// It has never run.
    Created,
    /// Its process exists.
    Running,
    /// It waits for its restart policy to start it again.
    Restarting,
    /// Its last run has ended.
    Exited,
    /// It is being removed.
    Removing,
}

impl Status {
    /// Docker's name for the status.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Running => "running",
            Self::Restarting => "restarting",
            Self::Exited => "exited",
            Self::Removing => "removing",
        }
    }
}

/// A container's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerState {
    /// The stage of its lifecycle.
    pub status: Status,
    /// Whether the processes of a running container are frozen.
    #[serde(skip)]
    pub(crate) paused: bool,
    pub(crate) pid: i32,
    /// The exit code of its last run.
    pub exit_code: i32,
    /// Why its last start failed, if it did.
    pub error: String,
    /// Whether the kernel killed one of its processes for lack of memory.
    pub oom_killed: bool,
    /// Nanoseconds since the epoch; 0 means never.
    pub started_at: u64,
    /// When its last run ended, in the unit of `started_at`.
    pub finished_at: u64,
    /// The result of the health check; `None` if there is no check.
    #[serde(default)]
    pub(crate) health: Option<Health>,
    /// Whether the last run was stopped because the machine shut down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) stopped_by_shutdown: bool,
    /// Whether this run has mounted a socket of the API that died with an earlier daemon.
    #[serde(skip)]
    pub(crate) has_dead_socket: bool,
}

impl ContainerState {
    /// The state of a container that never ran.
    pub fn created() -> Self {
        Self {
            status: Status::Created,
            paused: false,
            pid: 0,
            exit_code: 0,
            error: String::new(),
            oom_killed: false,
            started_at: 0,
            finished_at: 0,
            health: None,
            stopped_by_shutdown: false,
            has_dead_socket: false,
        }
    }
}

impl Record {
    /// The record of a new container, still without a name, an image, networks and mounts.
    pub fn new(id: ContainerId, config: ContainerConfig, host: HostConfig) -> Self {
        Self {
            version: VERSION,
            id,
            name: String::new(),
            created: swarm_docker_values::timestamp::now(),
            image: String::new(),
            image_id: String::new(),
            config,
            host,
            networks: HashMap::new(),
            mounts: Vec::new(),
            inherited_mounts: Vec::new(),
            selinux: None,
            memory_files: Vec::new(),
            state: ContainerState::created(),
            restart_count: 0,
            manually_stopped: false,
            lists_networks: true,
            sandbox: Sandbox::default(),
            is_step: false,
            links: BTreeMap::new(),
            attachment: None,
        }
    }

    /// Reads a container's record. A newer format gives [`ErrorClass::NotImplemented`]; any other error means that the
    /// record is damaged.
    pub fn load(path: &Path) -> Result<Self> {
        let mut record: Self = record_file::read(path, VERSION)?;
        if !std::mem::replace(&mut record.lists_networks, true) {
            let settings = record.networks.drain().map(|(_, settings)| settings);
            let settings = settings.max_by_key(|settings| settings.mac_address.clone());
            record
                .networks
                .insert(record.network_mode().to_owned(), requested(settings.unwrap_or_default()));
        }
        // The first release stored what the client sent. An ID here means an overlay network, and clients send an empty one.
        for settings in record.networks.values_mut() {
            settings.network_id.take_if(|id| id.is_empty());
        }
        if let Some(attachment) = record.attachment.take() {
            record.sandbox.attachments.insert(BRIDGE.to_owned(), attachment);
            record.sandbox.gateway = Some(BRIDGE.to_owned());
        }
        Ok(record)
    }

    /// The values of `--mount`, and their equivalents for `--volumes-from`.
    pub(crate) fn mount_specs(&self) -> impl Iterator<Item = &Mount> {
        self.host.mounts.iter().flatten().chain(&self.inherited_mounts)
    }

    /// The value of `--network`.
    pub fn network_mode(&self) -> &str {
        self.host.network_mode.as_deref().unwrap_or(BRIDGE)
    }

    /// The container whose network namespace this one shares.
    pub(crate) fn network_container(&self) -> Option<&str> {
        self.network_mode().strip_prefix("container:")
    }

    /// Whether an agent has created the container. Unlike [`is_task`](Self::is_task), this is false for a container that
    /// has only inherited a task's labels through `docker commit`.
    pub(crate) fn is_named_after_task(&self) -> bool {
        let id =
            self.config.labels.as_ref().and_then(|labels| labels.get("com.docker.swarm.task.id"));
        id.is_some_and(|id| self.name.ends_with(&format!(".{id}")))
    }

    /// The name of the service whose task the container runs.
    pub(crate) fn service_name(&self) -> Option<&String> {
        let labels = self.config.labels.as_ref().filter(|_| self.is_task())?;
        labels.get("com.docker.swarm.service.name")
    }

    /// Whether the container runs a task of the swarm.
    pub fn is_task(&self) -> bool {
        self.config
            .labels
            .as_ref()
            .is_some_and(|labels| labels.contains_key("com.docker.swarm.task.id"))
    }

    /// Writes the record; `durable` waits for the disk. After an error the previous version is still there.
    pub fn save(&self, directory: &Path, durable: bool) -> Result<()> {
        let path = directory.join(FILE);
        let text = serde_json::to_vec(self)
            .map_err(|e| Error::system(format!("{}: {e}", path.display())).with_source(e))?;
        record_file::replace(&path, &text, durable).map_err(io_error(path.display()))
    }

    /// The program and its arguments: entrypoint, then command.
    pub(crate) fn args(&self) -> Vec<String> {
        let entrypoint = self.config.entrypoint.iter().flatten();
        entrypoint.chain(self.config.cmd.iter().flatten()).cloned().collect()
    }

    /// Whether the container has a process.
    pub(crate) fn is_running(&self) -> bool {
        self.state.status == Status::Running
    }

    /// Docker's name for the state.
    pub(crate) fn state_name(&self) -> &'static str {
        if self.state.paused { "paused" } else { self.state.status.as_str() }
    }

    /// The health of a container that runs and has a check.
    pub(crate) fn health_status(&self) -> Option<HealthStatus> {
        self.state.health.as_ref().map(|health| health.status)
    }
}

/// When a container was created, in nanoseconds since the epoch.
pub(crate) fn created(record: &Record) -> u64 {
    timestamp::parse(&record.created).unwrap_or(0)
}
