//! Takes over the containers of the previous daemon: those that still run, and those that ended in the meantime.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result};
use swarm_docker_values::timestamp;
use swarm_files::set_aside::set_aside;

use super::load::{Found, load_all};
use super::restart_policy;
use super::survivor::Survivor;
use crate::container::health::{Health, HealthCheck};
use crate::container::{Container, ContainerId, Status};
use crate::engine::Engine;
use crate::shim_client::ShimClient;

impl Engine {
    /// Connects to the shims that still run, handles containers that ended in the meantime, and starts those that start
    /// with the daemon. A damaged record does not affect the other containers.
    pub(crate) async fn adopt_all(&self) -> Result<()> {
        let loaded = load_all(&self.inner.machine.config.data_root.join("containers"))?;
        let mut left_alone = Vec::new();
        for (id, error) in loaded.unreadable {
            if !self.set_container_aside(&id, &error).await {
                left_alone.push(id);
            }
        }

        let adopted: Vec<_> = loaded.containers.into_iter().map(|f| self.register(f)).collect();
        for id in loaded.incomplete {
            if let Err(error) = self.remove_incomplete(&id) {
                tracing::error!(container.id = %id, %error, "removing an incomplete container failed");
            }
        }

        let mut running = Vec::new();
        let mut ended = Vec::new();
        // All shims are asked at once, so that the waits for stuck ones don't add up.
        let sockets = &self.inner.machine.config.api_sockets;
        let survivors = join_all(adopted.iter().map(|it| Survivor::find(it, sockets))).await;
        for (container, survivor) in adopted.iter().zip(survivors) {
            let Some(survivor) = survivor else {
                ended.push(container.clone());
                continue;
            };
            self.adopt(container, survivor);
            self.inner.execs.adopt(container).await;
            running.push(container.clone());
        }

        self.inner.networking.restore(&running, &left_alone).await;

        // Only now, since restoring the networks disconnects all other containers.
        for container in ended {
            // The daemon does not wait for a plugin.
            if self.volumes().of_plugins.has_mounts(container.id.as_str())
                || container.read(|record| {
                    crate::container::logs::log_config::log_plugin(&record.host).is_some()
                })
            {
                let engine = self.clone();
                tokio::spawn(async move { engine.handle_ended(container).await });
            } else {
                self.handle_ended(container).await;
            }
        }
        Ok(())
    }

    /// Handles a container whose shim is gone.
    async fn handle_ended(&self, container: Arc<Container>) {
        let (status, pid) = container.read(|record| (record.state.status, record.state.pid));
        match status {
            Status::Running => self.ended(container, pid, None).await,
            Status::Restarting => self.restart_after(container, Duration::ZERO),
            Status::Removing => {
                let _operation = container.operation.lock().await;
                if let Err(error) = self.remove_stopped(&container, false).await {
                    tracing::error!(container.id = %container.id, %error, "removing failed");
                }
            }
            Status::Created | Status::Exited => {
                let operation = container.operation.lock().await;
                if self.has_leftovers(&container)
                    && !container.read(crate::container::Record::is_running)
                {
                    self.tear_down(&container).await;
                }
                drop(operation);
                // The previous daemon may have ended between the container's end and its removal.
                if status == Status::Exited
                    && container.read(|it| it.host.auto_remove == Some(true))
                {
                    let _ = self.remove(container.id.as_str(), true, true).await;
                } else {
                    self.start_with_daemon(container);
                }
            }
        }
    }

    /// Moves a container's directory out of the way. Returns false if the directory stays: a running container's shim
    /// writes to it, or a newer daemon can read what this one can't.
    async fn set_container_aside(&self, id: &ContainerId, error: &Error) -> bool {
        let config = &self.inner.machine.config;
        let is_newer = error.class() == ErrorClass::NotImplemented;
        if is_newer || ShimClient::connect(&config.bundle_dir(id.as_str())).await.is_ok() {
            tracing::error!(container.id = %id, %error, "the container is left alone");
            return false;
        }
        self.inner.mounts.remove_memory_files(id);
        let directory = config.container_dir(id.as_str());
        match set_aside(&config.data_root.join("containers"), &directory) {
            Ok(place) => {
                let set_aside = place.display();
                tracing::error!(container.id = %id, %error, %set_aside, "the container can't be used");
            }
            Err(failure) => {
                tracing::error!(container.id = %id, %error, %failure, "the container can't be used");
            }
        }
        true
    }

