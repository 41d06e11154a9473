//! The gRPC service `Repository`, and the leader's duty that keeps the repository's jobs. The crate `repository` decides.

use std::time::{Duration, Instant, SystemTime};

use swarm_ca::Role;
use swarm_dispatcher::authorizer;
use swarm_orchestrator::cron;
use swarm_orchestrator::release::{Rerun, name_of};
use swarm_proto::id::new_id;
use swarm_proto::repository::{
    Done, GetRequest, Overview, Run, RunRequest, Runs, SetRequest, StartRequest, repository_server,
};
use swarm_proto::v1::{Service, ServiceSpec};
use swarm_repository::password::NodePassword;
use swarm_repository::requests::{self, Refusal};
use swarm_repository::{is_in_use, overview, plan};
use swarm_store::{Kind, Tables, Transaction, Write};
use tokio::task::spawn_blocking;
use tonic::{Request, Response, Status};
use tracing::warn;

use super::service_spec::check_service_spec;
use super::{Control, service};
use crate::backup_jobs;
use crate::failure::Failure;

/// Plans depend on the time too, but not on seconds.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// A plan looks at all services, and tasks may change all the time. The pauses keep plans to a small part of a core.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_FACTOR: u32 = 20;

impl Control {
    /// Applies the repository's plans until the future is dropped.
    pub(crate) async fn run_repository(&self) {
        loop {
            // Most swarms have no repository, and need not look at each task.
            let (tables, mut watch) = self.store.view_and_watch(&[Kind::Resource]);
            if !is_in_use(&tables) {
                drop(tables);
                watch.next().await;
                continue;
            }
            drop((tables, watch));
            let (tables, mut watch) =
                self.store.view_and_watch(&[Kind::Resource, Kind::Service, Kind::Task]);
            let began = Instant::now();
            let is_settled = plan(&tables, SystemTime::now()).is_empty();
            let pause = PAUSE_MIN + began.elapsed() * PAUSE_FACTOR;
            drop(tables);
            if !is_settled && let Err(error) = self.store.update(apply_plan).await {
                warn!(
                    error = Status::from(error).message(),
                    "failed to keep the repository's jobs"
                );
            }
            // Either way it is time for the next plan.
            let _ = tokio::time::timeout(LOOK_INTERVAL, watch.next()).await;
            drop(watch);
            tokio::time::sleep(pause).await;
        }
    }

    fn authorize<T>(&self, request: Request<T>) -> Result<T, Status> {
        authorizer(&self.store.view())?.require_caller(&request, &[Role::Manager])?;
        Ok(request.into_inner())
    }

    async fn change_repository(
        &self,
        change: impl Fn(&Tables) -> Result<Vec<Write>, Refusal> + Send + Sync,
    ) -> Result<Response<Done>, Status> {
        let changed = self.store.update_for_client(|transaction| {
            let writes = change(transaction).map_err(status)?;
            write_all(transaction, writes)
        });
        changed.await?;
        Ok(Response::new(Done {}))
    }
}

#[swarm_base::boxed]
impl repository_server::Repository for Control {
    async fn get(&self, request: Request<GetRequest>) -> Result<Response<Overview>, Status> {
        self.authorize(request)?;
        Ok(Response::new(overview(&self.store.view())))
    }

    async fn set(&self, request: Request<SetRequest>) -> Result<Response<Run>, Status> {
        let request = self.authorize(request)?;
        let password = request.credentials.clone().unwrap_or_default().password;
        let derived = spawn_blocking(move || NodePassword::derive(&password)).await;
        let node_password = derived.map_err(|error| Status::internal(error.to_string()))?;
        let run = self.store.update_for_client(|transaction| {
            let now = transaction.now();
            let opening =
                requests::set(transaction, request, node_password, now, new_id).map_err(status)?;
            check_service_spec(&opening.sample, None)?;
            opening.secrets.into_iter().try_for_each(|secret| transaction.create(secret))?;
            write_all(transaction, opening.writes).map(|()| opening.run)
        });
        Ok(Response::new(run.await?))
    }

    async fn remove(&self, request: Request<GetRequest>) -> Result<Response<Done>, Status> {
        self.authorize(request)?;
        self.change_repository(requests::remove).await
    }

    async fn resume(&self, request: Request<GetRequest>) -> Result<Response<Done>, Status> {
        self.authorize(request)?;
        self.change_repository(requests::resume).await
    }

    async fn start(&self, request: Request<StartRequest>) -> Result<Response<Runs>, Status> {
        let request = self.authorize(request)?;
        let runs = self.store.update_for_client(|transaction| {
            let (writes, runs) =
                requests::start(transaction, &request, transaction.now()).map_err(status)?;
            write_all(transaction, writes).map(|()| Runs { runs })
        });
        Ok(Response::new(runs.await?))
    }

    async fn get_run(&self, request: Request<RunRequest>) -> Result<Response<Run>, Status> {
        let request = self.authorize(request)?;
        requests::run(&self.store.view(), &request.id).map(Response::new).map_err(status)
    }

    async fn end_run(&self, request: Request<RunRequest>) -> Result<Response<Done>, Status> {
        let request = self.authorize(request)?;
        self.change_repository(|tables| Ok(requests::end_run(tables, &request.id))).await
    }
}

fn apply_plan(transaction: &mut Transaction<'_>) -> Result<(), Failure> {
    let plan = plan(transaction, transaction.now());
    write_all(transaction, plan.writes)?;
    for spec in plan.jobs {
        let name = name_of(&spec).to_owned();
        if let Err(failure) = put_job(transaction, spec) {
            let status = Status::from(failure);
            warn!(job = name, error = status.message(), "failed to create a job of the repository");
            let writes =
                requests::refuse_job(transaction, &name, status.message(), transaction.now());
            write_all(transaction, writes)?;
        }
    }
    plan.starts.iter().try_for_each(|name| begin_run(transaction, name))
}

fn put_job(transaction: &mut Transaction<'_>, spec: ServiceSpec) -> Result<(), Failure> {
    let name = name_of(&spec).to_owned();
    let awaits_tick =
        transaction.by_name::<Service>(&name).is_none() && cron::of_new_job(&spec).is_some();
    service::put_for_release(transaction, spec, Rerun::Never)?;
    if awaits_tick { begin_run(transaction, &name) } else { Ok(()) }
}

fn begin_run(transaction: &mut Transaction<'_>, name: &str) -> Result<(), Failure> {
    let Some(mut job) = transaction.by_name::<Service>(name).map(|it| Service::clone(it)) else {
        return Ok(());
    };
    cron::begin_run(job.job_status.get_or_insert_default(), transaction.now());
    backup_jobs::fit_new_run(transaction, &mut job);
    Ok(transaction.update(job)?)
}

fn write_all(transaction: &mut Transaction<'_>, writes: Vec<Write>) -> Result<(), Failure> {
    Ok(writes.into_iter().try_for_each(|write| transaction.write(write))?)
}

#[expect(clippy::needless_pass_by_value, reason = "it is made for `map_err`")]
fn status(refusal: Refusal) -> Status {
    let message = refusal.to_string();
    match refusal {
        Refusal::Access(_) | Refusal::NoSlot(_) | Refusal::Kind => {
            Status::invalid_argument(message)
        }
        Refusal::NoService(_) | Refusal::NoBackup(_) | Refusal::NoRun(_) => {
            Status::not_found(message)
        }
        _ => Status::failed_precondition(message),
    }
}
