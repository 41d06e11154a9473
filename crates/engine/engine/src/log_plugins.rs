//! Log plugins in the life of a container: a pipe for each run, and the calls that announce its start and its end.
//!
//! The container's logger process writes to the pipe, so logs flow while no daemon runs.

mod socket_notes;
mod sockets;

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard_stubs::models::HostConfig;
use nix::sys::stat::Mode;
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use serde_json::json;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io};
use swarm_log_drivers::{OPEN_FAILED, open_pipe};
use tokio::sync::Notify;

use crate::container::logs::log_config::log_plugin;
use crate::container::{ContainerId, Containers, Record};
use crate::plugin::Plugins;
use crate::plugin::client::{Endpoint, Failure};
use crate::plugin::config::Kind;
use crate::plugin::managed::LOGGING;

/// How long a plugin has to read a container's last lines. Plugins drop the rest once they are told to stop.
const DRAIN_MAX: Duration = Duration::from_secs(2);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Hands the output of containers to log plugins.
pub(crate) struct LogPlugins {
    containers: Containers,
    plugins: Arc<Plugins>,
    /// The pipes to log plugins, by container. They stay open from the start of a run to its end.
    pipes: Mutex<HashMap<ContainerId, fs::File>>,
    /// Wakes the task that watches the sockets of log plugins.
    started: Arc<Notify>,
}

impl LogPlugins {
    pub(crate) fn new(containers: Containers, plugins: Arc<Plugins>) -> Self {
        Self { containers, plugins, pipes: Default::default(), started: Default::default() }
    }

    /// Fails if a new container's log driver is neither built in nor a plugin.
    pub(crate) async fn check(&self, host: &HostConfig) -> Result<()> {
        let Some(driver) = log_plugin(host) else { return Ok(()) };
        match self.plugins.find(driver, Kind::Log).await {
            Ok(_) => Ok(()),
            Err(error) if error.class() == ErrorClass::NotFound => {
                Err(Error::invalid(format!("logger: no log driver named '{driver}' is registered")))
            }
            Err(error) => Err(lookup_failed(driver, &error)),
        }
    }

    /// Creates the pipe of a run, and hands it to the plugin.
    pub(crate) async fn start_logging(&self, record: &Record) -> Result<()> {
        let Some(driver) = log_plugin(&record.host) else { return Ok(()) };
        let plugin = self.plugins.expect(driver, Kind::Log).await;
        let plugin = plugin.map_err(|error| lookup_failed(driver, &error))?;
        let path = self.plugins.log_pipe(driver, &record.id);
        let create = || {
            let directory = path.parent().unwrap_or(&path);
            fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            swarm_base::file::remove(&path)?;
            nix::unistd::mkfifo(&path, Mode::S_IRWXU)?;
            open_pipe(&path)
        };
        // Without a writer, the plugin would wait for one before it answers, or see the end at once.
        let pipe = create().map_err(io(path.display()))?;
        self.pipes.lock().insert(record.id.clone(), pipe);
        socket_notes::remember(&plugin, &path);
        self.started.notify_one();
        let failed = |why| Error::system(format!("{OPEN_FAILED}: error creating logger: {why}"));
        announce(&plugin, record, &path).await.map_err(failed)
    }

    /// Tells the plugin that a run has ended.
    pub(crate) async fn stop_logging(&self, record: &Record) {
        let Some(driver) = log_plugin(&record.host) else { return };
        let held = self.pipes.lock().remove(&record.id);
        let path = self.plugins.log_pipe(driver, &record.id);
        socket_notes::forget(&path);
        let Some(pipe) = held.or_else(|| open_pipe(&path).ok()) else { return };
        let drained = async {
            while rustix::io::ioctl_fionread(&pipe).is_ok_and(|bytes| bytes > 0) {
                tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
            }
        };
        let _ = tokio::time::timeout(DRAIN_MAX, drained).await;
        let stop = async {
            let plugin = self.plugins.find(driver, Kind::Log).await?;
            let request = json!({ "File": as_seen(&plugin, &path) });
            Result::Ok(plugin.call::<IgnoredAny>("LogDriver.StopLogging", &request).await?)
        };
        if let Err(error) = stop.await {
            tracing::warn!(container.id = %record.id, %error, "ending the log failed");
        }
        let _ = fs::remove_file(path);
    }

    /// Hands the pipes of running containers to a plugin that has started again. They would block otherwise.
    pub(crate) async fn resume_logging(&self, plugin: &Endpoint) {
        for container in self.containers.all() {
            let record = container
                .read(|record| self.logs_to(record, plugin.name()).then(|| record.clone()));
            if let Some(record) = record
                && let Err(error) =
                    announce(plugin, &record, &self.plugins.log_pipe(plugin.name(), &record.id))
                        .await
            {
                tracing::warn!(container.id = %record.id, %error, "resuming the log failed");
            }
        }
    }

    /// Whether a running container sends its log to this plugin.
    pub(crate) fn is_in_use(&self, plugin: &str) -> bool {
        self.containers
            .all()
            .iter()
            .any(|container| container.read(|record| self.logs_to(record, plugin)))
    }

    /// Whether a container runs and sends its log to this plugin.
    fn logs_to(&self, record: &Record, plugin: &str) -> bool {
        record.is_running()
            && log_plugin(&record.host).is_some_and(|name| self.plugins.full_name(name) == plugin)
    }
}

/// Hands a pipe to a plugin.
pub(crate) async fn announce(
    plugin: &Endpoint,
    record: &Record,
    pipe: &Path,
) -> std::result::Result<(), Failure> {
    let args = record.args();
    let options = record.host.log_config.as_ref().and_then(|log| log.config.clone());
    let info = json!({
        "Config": options.unwrap_or_default(),
        "ContainerID": record.id,
        "ContainerName": format!("/{}", record.name),
        "ContainerEntrypoint": args.first(),
        "ContainerArgs": args.get(1..),
        "ContainerImageID": record.image_id,
        "ContainerImageName": record.image,
        "ContainerCreated": record.created,
        "ContainerEnv": record.config.env,
        "ContainerLabels": record.config.labels,
        "LogPath": "",
        "DaemonName": "docker",
    });
    let request = json!({ "File": as_seen(plugin, pipe), "Info": info });
    plugin.call::<IgnoredAny>("LogDriver.StartLogging", &request).await.map(drop)
}

/// The path at which a plugin finds a pipe.
fn as_seen(plugin: &Endpoint, pipe: &Path) -> PathBuf {
    if plugin.directories.is_empty() {
        pipe.to_owned()
    } else {
        Path::new(LOGGING).join(pipe.file_name().unwrap_or_default())
    }
}

fn lookup_failed(driver: &str, error: &Error) -> Error {
    Error::new(error.class(), format!("error looking up logging plugin {driver}: {error}"))
}
