//! `docker rm`: removes a container and everything that belongs to it.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::{aside, to_completion};

use crate::container::record::FILE;
use crate::container::{Container, Record, Status};
use crate::engine::Engine;

impl Engine {
    /// Removes a container; a running one only with `force`. `volumes` removes its anonymous volumes as well.
    #[swarm_base::boxed]
    pub async fn remove(&self, reference: &str, force: bool, volumes: bool) -> Result<()> {
        let engine = self.clone();
        let reference = reference.to_owned();
        to_completion(async move { engine.run_removal(&reference, force, volumes).await }).await
    }

    async fn run_removal(&self, reference: &str, force: bool, volumes: bool) -> Result<()> {
        let container = self.container(reference)?;
        let in_progress =
            || Error::conflict(format!("removal of container {reference} is already in progress"));
        let _mark = container.mark_for_removal().ok_or_else(in_progress)?;
        container.interruption.notify_waiters();

        // The container is killed without the operation lock, since the handler of its end needs that lock.
        let operation = loop {
            match container.read(|record| record.state.status) {
                Status::Running if !force && container.is_paused() => {
                    return Err(Error::conflict(format!(
                        "cannot remove container \"/{}\": container is paused and must be unpaused first",
                        container.read(|record| record.name.clone())
                    )));
                }
                Status::Running if !force => {
                    return Err(Error::conflict(format!(
                        "cannot remove container \"/{}\": container is running: stop the container before removing or force remove",
                        container.read(|record| record.name.clone())
                    )));
                }
                Status::Restarting if !force => {
                    return Err(Error::conflict(format!(
                        "cannot remove container \"/{}\": container is restarting: stop the container before removing or force remove",
                        container.read(|record| record.name.clone())
                    )));
                }
                Status::Restarting => self.cancel_restart(&container),
                Status::Running => {
                    container.update_or_retry(false, |record| record.manually_stopped = true);
                    self.kill_running(&container).await?;
                }
                // An earlier removal was interrupted, or it holds the lock that is taken below.
                Status::Created | Status::Exited | Status::Removing => {}
            }

            let operation = container.begin_operation().await?;
            if container.progress.borrow().removed {
                // The container was removed automatically when it ended.
                return Ok(());
            }
            // A start that was in progress may have come first.
            if !container.read(Record::is_running) {
                break operation;
            }
        };

        self.remove_stopped(&container, volumes).await?;
        drop(operation);
        Ok(())
    }

    /// Removes a container that does not run. The caller holds its operation lock. This continues after errors and
    /// returns the first one.
    pub(crate) async fn remove_stopped(
        &self,
        container: &Arc<Container>,
        volumes: bool,
    ) -> Result<()> {
        // If the daemon dies in between, this status makes the next one finish the removal.
        let record =
            container.update_or_retry(false, |record| record.state.status = Status::Removing);

        // The agent finds a task's anonymous volumes only through its container.
        let volumes = volumes || record.is_named_after_task();
        let network = self.inner.networking.detach(container).await;
        // A `docker cp` may still use the files that are removed next.
        container.copies.end().await;
        let files = aside(|| self.remove_files(container, &record, volumes));

        self.inner.containers.remove(&container.id);
        self.volumes().unmount_plugin_volumes(container.id.as_str()).await;
        if volumes {
            self.volumes()
                .remove_plugin_volumes(record.id.as_str(), &record.config, &record.host)
                .await;
        }
        self.inner.execs.forget(&container.id);
        self.drop_removed_images();
        self.networks().release_swarm_networks(record.networks.keys().cloned().collect()).await;

        container.publish(&self.inner.events, "destroy", &[]);
        container.progress.send_modify(|progress| {
            progress.running = false;
            progress.removed = true;
        });
        network.and(files)
    }

    fn remove_files(&self, container: &Container, record: &Record, volumes: bool) -> Result<()> {
        let overlay =
            self.inner.mounts.unmount_images(record).and_then(|()| container.overlay.remove());
        self.inner.machine.cgroups.remove(&container.cgroup);
        self.inner.mounts.remove_memory_files(&container.id);
        let _ = fs::remove_dir_all(&container.bundle);
        let volume = self.inner.mounts.release_volumes(record, volumes);
        let directory = remove_directory(&container.directory);
        let directory = directory.map_err(io_error(container.directory.display()));
        overlay.and(volume).and(directory)
    }

    /// Removes the rest of images that were removed by force, which was kept only for their containers.
    pub(crate) fn drop_removed_images(&self) {
        if let Err(error) = self.inner.images.drop_removed(&|image| self.image_users(image)) {
            tracing::warn!(%error, "removing the layers of a removed image failed; retrying after the next removal");
        }
    }
}

/// Removes a container's directory, and the record last, so that a daemon that finds the record finishes the removal.
fn remove_directory(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)?.flatten().filter(|entry| entry.file_name() != FILE) {
        // If this fails, removing the directory below reports it.
        let _ = fs::remove_file(entry.path());
    }
    fs::remove_dir_all(directory)
}
