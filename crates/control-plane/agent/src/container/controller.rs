//! Runs one task as one container: creates, starts, watches, stops and removes it through the engine.
//!
//! Mirrors moby's `daemon/cluster/executor/container/controller.go`.

mod dead_socket;
mod failure;
mod health;
mod image_volumes;
mod logs;
mod one_off;
mod partners;
mod prerequisites;
mod project_data;
mod start;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bollard_stubs::models::{ContainerCreateBody, ContainerInspectResponse, ContainerState};
use swarm_base::ErrorClass;
use swarm_blocking::user_path::is_unanswered;
use swarm_csi::NodeVolumes;
use swarm_engine::{Engine, Fitness, Need, StopOptions, TaskNeeds};
use swarm_mixed_overlay::MixedOverlays;
use swarm_proto::id::TaskId;
use swarm_proto::reports::NodeReport;
use swarm_proto::v1::{
    ContainerStatus, ImageRequest, LogSubscriptionOptions, PortConfig, PortStatus, Task,
    TaskPolicy, TaskReason, VolumeReport,
};
use tokio::sync::{Mutex, OnceCell};
use tracing::debug;

use super::cluster_volumes::{self, TaskVolumes};
use super::expand::{Machine, expand};
use super::images::{Purpose, TaskImages};
use super::local_volumes::{JobData, LocalVolumes, SlotVolumes, StateRequests, Turn};
use super::observer::TaskObserver;
use super::primary::Candidate;
use super::proxy::{self, Proxies};
use super::spec::{container_name, create_body, published_ports};
use super::{access, api_socket, dashboard, files, namespaces, needs, networks, readiness};
use crate::controller::{Controller, ControllerError, LogSink, Progress};
use crate::dependencies::Dependencies;
use crate::remarks::Remarks;

/// How often to look for a state that no event announces.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Controls the container of one task.
pub(crate) struct ContainerController {
    engine: Engine,
    overlays: MixedOverlays,
    images: TaskImages,
    task: Arc<Task>,
    name: String,
    machine: Machine,
    dependencies: Arc<Dependencies>,
    needs: TaskNeeds,
    volumes: TaskVolumes,
    /// `None` if the leader has no orders for the task's local volumes.
    slot_volumes: Option<Box<SlotVolumes>>,
    /// `None` unless the task backs up or restores data.
    job_data: Option<Box<JobData>>,
    /// Fetched only once: the preparation is repeated for each step of a move, during which the slot may be down.
    image_id: OnceCell<String>,
    /// Why the task's templates can't be expanded, if they can't.
    template_error: Option<swarm_template::Error>,
    /// Held during changes to the container. A change continues even if its caller is cancelled, and the next one waits
    /// for it. Requests are served in order.
    changing: Arc<Mutex<()>>,
    is_withdrawn: AtomicBool,
    /// The start is repeated after each report while the task is not ready, and must not revive the container.
    is_started: Arc<AtomicBool>,
    /// A patient task that has been healthy is treated like any other, even if it is not ready yet.
    was_healthy: AtomicBool,
    readiness: Option<readiness::Monitor>,
    candidate: Option<Box<Candidate>>,
    proxies: Option<Proxies>,
    policy: TaskPolicy,
    remarks: Remarks,
    observer: parking_lot::Mutex<TaskObserver>,
}

impl ContainerController {
    pub(crate) fn new(
        engine: Engine,
        overlays: MixedOverlays,
        images: TaskImages,
        mut task: Task,
        machine: &Machine,
        dependencies: Arc<Dependencies>,
        volumes: NodeVolumes,
    ) -> Self {
        let template_error = expand(&mut task, machine).err();
        let name = container_name(&task);
        Self {
            needs: needs::declare(&engine, &task),
            engine,
            overlays,
            images,
            name,
            machine: machine.clone(),
            dependencies,
            readiness: readiness::Monitor::new(&task),
            candidate: Candidate::new(&task).map(Box::new),
            policy: TaskPolicy::default(),
            proxies: None,
            remarks: Remarks::default(),
            observer: Default::default(),
            is_started: Arc::default(),
            was_healthy: AtomicBool::new(false),
            volumes: TaskVolumes::new(volumes, &task),
            slot_volumes: None,
            job_data: None,
            image_id: OnceCell::new(),
            task: Arc::new(task),
            template_error,
            changing: Arc::default(),
            is_withdrawn: AtomicBool::new(false),
        }
    }

    /// Sets the privileges and devices that the task may have.
    pub(crate) fn allowing(self, policy: TaskPolicy) -> Self {
        Self { policy, ..self }
    }

