//! The gRPC service `Releases`, and the leader's duty to carry releases out. `swarm_orchestrator::release` decides.

mod files;
mod networks;
mod placement;
mod ports;
mod submission;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use swarm_orchestrator::release::{self, Leader, Refusal, Rerun, history};
use swarm_proto::releases::release::State;
use swarm_proto::releases::{
    Content, History, ListRequest, Release, ReleaseRef, Submission, releases_server,
};
use swarm_proto::reports::NodeReport;
use swarm_proto::v1::ServiceSpec;
use swarm_store::{Commit, Error, Kind, Transaction, releases};
use tonic::{Request, Response, Status};
use tracing::{info, warn};

use super::{Control, service};
use crate::failure::Failure;

/// How often running releases are looked at. Each step of a release may begin this much later than it could.
const PAUSE_MIN: Duration = Duration::from_millis(40);
/// A look blocks the store's other writers, so the pause is at least this many times as long as the look.
const PAUSE_FACTOR: u32 = 10;
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[swarm_base::boxed]
impl releases_server::Releases for Control {
    async fn submit(&self, request: Request<Submission>) -> Result<Response<Release>, Status> {
        let submission = self.admit(request)?;
        Ok(Response::new(submission::submit(self, submission).await?))
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<History>, Status> {
        let ListRequest { stack, number, with_baseline } = self.admit(request)?;
        let tables = self.store.view();
        let releases = match number {
            0 => releases::of_stack(&tables, &stack),
            _ => vec![
                releases::get(&tables, &stack, number).ok_or_else(|| missing(&stack, number))?,
            ],
        };
        let baseline = with_baseline.then(|| history::baseline(&tables, &stack).into_values());
        Ok(Response::new(History { releases, baseline: baseline.into_iter().flatten().collect() }))
    }

    async fn get_content(&self, request: Request<ReleaseRef>) -> Result<Response<Content>, Status> {
        let ReleaseRef { stack, number } = self.admit(request)?;
        let content = releases::content(&self.store.view(), &stack, number);
        content.map(Response::new).ok_or_else(|| missing(&stack, number))
    }

    async fn stop(&self, request: Request<ReleaseRef>) -> Result<Response<Release>, Status> {
        let ReleaseRef { stack, number } = self.admit(request)?;
        let stopped = self.store.transact_for_client(|transaction| {
            let stored = releases::get(transaction, &stack, number);
            let mut release = stored.ok_or_else(|| missing(&stack, number))?;
            if release.state() == State::Running && !release.is_stopping {
                release.is_stopping = true;
                release::put(transaction, &release)?;
            }
            Ok::<_, Failure>(release)
        });
        Ok(Response::new(stopped.await?))
    }
}

fn missing(stack: &str, number: u64) -> Status {
    Status::not_found(format!("the stack {stack} has no release {number}"))
}

impl Leader for Control {
    fn report(&self, node_id: &str) -> Option<NodeReport> {
        self.measurements.as_ref()?.dispatcher.report_of(node_id)
    }

    fn time_in_office(&self) -> Duration {
        self.term_began.map_or(Duration::ZERO, |began| began.elapsed())
    }

    fn put_service(
        &self,
        transaction: &mut Transaction<'_>,
        spec: ServiceSpec,
        rerun: Rerun,
    ) -> Result<Vec<String>, Refusal> {
        service::put_for_release(transaction, spec, rerun)
            .map_err(|failure| Refusal(Status::from(failure).message().to_owned()))
    }
}

impl Control {
    /// Carries out releases until the future is dropped.
    pub(crate) async fn run_releases(&self) {
        let leader = Self { term_began: Some(Instant::now()), ..self.clone() };
        let (tables, mut watch) = self.store.view_and_watch(&[Kind::Resource]);
        let mut running = running_among(releases::all(&tables));
        loop {
            let mut pause = PAUSE_MIN;
            for (stack, number) in running.clone() {
                match leader.advance(&stack, number).await {
                    Ok((true, took)) => pause += took * PAUSE_FACTOR,
                    Ok((false, _)) => {
                        info!(stack, number, "a release has ended");
                        running.remove(&(stack, number));
                    }
                    Err(error) => {
                        warn!(stack, number, %error, "failed to advance a release");
                        pause = RETRY_DELAY;
                    }
                }
            }
            let due = tokio::time::sleep(pause);
            tokio::pin!(due);
            let count = running.len();
            while running.len() == count {
                tokio::select! {
                    () = &mut due, if count > 0 => break,
                    commit = watch.next() => running.extend(running_in(&commit)),
                }
            }
        }
    }

    /// Returns whether the release still runs, and how long it has blocked other writers.
    async fn advance(&self, stack: &str, number: u64) -> Result<(bool, Duration), Error> {
        let advanced = self.store.update(|transaction| {
            let start = Instant::now();
            Ok((release::advance(transaction, self, stack, number)?, start.elapsed()))
        });
        advanced.await
    }
}

fn running_in(commit: &Commit) -> BTreeSet<(String, u64)> {
    if commit.resync {
        running_among(releases::all(&commit.tables))
    } else {
        running_among(commit.changes.iter().filter_map(releases::stored_by))
    }
}

fn running_among(releases: impl IntoIterator<Item = Release>) -> BTreeSet<(String, u64)> {
    let running = releases.into_iter().filter(|release| release.state() == State::Running);
    running.map(|release| (release.stack, release.number)).collect()
}
