//! Containers that the engine runs for itself, such as plugins. They have a shim and outlive the daemon, but they have
//! no record, no image and no network of their own, and no list shows them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard_stubs::models::{ContainerConfig, HostConfig, MountPoint};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::aside;
use swarm_oci::spec::NetworkNamespace;
use swarm_shim::ShimRequest;

use crate::bundle::{Attachers, Bundles};
use crate::container::{Container, ContainerId, Record};
use crate::machine::Machine;
use crate::networking::files;
use crate::shim_client::ShimClient;

/// The exit code of a run whose shim was lost.
const UNKNOWN_EXIT_CODE: i32 = 255;

/// Such a container.
#[derive(Clone)]
pub(super) struct Unlisted {
    pub(super) machine: Arc<Machine>,
    pub(super) bundles: Bundles,
    pub(super) id: ContainerId,
    /// For its log and its files in `/etc`.
    pub(super) directory: PathBuf,
    pub(super) bundle: PathBuf,
}

/// One run of it. Dropping this leaves the container running.
pub(super) struct Run {
    container: Unlisted,
    shim: ShimClient,
    end: Shared<BoxFuture<'static, i32>>,
}

impl Unlisted {
    /// Starts the container on a root that it may write to.
    pub(super) async fn start(
        self,
        rootfs: &Path,
        config: ContainerConfig,
        host: HostConfig,
        mounts: Vec<MountPoint>,
    ) -> Result<Run> {
        self.clean_up();
        let machine = &self.machine;
        let record = Record { mounts, ..Record::new(self.id.clone(), config, host) };
        let network = match record.network_mode() {
            "host" => NetworkNamespace::Host,
            _ => NetworkNamespace::Fresh,
        };
        let mut container = Container::new(record.clone(), &machine.config);
        container.directory.clone_from(&self.directory);
        container.bundle.clone_from(&self.bundle);
        for path in files::NAMES.map(|name| self.directory.join(name)) {
            fs::write(&path, "").map_err(io_error(path.display()))?;
        }
        aside(|| self.bundles.write(&container, &record, rootfs, network, Attachers::Count(0)))?;
        let reply = machine.launch_shim(ShimRequest::Run(self.bundle.clone())).await?;
        if let Some(run) = self.clone().adopt().await {
            container.share_api_sockets(&machine.config.api_sockets).await;
            return Ok(run);
        }
        let log = container.log_path();
        let ended = || format!("it exited at once; its output is in {}", log.display());
        Err(Error::system(format!("error starting plugin: {}", reply.error.unwrap_or_else(ended))))
    }

    /// Connects to the container's shim. If there is none, removes what the last run left.
    pub(super) async fn adopt(self) -> Option<Run> {
        let Ok((shim, end)) = ShimClient::connect(&self.bundle).await else {
            self.clean_up();
            return None;
        };
        // The shim's answers arrive through the same reader, so it runs on its own.
        let end = tokio::spawn(end.wait());
        if shim.status().await.is_err() {
            self.clean_up();
            return None;
        }
        let end = end.map(|exit| exit.ok().flatten().map_or(UNKNOWN_EXIT_CODE, |e| e.exit_code));
        Some(Run { container: self, shim, end: end.boxed().shared() })
    }

    fn clean_up(&self) {
        let machine = &self.machine;
        let cgroup = machine.config.cgroup(self.id.as_str());
        machine.cgroups.kill(&cgroup);
        machine.cgroups.remove(&cgroup);
        let _ = fs::remove_dir_all(&self.bundle);
    }
}

impl Run {
    /// Waits for the exit code.
    pub(super) async fn end(&mut self) -> i32 {
        self.end.clone().await
    }

    /// Ends the run if it has not ended, and removes what it left.
    pub(super) async fn stop(self, grace: Duration) {
        /// A process that waits for a dead file server may survive SIGKILL.
        const KILL_MAX: Duration = Duration::from_secs(10);
        for (signal, limit) in [(libc::SIGTERM, grace), (libc::SIGKILL, KILL_MAX)] {
            let ended = async {
                let _ = self.shim.kill(signal).await;
                self.end.clone().await
            };
            if tokio::time::timeout(limit, ended).await.is_ok() {
                break;
            }
        }
        self.container.clean_up();
    }
}