    /// Lets the task run the HTTP proxy, if it is meant to.
    pub(crate) fn among(self, proxies: &Proxies) -> Self {
        Self {
            proxies: swarm_task_rules::proxy::is_proxy(&self.task).then(|| proxies.clone()),
            ..self
        }
    }

    /// Lets the task follow the leader's orders for its local volumes.
    pub(crate) fn with_local_volumes(
        self,
        volumes: &LocalVolumes,
        state: Option<&StateRequests>,
    ) -> Self {
        let slot_volumes = SlotVolumes::new(volumes, &self.task, &self.remarks).map(Box::new);
        let job_data = JobData::new(volumes, &self.task, state, &self.remarks).map(Box::new);
        Self { slot_volumes, job_data, ..self }
    }

    async fn inspect(&self) -> Option<ContainerInspectResponse> {
        self.engine.inspect(&self.name).ok()
    }

    async fn state(&self) -> Option<ContainerState> {
        self.inspect().await?.state
    }

    /// Whether the container runs or is paused.
    async fn runs(&self) -> bool {
        self.state().await.is_some_and(|state| state.running == Some(true))
    }
}

async fn create(
    engine: Engine,
    task_id: TaskId,
    name: String,
    image_id: String,
    mut body: ContainerCreateBody,
) -> Result<(), ControllerError> {
    if body.stop_timeout.is_none() {
        // Docker's default of 10 s for tasks without a grace period.
        body.stop_timeout = Some(10);
    }
    match engine.create_from(Some(&image_id), None, Some(name.clone()), body).await {
        Ok(created) => {
            debug!(task.id = &*task_id, container.id = created.id, "container created");
            Ok(())
        }
        // The container was created before the daemon restarted or the caller was cancelled.
        Err(error) if error.class() == ErrorClass::Conflict && engine.inspect(&name).is_ok() => {
            Ok(())
        }
        Err(error) if is_unanswered(&error) => Err(ControllerError::temporary(error.to_string())),
        Err(error) => Err(ControllerError::Fatal(
            failure::reason(&error).unwrap_or_default(),
            error.to_string(),
        )),
    }
}

#[swarm_base::boxed]
impl Controller for ContainerController {
    async fn prepare(&self) -> Result<Progress, ControllerError> {
        if let Some(error) = &self.template_error {
            return Err(fatal(error));
        }
        self.check_networks()?;
        self.check_volume_owners()?;
        let mut body = create_body(&self.task).map_err(|error| fatal(&error))?;
        let host = body.host_config.get_or_insert_default();
        access::grant(&self.task, &self.policy, host).map_err(|error| fatal(&error))?;
        api_socket::add(host, &self.task, &self.engine.config().exec_root);
        if self.proxies.is_some() {
            proxy::container::complete(&mut body, &self.engine.config().shim_exe);
            let score = &mut body.host_config.get_or_insert_default().oom_score_adj;
            *score = score.filter(|it| *it != 0).or(Some(self.engine.essential_oom_score()));
        }
        dashboard::complete(&mut body, &self.task, self.engine.config());
        if let Some(job) = &self.job_data {
            Box::pin(job.complete(&mut body)).await?;
        }
        let targets = files::targets(&self.task).map_err(|error| fatal(&error))?;
        let image_id = self.image_id.get_or_try_init(|| self.fetch()).await?.clone();
        namespaces::join(&self.engine, &self.task, &mut body)
            .map_err(|absent| ControllerError::temporary(absent.to_string()))?;
        let volumes = self.volumes.acquire(&self.task).await?;
        cluster_volumes::add(body.host_config.get_or_insert_default(), &self.task, volumes)?;
        let turn = match &self.slot_volumes {
            Some(volumes) => volumes.prepare().await?,
            None => Turn::Proceed(None),
        };
        let Turn::Proceed(reservation) = turn else { return Ok(Progress::Partial) };
        let engine = self.engine.clone();
        let task_id = self.task.id.clone();
        self.run_to_completion(create(engine, task_id.into(), self.name.clone(), image_id, body))
            .await?;
        if let Some(volumes) = &self.slot_volumes {
            volumes.record(reservation.as_ref()).await?;
        }
        self.engine.declare_memory_files(&self.name, targets).map_err(|error| fatal(&error))?;
        Ok(Progress::Done)
    }

    async fn start(&self) -> Result<Progress, ControllerError> {
        let result = self.start_until_verdict().await;
        // Nothing else would stop the container of a task that has failed, and it would keep the slot's volumes.
        if matches!(result, Err(ControllerError::Fatal(..))) && self.runs().await {
            self.shutdown().await?;
        }
        result
    }

