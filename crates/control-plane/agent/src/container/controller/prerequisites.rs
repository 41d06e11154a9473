//! What a task needs before its container can start: its image, files, volumes and addresses.
//!
//! An earlier daemon may have started the container, which then has all of these already.

use swarm_engine::{MemoryFile, Need};
use swarm_task_rules::image::image_request;

use super::{ContainerController, fatal};
use crate::container::expand::context;
use crate::container::images::Purpose;
use crate::container::local_volumes::Turn;
use crate::container::{files, networks, proxy};
use crate::controller::ControllerError;

impl ContainerController {
    /// Gets the task's image, and returns its ID. The fetch stops with its caller.
    pub(super) async fn fetch(&self) -> Result<String, ControllerError> {
        if swarm_task_rules::proxy::runs_own_executable(&self.task) {
            let id = proxy::container::image(&self.engine).await.map_err(|error| fatal(&error))?;
            self.needs.add(Need::Image(id.clone()));
            return Ok(id);
        }
        let request = self.task.spec.as_deref().and_then(image_request).unwrap_or_default();
        let purpose = Purpose::TaskId(self.task.id.clone());
        let image = self.images.fetch(purpose, &request, &self.remarks).await?;
        // The image may have come without its name, or lose it before the container is created.
        self.needs.add(Need::Image(image.id.clone()));
        self.remarks.image(image.clone());
        Ok(image.id)
    }

    /// The secrets and configs for a start. A container that an earlier daemon started has them already.
    pub(super) async fn files(&self) -> Result<Vec<MemoryFile>, ControllerError> {
        match files::contents(&self.task, &context(&self.task, &self.machine), &self.dependencies) {
            Err(_) if self.runs().await => Ok(Vec::new()),
            files => files,
        }
    }

    /// Waits until the task's cluster volumes are mounted: the machine may have restarted since the task was prepared.
    pub(super) async fn await_volumes(&self) -> Result<(), ControllerError> {
        if self.task.volumes.is_empty() || self.runs().await {
            return Ok(());
        }
        self.volumes.acquire(&self.task).await.map(drop)
    }

    /// Waits until the task may use its slot's local volumes. A container that runs has them already.
    pub(super) async fn await_turn(&self) -> Result<Turn, ControllerError> {
        let Some(volumes) = &self.slot_volumes else { return Ok(Turn::Proceed(None)) };
        if self.runs().await {
            return Ok(Turn::Proceed(None));
        }
        volumes.await_turn(&self.name).await
    }

    /// Gives a backup or a restore its data. A container that runs has it already.
    pub(super) async fn supply_job(&self) -> Result<(), ControllerError> {
        let Some(job) = &self.job_data else { return Ok(()) };
        if self.runs().await {
            job.attend();
            return Ok(());
        }
        Box::pin(self.images.fetch_for_backup(&self.task, &self.remarks)).await;
        Box::pin(job.supply()).await
    }

    pub(super) fn check_volume_owners(&self) -> Result<(), ControllerError> {
        let mounts = self.task.container().into_iter().flat_map(|container| &container.mounts);
        for volume in mounts.flat_map(|mount| self.engine.volumes().local().inspect(&mount.source))
        {
            if let Some(stack) = swarm_task_rules::confinement::foreign_stack(
                &self.task,
                &volume.name,
                &volume.labels,
            ) {
                return Err(fatal(&swarm_base::error::Error::invalid(format!(
                    "volume {} belongs to the stack {stack}, so a deployer's service can't mount it",
                    volume.name
                ))));
            }
        }
        Ok(())
    }

    /// A stock leader does not know what our nodes lack. If they reject a task, it soon prefers other nodes.
    pub(super) fn check_networks(&self) -> Result<(), ControllerError> {
        self.overlays
            .refusal(&self.task)
            .map_or(Ok(()), |refusal| Err(ControllerError::fatal(refusal)))
    }

    /// Waits until the node can connect the task to its overlay networks. A container that runs is connected already.
    pub(super) async fn await_addresses(&self) -> Result<(), ControllerError> {
        for lease in networks::leases(&self.task) {
            if self.runs().await {
                break;
            }
            self.check_networks()?;
            self.overlays.await_names(&lease.network_id).await;
            let confirmed = self
                .engine
                .networks()
                .overlays()
                .await_address(&lease.network_id, lease.address)
                .await;
            confirmed.map_err(|error| ControllerError::temporary(error.to_string()))?;
        }
        Ok(())
    }
}
