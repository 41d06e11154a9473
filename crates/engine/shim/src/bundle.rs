//! The data that daemon and shim exchange: the launch configuration, the launch reply and the exit record.
//!
//! It outlives versions of the executable, so each format has a version, and unknown fields are ignored.

use std::path::PathBuf;
use std::time::Duration;

use oci_spec::runtime::{Process, Spec};
use serde::{Deserialize, Serialize};
use swarm_log_drivers::Forwarding;
use swarm_oci::cgroup::CgroupLayout;

use super::failure::{During as _, Failure, internal};

/// The file in the bundle that holds the [`ShimConfig`].
pub const CONFIG_FILE: &str = "shim.json";
/// The shim's socket in the bundle.
pub const SOCKET_FILE: &str = "shim.sock";
/// The directory in the bundle with a directory for each further process (`docker exec`).
pub const EXEC_DIRECTORY: &str = "exec";
/// The file in such a directory that holds the [`ExecCommand`].
pub const EXEC_FILE: &str = "exec.json";
/// The shim's standard error.
pub const SHIM_LOG_FILE: &str = "shim.log";
/// The bundle's seccomp filters in the kernel's format, one after another, each with its length.
pub const SECCOMP_FILE: &str = "seccomp.bpf";

/// The file in the bundle that says why the log driver last lost lines.
pub const LOGGER_FAILURE_FILE: &str = "logger.log";

/// What the shim needs to know beyond the OCI bundle.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ShimConfig {
    /// Format version; 1 today.
    pub version: u32,
    /// The container's full ID.
    pub id: String,
    /// External OCI runtime to use instead of the built-in one.
    pub runtime: Option<PathBuf>,
    /// The json-file log; `None` discards the output.
    pub log_path: Option<PathBuf>,
    /// Rotate the log when it reaches this size; 0 never rotates.
    pub log_size_bytes_max: u64,
    /// How many log files to keep, the live one included.
    pub log_files_max: u32,
    /// Whether rotated log files are compressed.
    #[serde(default)]
    pub log_compress: bool,
    /// The number of lines that the previous run lost and could not report in the log.
    #[serde(default)]
    pub lost_log_lines: u64,
    /// The JSON object that each line of the log has as `attrs`.
    #[serde(default)]
    pub log_attributes: Option<String>,
    /// The receiver of the output, if the log driver has one.
    #[serde(default)]
    pub log_forwarding: Option<Box<Forwarding>>,
    /// The path of the exit record.
    pub exit_path: PathBuf,
    /// The file that counts OOM kills in the container's cgroup.
    pub oom_path: Option<PathBuf>,
    /// The host's hierarchies. Without them, each exec and health check reads the mounts of all containers.
    #[serde(default)]
    pub cgroup_layout: Option<CgroupLayout>,
    /// The cgroups (directories) of shims and proxies.
    pub shim_cgroups: Vec<PathBuf>,
    /// Capabilities that the container keeps, as bits.
    pub capabilities: u64,
    /// Whether to run our tiny init as PID 1.
    pub init: bool,
    /// Whether the container has a terminal.
    pub tty: bool,
    /// Whether standard input stays open even without a client.
    #[serde(default)]
    pub open_stdin: bool,
    /// Whether standard input ends when the first client's does.
    #[serde(default)]
    pub stdin_once: bool,
    /// How many clients attached before the start. The monitor reads no output until they have connected.
    #[serde(default)]
    pub attachers: u32,
    /// Whether the container is killed when no client is attached.
    #[serde(default)]
    pub ends_with_attachers: bool,
    /// The program's working directory, which the shim creates if it is missing. Bundles of older versions have it only
    /// in the specification.
    #[serde(default)]
    pub working_dir: Option<PathBuf>,
    /// The SELinux label of the file systems that are made for the container.
    #[serde(default)]
    pub mount_label: Option<String>,
    /// How the monitor stops the container if the machine shuts down without a daemon.
    #[serde(default)]
    pub stop: Option<StopSettings>,
    /// Whether to bring the loopback interface up.
    pub loopback: bool,
}

/// How a container is stopped.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct StopSettings {
    /// The signal that asks it to stop.
    pub signal: i32,
    /// The time until it is killed; `None` means never.
    pub timeout: Option<Duration>,
}

impl ShimConfig {
    /// The host's hierarchies, which the bundles of older versions lack.
    pub(super) fn cgroups(&self) -> Result<CgroupLayout, Failure> {
        self.cgroup_layout.clone().map_or_else(CgroupLayout::detect, Ok).during("cgroups")
    }

    /// The working directory of the container's process.
    pub(super) fn working_dir(&self, spec: &Spec) -> PathBuf {
        let of_spec = || spec.process().as_ref().map(|process| process.cwd().clone());
        self.working_dir.clone().or_else(of_spec).unwrap_or_else(|| PathBuf::from("/"))
    }
}

/// Another process to run in a container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ExecCommand {
    /// Format version; 1 today.
    pub version: u32,
    /// The PID of the container's init.
    pub pid: i32,
    /// The process.
    pub process: Process,
    /// Rows and columns of its terminal.
    pub size: Option<(u16, u16)>,
}

/// The shim's one-line reply to its daemon.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LaunchReply {
    /// The PID of the container's init, if it is running.
    pub pid: Option<i32>,
    /// Why it is not running, with Docker's message.
    pub error: Option<String>,
    /// The exit code that Docker uses for such a failure (126, 127, 128).
    pub exit_code: i32,
}

/// How a container ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitRecord {
    /// Format version; 1 today.
    pub version: u32,
    /// The PID of the process that ended, which distinguishes one run from the next.
    pub pid: i32,
    /// The exit code; for a killed process, 128 plus the signal.
    pub exit_code: i32,
    /// When, in nanoseconds since the epoch.
    pub finished_at_nanos: u64,
    /// Whether the kernel killed it because it ran out of memory.
    pub oom_killed: bool,
    /// How many lines are missing at the end of its log because they could never be written.
    #[serde(default)]
    pub lost_log_lines: u64,
    /// Whether the monitor stopped it because the machine shut down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped_by_shutdown: bool,
}

/// Reads a file of the current directory.
pub(super) fn read_json<T: serde::de::DeserializeOwned>(name: &str) -> Result<T, Failure> {
    let text = std::fs::read(name).map_err(|e| internal(name, e))?;
    serde_json::from_slice(&text).map_err(|e| internal(name, e.into()))
}