    async fn wait(&self) -> Result<Progress, ControllerError> {
        if self.engine.has_dead_socket(&self.name) && self.task.job_iteration.is_none() {
            return Box::pin(self.replace_dead_socket()).await;
        }
        if let Some(proxies) = &self.proxies {
            // An earlier daemon may have started the task, which has its routes already.
            drop(proxies.feed(&self.engine, &self.task));
        }
        self.job_data.iter().for_each(|job| job.attend());
        if namespaces::has_partner(&self.task) {
            return Box::pin(self.watch_with_partners()).await;
        }
        self.watch_attended().await
    }

    async fn shutdown(&self) -> Result<(), ControllerError> {
        self.set_ready(false).await?;
        self.overlays.await_withdrawal(&self.task.id).await;
        self.engine.interrupt_start(&self.name);
        let engine = self.engine.clone();
        let name = self.name.clone();
        self.run_to_completion(async move {
            match engine.stop(&name, &StopOptions::default()).await {
                Ok(()) => Ok(()),
                Err(error) if gone_or_stopped(&error) => Ok(()),
                Err(error) => Err(ControllerError::temporary(error.to_string())),
            }
        })
        .await
    }

    async fn remove(&self) -> Result<(), ControllerError> {
        // The removal would wait for a start that is stuck, or for a stop that is in its grace period.
        self.engine.interrupt_start(&self.name);
        let _ = self.engine.kill(&self.name, None).await;
        let engine = self.engine.clone();
        let name = self.name.clone();
        self.run_to_completion(async move {
            match engine.remove(&name, true, true).await {
                Ok(()) => Ok(()),
                Err(error) if gone_or_stopped(&error) => Ok(()),
                Err(error) => Err(ControllerError::temporary(error.to_string())),
            }
        })
        .await
    }

    async fn fetch_next_image(
        &self,
        request: &ImageRequest,
        remarks: &Remarks,
    ) -> Result<(), ControllerError> {
        let purpose = Purpose::PredecessorId(self.task.id.clone());
        needs::add_image(&self.needs, request);
        let image = self.images.fetch(purpose, request, remarks).await?;
        self.needs.add(Need::Image(image.id));
        Ok(())
    }

    async fn complaints(&self) -> Option<TaskReason> {
        self.complaints_of_run().await
    }

    fn forget_start(&self) {
        self.is_started.store(false, Ordering::Relaxed);
        self.was_healthy.store(false, Ordering::Relaxed);
        self.is_withdrawn.store(false, Ordering::Relaxed);
        self.candidate.iter().for_each(|candidate| candidate.forget());
    }

    fn release(&self) {
        self.needs.end();
        self.volumes.release(&self.task);
        self.slot_volumes.iter().for_each(|volumes| volumes.release());
        self.job_data.iter().for_each(|job| job.discard());
    }

    fn follow_volume_order(&self, task: &Task) {
        self.slot_volumes.iter().for_each(|volumes| volumes.update(task));
    }

    fn volume_report(&self) -> Option<VolumeReport> {
        if let Some(job) = &self.job_data {
            return job.report();
        }
        let report = self.slot_volumes.as_ref().and_then(|volumes| volumes.report());
        report.or_else(|| image_volumes::report(&self.engine, &self.task, &self.name))
    }

    async fn container_status(&self) -> Option<ContainerStatus> {
        let container = self.inspect().await?;
        let state = container.state.unwrap_or_default();
        Some(ContainerStatus {
            container_id: container.id.unwrap_or_default(),
            pid: i32::try_from(state.pid.unwrap_or_default()).unwrap_or_default(),
            exit_code: i32::try_from(state.exit_code.unwrap_or_default()).unwrap_or(-1),
        })
    }

    async fn usage(&self, counts_connections: bool) -> Option<swarm_engine::Usage> {
        let engine = self.engine.clone();
        let name = self.name.clone();
        let usage = tokio::task::spawn_blocking(move || engine.usage(&name, counts_connections));
        match usage.await.ok()? {
            Err(error) if error.class() != ErrorClass::NotFound => {
                tracing::warn!(task.id = self.task.id, %error, "failed to measure a task");
                None
            }
            usage => usage.ok().flatten(),
        }
    }

    fn observe(&self, report: &mut NodeReport) {
        self.observer.lock().observe(&self.engine, &self.task, &self.name, report);
    }

    async fn port_status(&self) -> Option<PortStatus> {
        let settings = self.inspect().await?.network_settings?;
        let ports: Vec<PortConfig> = published_ports(&settings.ports.unwrap_or_default());
        (!ports.is_empty()).then_some(PortStatus { ports })
    }

    async fn dns_names(&self) -> Vec<String> {
        let has_names = networks::has_names(&self.task);
        let container = if has_names { self.inspect().await } else { None };
        let Some(container) = container else { return Vec::new() };
        let short_id = format!("{:.12}", container.id.unwrap_or_default());
        let hostname = container.config.and_then(|config| config.hostname);
        let hostname = hostname.filter(|name| *name != short_id);
        [self.name.clone(), short_id].into_iter().chain(hostname).collect()
    }