    fn register(&self, mut found: Found) -> Arc<Container> {
        // The data root may have moved.
        for mount in
            found.record.mounts.iter_mut().filter(|it| it.driver.as_deref() == Some("local"))
        {
            if let Ok(volume) =
                self.volumes().local().inspect(mount.name.as_deref().unwrap_or_default())
            {
                mount.source = Some(volume.mountpoint);
            }
        }
        let container = Arc::new(Container::new(found.record, &self.inner.machine.config));
        let name = container.read(|record| record.name.clone());
        if let Err(error) = self.inner.containers.reserve_name(&name, &container.id) {
            tracing::error!(container.id = %container.id, %error, "the container can only be used by its ID");
        }
        self.inner.containers.insert(container.clone());
        if !found.is_saved {
            container.update_or_retry(true, |_| {});
        }
        container
    }

    /// Takes over a container that still runs.
    fn adopt(&self, container: &Arc<Container>, survivor: Survivor) {
        let Survivor { client, end, pid, has_dead_socket } = survivor;
        container.set_shim(Some(client));
        container.close_abandoned_sockets(&self.inner.machine.config.api_sockets);
        container.update_or_retry(false, |record| {
            record.state.has_dead_socket = has_dead_socket;
            // If a shutdown had begun, the container has outlived it.
            record.state.stopped_by_shutdown = false;
            // The previous daemon may have died after it launched the shim, but before it recorded the start.
            if !record.is_running() || record.state.pid != pid {
                record.state.started_at = timestamp::now_nanos();
            }
            record.state.status = Status::Running;
            record.state.pid = pid;
            if record.state.health.is_none() && HealthCheck::of(&record.config).is_some() {
                record.state.health = Some(Health::starting(None));
            }
        });

        for name in container.record().mounts.iter().filter_map(|mount| mount.name.as_deref()) {
            if let Err(error) = self.volumes().mount(name, container.id.as_str()) {
                tracing::error!(container.id = %container.id, %error, "adopting a volume failed");
            }
        }

        tracing::info!(container.id = %container.id, pid, "adopted");
        self.adopt_limits(container);
        self.adopt_pause(container);
        self.inner.health.monitor(container, pid);

        let engine = self.clone();
        let container = container.clone();
        tokio::spawn(async move {
            let reported = end.await.ok().flatten();
            Box::pin(engine.ended(container, pid, reported)).await;
        });
    }

    fn start_with_daemon(&self, container: Arc<Container>) {
        let wanted = container.read(|record| {
            let policy = record.host.restart_policy.as_ref();
            record.state.status == Status::Exited
                && restart_policy::starts_with_daemon(policy, record.manually_stopped)
        });
        if !wanted {
            return;
        }
        let engine = self.clone();
        tokio::spawn(async move {
            engine.inner.networking.await_dependencies(&container).await;
            let _operation = container.operation.lock().await;
            if let Err(error) = engine.start_locked(&container).await {
                tracing::warn!(container.id = %container.id, %error, "starting failed");
                engine.start_again_if_unavailable(container.clone(), &error);
            }
        });
    }

    /// Repeats a start by a restart policy that failed because the cluster or a file server did not answer, such as after a power cut.
    pub(super) fn start_again_if_unavailable(&self, container: Arc<Container>, error: &Error) {
        /// The start itself has waited for seconds already.
        const DELAY: Duration = Duration::from_secs(2);
        if error.class() == ErrorClass::Unavailable {
            let engine = self.clone();
            tokio::spawn(async move {
                tokio::time::sleep(DELAY).await;
                if !container.read(|record| record.manually_stopped) {
                    engine.start_with_daemon(container);
                }
            });
        }
    }
}
