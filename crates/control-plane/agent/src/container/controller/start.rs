//! Starts a task's container once, however often the start is cancelled and repeated.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use swarm_base::ErrorClass;
use swarm_blocking::user_path::is_unanswered;
use swarm_engine::{Engine, Fitness, MemoryFile};
use swarm_proto::ReasonKind;
use swarm_proto::v1::Task;

use super::{ContainerController, failure, fatal};
use crate::container::local_volumes::Turn;
use crate::container::networks;
use crate::controller::{ControllerError, Progress};

impl ContainerController {
    /// Starts the container unless that has been done, and waits until it is fit, is unhealthy or has ended.
    pub(super) async fn start_until_verdict(&self) -> Result<Progress, ControllerError> {
        // An update of the task cancels this call, but not a start in the engine.
        drop(self.changing.lock().await);
        if !self.is_started.load(Ordering::Relaxed) && self.launch().await? == Progress::Partial {
            return Ok(Progress::Partial);
        }
        if let Some(proxies) = &self.proxies {
            proxies.feed(&self.engine, &self.task).await;
        }
        match self.first_verdict().await.map_err(|error| fatal(&error))? {
            Fitness::Fit if self.readiness.is_some() => self.watch(true).await,
            Fitness::Fit => self.set_ready(true).await.map(|()| Progress::Done),
            Fitness::Unhealthy => self.stop_unhealthy().await,
            Fitness::Ended => self.end().await,
        }
    }

    async fn launch(&self) -> Result<Progress, ControllerError> {
        let files = self.files().await?;
        self.await_volumes().await?;
        self.await_addresses().await?;
        self.await_client().await?;
        self.supply_job().await?;
        let Turn::Proceed(reservation) = self.await_turn().await? else {
            return Ok(Progress::Partial);
        };
        Box::pin(self.prepare_project_data()).await?;
        let start = start(self.engine.clone(), self.task.clone(), self.name.clone(), files);
        let is_started = self.is_started.clone();
        self.run_to_completion(async move {
            let _reservation = reservation;
            start.await?;
            is_started.store(true, Ordering::Relaxed);
            Ok(())
        })
        .await?;
        Ok(Progress::Done)
    }
}

async fn start(
    engine: Engine,
    task: Arc<Task>,
    name: String,
    files: Vec<MemoryFile>,
) -> Result<(), ControllerError> {
    // Not earlier: the engine removes such a network as soon as no container refers to it.
    for (id, request) in networks::required(&task) {
        engine.networks().ensure_for_swarm(&id, request).await.map_err(|error| fatal(&error))?;
    }
    let runs = || engine.inspect(&name).ok().and_then(|it| it.state?.running) == Some(true);
    match engine.start_with(&name, files).await {
        Ok(()) => Ok(()),
        Err(error) if error.class() == ErrorClass::NotModified => Ok(()),
        // An earlier daemon has started the container, and a user or a backup has paused it.
        Err(error) if error.class() == ErrorClass::Conflict && runs() => Ok(()),
        Err(error) if is_unanswered(&error) => Err(ControllerError::temporary(error.to_string())),
        Err(error) => {
            let reason = failure::reason(&error).unwrap_or(ReasonKind::StartFailed.into());
            Err(ControllerError::Fatal(reason, format!("starting container failed: {error}")))
        }
    }
}