    fn is_withdrawn(&self) -> bool {
        self.is_withdrawn.load(Ordering::Relaxed)
    }

    fn remarks(&self) -> Remarks {
        self.remarks.clone()
    }

    fn readiness_problem(&self) -> Option<String> {
        self.readiness.as_ref()?.problem()
    }

    fn report_primary(&self) -> bool {
        self.candidate.as_ref().is_some_and(|candidate| candidate.report())
    }

    async fn logs(
        &self,
        options: LogSubscriptionOptions,
        sink: LogSink,
    ) -> Result<(), ControllerError> {
        self.send_logs(options, sink).await
    }
}

impl ContainerController {
    /// Runs an operation that must complete even if its caller is cancelled. Waits for earlier ones first.
    async fn run_to_completion(
        &self,
        work: impl Future<Output = Result<(), ControllerError>> + Send + 'static,
    ) -> Result<(), ControllerError> {
        let guard = self.changing.clone().lock_owned().await;
        let work = async move {
            let result = work.await;
            drop(guard);
            result
        };
        match tokio::spawn(work).await {
            Ok(result) => result,
            Err(_) => Err(ControllerError::temporary("the engine was interrupted".to_owned())),
        }
    }

    /// Waits until the container ends, becomes unhealthy, or changes its role or its readiness. A task that starts needs
    /// the last.
    async fn watch(&self, is_starting: bool) -> Result<Progress, ControllerError> {
        // This future lives as long as the task runs, so its large parts are boxed.
        let readiness = async {
            match &self.readiness {
                Some(monitor) => {
                    Box::pin(monitor.next(&self.engine, &self.name, is_starting)).await
                }
                None => std::future::pending().await,
            }
        };
        let role = async {
            match self.candidate.as_ref().filter(|_| !is_starting) {
                Some(candidate) => Box::pin(candidate.await_change(&self.engine, &self.name)).await,
                None => std::future::pending().await,
            }
        };
        let verdict = tokio::select! {
            biased;
            verdict = self.last_verdict() => verdict,
            () = role => {
                self.set_ready(self.readiness_problem().is_none()).await?;
                return Ok(Progress::Partial);
            }
            is_ready = readiness => {
                self.set_ready(is_ready).await?;
                return Ok(if is_starting && is_ready { Progress::Done } else { Progress::Partial });
            }
        };
        Box::pin(self.follow_verdict(verdict.map_err(|error| fatal(&error))?, is_starting)).await
    }

    async fn follow_verdict(
        &self,
        verdict: Fitness,
        is_starting: bool,
    ) -> Result<Progress, ControllerError> {
        match verdict {
            Fitness::Unhealthy if is_starting => self.stop_unhealthy().await,
            Fitness::Unhealthy => {
                if self.withdraw().await? == Progress::Partial {
                    return Ok(Progress::Partial);
                }
                self.stop_unhealthy().await
            }
            Fitness::Fit | Fitness::Ended => self.end().await,
        }
    }

    /// Lets the node's own services send connections to the task, or stops that, even while no manager can be reached.
    async fn set_ready(&self, is_ready: bool) -> Result<(), ControllerError> {
        let Ok(id) = self.engine.resolve(&self.name) else { return Ok(()) };
        let is_ready = is_ready && self.candidate.as_ref().is_none_or(|it| it.is_primary());
        let changed = self.engine.networks().overlays().set_ready(id.as_str(), is_ready).await;
        changed.map_err(|error| ControllerError::temporary(error.to_string()))
    }

    /// Takes an unhealthy task out of names and virtual IPs, since its stop may take long. The first call has the status
    /// reported, and the second waits for the effect.
    async fn withdraw(&self) -> Result<Progress, ControllerError> {
        // An update must learn of this too, even if the task is on no network.
        if !self.is_withdrawn.swap(true, Ordering::Relaxed) {
            return Ok(Progress::Partial);
        }
        let Some(lease) = networks::leases(&self.task).next() else { return Ok(Progress::Done) };
        self.set_ready(false).await?;
        self.engine.networks().overlays().await_drain(&lease.network_id, lease.address).await;
        Ok(Progress::Done)
    }
}

fn gone_or_stopped(error: &swarm_base::error::Error) -> bool {
    matches!(error.class(), ErrorClass::NotFound | ErrorClass::NotModified)
}

fn fatal(error: &impl std::error::Error) -> ControllerError {
    ControllerError::fatal(error.to_string())
}

#[cfg(test)]
mod tests;
