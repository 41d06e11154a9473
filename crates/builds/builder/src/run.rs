//! `RUN`: runs a command in a container on top of a stack, and keeps what it has changed.

mod agent;
mod mounts;
mod secrets;
mod stubs;

use std::io;
use std::path::Path;
use std::sync::Arc;

use bollard_stubs::models::{ContainerConfig, DeviceRequest, HostConfig};
use bytes::Bytes;
use swarm_base::error::Error;
use swarm_blocking::blocking;
use swarm_dockerfile::graph::{Network, Run};
use swarm_engine::LogSource;
use swarm_engine::build::Step;
use tokio::sync::mpsc;

pub(crate) use self::agent::Agent;
use self::mounts::Mounts;
pub(crate) use self::mounts::cache_mount_key;
use self::stubs::Stubs;
use crate::failure::{cancelled, names_full_disk};
use crate::files::Stack;
use crate::job::Job;
use crate::{DirectoryView, Failure, Reporter};

/// The host name that BuildKit gives its steps.
const HOSTNAME: &str = "buildkitsandbox";
/// Pieces of output that wait for the client's queue.
const PIECES_MAX: usize = 4;

impl Job {
    /// Puts the command's changes into the new directory `layer`. `views` has the files of the mounts' sources. The
    /// future must run to its end.
    pub(crate) async fn run_command(
        self: &Arc<Self>,
        run: &Run,
        base: &Stack,
        views: Vec<DirectoryView>,
        layer: &Path,
        reporter: &Reporter,
    ) -> Result<(), Failure> {
        let mounts = self.unless_cancelled(Mounts::prepare(self, run, views)).await?;
        let job = self.clone();
        let base = base.clone();
        let targets = mounts.targets();
        let (overlay, stubs) = blocking(move || {
            let overlay = base.mount(&job.cache, Some(&stubs::layer(&job.engine)?))?;
            let stubs = Stubs::find(overlay.root(), &targets);
            Ok((overlay, stubs))
        })
        .await?;
        let step = Step {
            rootfs: overlay.root().to_owned(),
            config: self.container_config(run, &mounts),
            host: HostConfig { tmpfs: Some(mounts.tmpfs.clone()), ..self.host_config(run) },
            mounts: mounts.points.clone(),
        };
        let (output, mut pieces) = mpsc::channel::<(LogSource, Bytes)>(PIECES_MAX);
        let room = self.engine.images().room();
        let times_full = room.times_full();
        let mut has_named_full_disk = false;
        let forward = async {
            while let Some((source, data)) = pieces.recv().await {
                has_named_full_disk |= names_full_disk(&String::from_utf8_lossy(&data));
                reporter.output(source == LogSource::Stderr, data).await;
            }
        };
        let (exit, ()) = tokio::join!(self.engine.run_step(step, output, &self.cancel), forward);
        drop(mounts);
        let exit = exit?;
        if self.cancel.is_cancelled() {
            return Err(cancelled().into());
        }
        if exit.code != 0 {
            let why = if exit.is_out_of_memory {
                "cannot allocate memory".to_owned()
            } else {
                format!("exit code: {}", exit.code)
            };
            let command = run.arguments.join(" ");
            let mut error =
                Error::system(format!("process {command:?} did not complete successfully: {why}"));
            // The command may have removed its partial files. On a half-empty disk, it has rather filled a tmpfs.
            let space = room.space();
            if room.times_full() > times_full || (has_named_full_disk && space.used_percent() >= 50)
            {
                error = error.with_source(io::Error::from(io::ErrorKind::StorageFull));
            }
            return Err(Failure { exit: Some((run.arguments.clone(), exit.code)), ..error.into() });
        }
        let layer = layer.to_owned();
        let keep = move || {
            stubs.remove(overlay.root());
            overlay.finish(&layer)
        };
        Ok(blocking(keep).await?)
    }

    fn container_config(&self, run: &Run, mounts: &Mounts) -> ContainerConfig {
        // Of several values for a name, the last one counts.
        let variables = [&run.proxies, &mounts.defaults, &run.environment, &mounts.secrets];
        ContainerConfig {
            hostname: Some(self.request.hostname.clone().unwrap_or_else(|| HOSTNAME.to_owned())),
            cmd: Some(run.arguments.clone()),
            env: Some(variables.into_iter().flatten().cloned().collect()),
            user: Some(run.user.clone()),
            working_dir: Some(run.directory.clone()),
            ..ContainerConfig::default()
        }
    }

    fn host_config(&self, run: &Run) -> HostConfig {
        let given = self.request.host.clone();
        let devices = run
            .devices
            .iter()
            .filter(|(name, is_required)| *is_required || self.engine.has_device(name));
        let devices = devices.map(|(name, _)| DeviceRequest {
            driver: Some("cdi".to_owned()),
            device_ids: Some(vec![name.clone()]),
            ..DeviceRequest::default()
        });
        HostConfig {
            network_mode: match run.network {
                Network::Default => given.network_mode,
                Network::None => Some("none".to_owned()),
                Network::Host => Some("host".to_owned()),
            },
            privileged: Some(run.is_insecure),
            device_requests: Some(devices.collect()),
            extra_hosts: given.extra_hosts,
            shm_size: given.shm_size,
            ulimits: given.ulimits,
            cgroup_parent: given.cgroup_parent,
            memory: given.memory,
            memory_swap: given.memory_swap,
            cpu_shares: given.cpu_shares,
            cpu_period: given.cpu_period,
            cpu_quota: given.cpu_quota,
            cpuset_cpus: given.cpuset_cpus,
            cpuset_mems: given.cpuset_mems,
            ..HostConfig::default()
        }
    }
}
