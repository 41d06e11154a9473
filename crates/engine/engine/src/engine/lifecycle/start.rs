//! `docker start`: prepares mounts, network and specification, then launches a shim that creates and starts the
//! container.
//!
//! If a step fails, the earlier steps are undone, and the reason stays in the container's state.

use std::path::PathBuf;
use std::sync::Arc;

use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::{aside, to_completion};
use swarm_docker_values::timestamp;
use swarm_shim::{LaunchReply, ShimRequest};

use crate::bundle::Attachers;
use crate::container::health::{Health, HealthCheck};
use crate::container::network::sandbox::Sandbox;
use crate::container::{Container, Record, Status};
use crate::engine::Engine;
use crate::mounts::memory_files::MemoryFile;
use crate::shim_client::ShimClient;

impl Engine {
    /// Starts a container. Returns [`ErrorClass::NotModified`] if it runs already.
    #[swarm_base::boxed]
    pub async fn start(&self, reference: &str) -> Result<()> {
        self.start_with(reference, Vec::new()).await
    }

    /// Like [`start`](Self::start), with a file for each [declared](Self::declare_memory_files) target.
    #[swarm_base::boxed]
    pub async fn start_with(&self, reference: &str, files: Vec<MemoryFile>) -> Result<()> {
        let engine = self.clone();
        let reference = reference.to_owned();
        to_completion(async move { engine.run_start(&reference, &files).await }).await
    }

    async fn run_start(&self, reference: &str, files: &[MemoryFile]) -> Result<()> {
        let container = self.container(reference)?;
        if container.read(|record| record.state.status) == Status::Restarting {
            self.cancel_restart(&container);
        }
        let _operation = container.begin_operation().await?;
        check_not_removed(&container)?;
        if container.is_paused() {
            return Err(Error::conflict("cannot start a paused container, try unpause instead"));
        }
        // A new container has nothing to reset, which saves a write.
        if container
            .read(|record| record.manually_stopped || record.state.status != Status::Created)
        {
            container.update(false, |record| {
                record.manually_stopped = false;
                record.restart_count = 0;
            })?;
        }
        self.inner.mounts.write_memory_files(&container, files)?;
        self.start_locked(&container).await
    }

    /// Makes a start give up that waits for a file server.
    pub fn interrupt_start(&self, reference: &str) {
        if let Ok(container) = self.container(reference) {
            container.interruption.notify_waiters();
        }
    }

    /// Starts a container. The caller holds its operation lock.
    pub(crate) async fn start_locked(&self, container: &Arc<Container>) -> Result<()> {
        if container.read(Record::is_running) {
            let message = format!("container {} is already running", container.id);
            return Err(Error::new(ErrorClass::NotModified, message));
        }
        check_not_removed(container)?;
        if self.is_shutting_down() {
            self.remove_if_temporary(container).await?;
            return Err(Error::new(ErrorClass::Unavailable, "the machine is shutting down"));
        }

        match self.launch_container(container).await {
            Ok(()) => {
                self.inner.networking.update_linking(container);
                self.announce_start(container);
                Ok(())
            }
            Err((error, exit_code)) => {
                container.set_shim(None);
                self.tear_down(container).await;
                container.update_or_retry(true, |record| {
                    record.state.status =
                        if record.state.started_at == 0 { Status::Created } else { Status::Exited };
                    record.state.exit_code = exit_code;
                    record.state.error = error.to_string();
                });
                self.remove_if_temporary(container).await?;
                Err(error)
            }
        }
    }

    /// After a start has failed, `docker run --rm` waits for the container's removal.
    async fn remove_if_temporary(&self, container: &Arc<Container>) -> Result<()> {
        if container.read(|record| record.host.auto_remove == Some(true)) {
            self.remove_stopped(container, true).await?;
        }
        Ok(())
    }

