//! The record of a container, which is stored on disk as `containers/<id>/config.json`.
//!
//! The file is written at creation, and whenever something changes that the next daemon could not find out itself. The
//! shim confirms the PID at adoption.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use bollard_stubs::models::{ContainerConfig, EndpointSettings, HostConfig, MountPoint};
use serde::{Deserialize, Serialize};
use swarm_network::Attachment;

use super::health::{Health, HealthStatus};
use super::id::ContainerId;
use crate::error::{Error, Result, io as io_error};
use crate::record_file;

/// Version of the file's format.
pub(crate) const VERSION: u32 = 1;
/// Name of the file.
pub(crate) const FILE: &str = "config.json";

/// The persistent record of a container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) version: u32,
    pub(crate) id: ContainerId,
    pub(crate) name: String,
    /// RFC 3339.
    pub(crate) created: String,
    /// The image as the user named it.
    pub(crate) image: String,
    /// The image's ID.
    pub(crate) image_id: String,
    /// The configuration with the image's defaults merged in.
    pub(crate) config: ContainerConfig,
    pub(crate) host: HostConfig,
    /// Endpoint settings by network, as requested.
    pub(crate) networks: HashMap<String, EndpointSettings>,
    pub(crate) mounts: Vec<MountPoint>,
    /// The targets of the container's secrets and configs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) memory_files: Vec<PathBuf>,
    pub(crate) state: State,
    pub(crate) restart_count: i64,
    /// The user stopped the container, so `unless-stopped` does not start it.
    pub(crate) manually_stopped: bool,
    /// The container's endpoint on the default bridge.
    pub(crate) attachment: Option<Attachment>,
}

/// The stage of a container's lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Status {
    Created,
    Running,
    Restarting,
    Exited,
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
pub(crate) struct State {
    pub(crate) status: Status,
    pub(crate) pid: i32,
    pub(crate) exit_code: i32,
    pub(crate) error: String,
    pub(crate) oom_killed: bool,
    /// Nanoseconds since the epoch; 0 means never.
    pub(crate) started_at: u64,
    pub(crate) finished_at: u64,
    /// The result of the health check; `None` if there is no check.
    #[serde(default)]
    pub(crate) health: Option<Health>,
}

impl State {
    /// The state of a container that never ran.
    pub(crate) fn created() -> Self {
        Self {
            status: Status::Created,
            pid: 0,
            exit_code: 0,
            error: String::new(),
            oom_killed: false,
            started_at: 0,
            finished_at: 0,
            health: None,
        }
    }
}

impl Record {
    /// Reads a container's record. A newer format gives [`ErrorClass::NotImplemented`]; any other error means that the
    /// record is damaged.
    pub(crate) fn load(path: &Path) -> Result<Self> {
        record_file::read(path, VERSION)
    }

    /// Writes the record; `durable` waits for the disk. After an error the previous version is still there.
    pub(crate) fn save(&self, folder: &Path, durable: bool) -> Result<()> {
        let path = folder.join(FILE);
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

    /// The health of a container that runs and has a check.
    pub(crate) fn health_status(&self) -> Option<HealthStatus> {
        self.state.health.as_ref().map(|health| health.status)
    }
}