    async fn launch_container(
        &self,
        container: &Arc<Container>,
    ) -> std::result::Result<(), (Error, i32)> {
        let system = |error| (error, 128);
        let attachers = container.take_attachers();
        self.inner.leases.require(container).map_err(system)?;
        let sandbox = self.prepare(container, attachers.len()).await.map_err(system)?;
        self.inner.leases.admit(container).map_err(system)?;
        let request = ShimRequest::Run(container.bundle.clone());
        let reply = self.inner.machine.launch_shim(request).await.map_err(system)?;

        self.inner.mounts.unpin_subpaths(&container.id);
        let pid = match reply {
            LaunchReply { pid: Some(pid), .. } => pid,
            LaunchReply { error, exit_code, .. } => {
                return Err((launch_error(&error.unwrap_or_default(), exit_code), exit_code));
            }
        };

        let connected = ShimClient::connect(&container.bundle).await;
        container.connect_attachers(attachers).await;
        let (client, end) = match connected {
            Ok(connected) => connected,
            // If the container ended before we could connect, it left its exit record. Otherwise the shim is lost.
            Err(_) if container.exit_path().exists() => {
                self.mark_running(container, pid, sandbox).map_err(system)?;
                let engine = self.clone();
                let container = container.clone();
                tokio::spawn(async move { engine.ended(container, pid, None).await });
                return Ok(());
            }
            Err(error) => return Err(system(io_error("connecting to the shim")(error))),
        };

        container.set_shim(Some(client));
        container.share_api_sockets(&self.inner.machine.config.api_sockets).await;
        self.inner
            .networking
            .start_proxy(container, sandbox.gateway.as_deref())
            .await
            .map_err(system)?;
        self.mark_running(container, pid, sandbox).map_err(system)?;
        container.connect_attachers(container.take_attachers()).await;
        self.watch(container.clone(), end, pid);
        self.inner.health.monitor(container, pid);
        Ok(())
    }

    fn mark_running(&self, container: &Container, pid: i32, sandbox: Sandbox) -> Result<()> {
        let started = container.update(false, |record| {
            record.state.status = Status::Running;
            record.state.pid = pid;
            record.state.exit_code = 0;
            record.state.error = String::new();
            record.state.oom_killed = false;
            record.state.stopped_by_shutdown = false;
            record.state.has_dead_socket = false;
            record.state.started_at = timestamp::now_nanos();
            record.sandbox = sandbox;
            let before = record.state.health.take();
            record.state.health =
                HealthCheck::of(&record.config).map(|_| Health::starting(before.as_ref()));
        });
        started.map(drop)
    }

    /// Prepares everything up to the bundle. [`Engine::tear_down`] undoes it.
    async fn prepare(&self, container: &Arc<Container>, attachers: usize) -> Result<Sandbox> {
        let mut record = container.record();
        self.inner.machine.config.defaults.fill_at_start(&mut record.host);
        super::out_of_memory::rank(&mut record);
        let layers = self.inner.mounts.lower_dirs(&record.image_id)?;
        let rootfs = container.overlay.mount(&layers)?;
        self.inner.mounts.reach(container, &record).await?;
        self.inner.log_plugins.start_logging(&record).await?;
        let network = self.inner.networking.attach(container, &mut record).await?;
        aside(|| {
            self.inner.bundles.write(
                container,
                &record,
                &rootfs,
                network,
                Attachers::Count(attachers),
            )
        })?;
        Ok(record.sandbox)
    }

    /// Declares the absolute paths at which a container gets files from memory. From then on only
    /// [`start_with`](Self::start_with) can start it.
    pub fn declare_memory_files(&self, reference: &str, targets: Vec<PathBuf>) -> Result<()> {
        let container = self.container(reference)?;
        if container.read(|record| record.memory_files != targets) {
            container.update(true, |record| record.memory_files = targets)?;
        }
        Ok(())
    }
}

fn check_not_removed(container: &Container) -> Result<()> {
    if container.is_marked_for_removal()
        || container.read(|record| record.state.status == Status::Removing)
    {
        return Err(Error::conflict("container is marked for removal and cannot be started"));
    }
    Ok(())
}

/// The runtime's error in Docker's words. A command that can't be run is the caller's mistake.
fn launch_error(message: &str, exit_code: i32) -> Error {
    if message.starts_with(swarm_log_drivers::OPEN_FAILED) {
        return Error::system(message);
    }
    let class = match exit_code {
        126 | 127 => ErrorClass::InvalidParameter,
        _ => ErrorClass::System,
    };
    // These are runc's words, so a message from runc has them already.
    let message = message.trim_prefix("runc create failed: ");
    let message = message.trim_prefix("unable to start container process: ");
    Error::new(
        class,
        format!(
            "failed to create task for container: failed to create shim task: OCI runtime create failed: \
             unable to start container process: {message}: unknown"
        ),
    )
}
