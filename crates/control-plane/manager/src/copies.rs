//! The gRPC service `Copies`, behind the commands of `swarm volume`. It asks the nodes for their volumes, lets the crate
//! `slot-copies` decide, and sends the errands that follow. `sweeper` removes what nobody needs, and `standby` keeps
//! the standby copies up to date.

mod standby;
mod sweeper;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::StreamExt as _;
use swarm_ca::Role;
use swarm_dispatcher::{Dispatcher, authorizer};
use swarm_proto::copies::{
    Done, ListRequest, Listing, RemoveRequest, Trial, TrialRequest, UseRequest, UseResponse,
    copies_server,
};
use swarm_proto::id::new_id;
use swarm_proto::reports::{ObservedNode, ReturnedCopy};
use swarm_proto::v1::{Node, Service};
use swarm_slot_copies::leader::copies::{
    CopyError, Holdings, NodeErrand, Scope, Surveys, end_of_trial, surveys_for,
};
use swarm_store::{Store, Tables};
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};
use tracing::{debug, info};

use crate::failure::Failure;
use crate::leases::Leases;
use crate::overlays::hostname;
use crate::tunnels::Tunnels;

/// A node has 5 s to accept an errand, and measures its volumes for at most 8 s.
const SURVEY_MAX: Duration = Duration::from_secs(15);
const SURVEYS_AT_ONCE: usize = 256;
/// How long a node may take to stage or remove a copy. Other commands wait meanwhile.
const CHANGE_MAX: Duration = Duration::from_mins(5);

/// The service. Clones share it.
#[derive(Clone)]
pub(crate) struct Copies {
    store: Store,
    dispatcher: Dispatcher,
    tunnels: Tunnels,
    leases: Leases,
    /// Held from a survey until the change that follows from it, so that no copy is removed while it becomes current.
    changing: Arc<Mutex<()>>,
    turns: Arc<standby::Turns>,
}

impl Copies {
    pub(crate) fn new(
        store: Store,
        dispatcher: Dispatcher,
        tunnels: Tunnels,
        leases: Leases,
    ) -> Self {
        Self { store, dispatcher, tunnels, leases, changing: Arc::default(), turns: Arc::default() }
    }

    fn authorized<T>(&self, request: Request<T>) -> Result<T, Status> {
        authorizer(&self.store.view())?.require_caller(&request, &[Role::Manager])?;
        Ok(request.into_inner())
    }

    /// The answers of the nodes that may have copies, and the IDs of those that gave none.
    async fn survey(&self, scope: Scope<'_>, measures: bool) -> (Surveys, Vec<String>) {
        let reported = self.dispatcher.reported(|report| &report.marked_volumes);
        let errands = surveys_for(&self.store.view(), &reported, scope, measures);
        let ask = |errand: NodeErrand| async move {
            let node_id = errand.node_id.clone();
            (node_id, tokio::time::timeout(SURVEY_MAX, self.tunnels.run_errand(errand)).await)
        };
        let mut answers = futures::stream::iter(errands).map(ask).buffer_unordered(SURVEYS_AT_ONCE);
        let (mut surveys, mut silent) = (Surveys::new(), Vec::new());
        while let Some((node_id, answer)) = answers.next().await {
            match answer {
                Ok(Ok(volumes)) => drop(surveys.insert(node_id, volumes)),
                _ => silent.push(node_id),
            }
        }
        (surveys, silent)
    }

    async fn change(&self, errand: NodeErrand) -> Result<(), Status> {
        let outcome = tokio::time::timeout(CHANGE_MAX, self.tunnels.run_errand(errand)).await;
        outcome
            .map_err(|_| Status::deadline_exceeded("the node has not finished in time"))?
            .map(drop)
    }

    async fn switch(self, request: UseRequest) -> Result<UseResponse, Status> {
        let _changing = self.changing.lock().await;
        let (surveys, _) = self.survey(Scope::around(&request.slot), false).await;
        let switch = Holdings::new(&self.store.view(), &surveys).switch(
            &request,
            &new_id(),
            SystemTime::now(),
        );
        let switch = switch.map_err(refusal)?;
        if let Some(staging) = switch.staging.clone() {
            self.change(staging).await?;
        }
        self.store
            .update_for_client(|transaction| {
                let writes =
                    switch.writes(transaction.tables(), transaction.now()).map_err(refusal)?;
                writes
                    .into_iter()
                    .try_for_each(|write| transaction.write(write))
                    .map_err(Failure::from)
            })
            .await?;
        info!(
            slot = request.slot,
            copy = request.copy_id,
            replaced = switch.response.replaced_id,
            "a user has replaced the data of a slot"
        );
        if let Some(cleanup) = switch.cleanup
            && let Err(status) = self.change(cleanup).await
        {
            debug!(%status, "the rest of a restored backup stays for now");
        }
        Ok(switch.response)
    }
}

#[swarm_base::boxed]
impl copies_server::Copies for Copies {
    async fn list(&self, request: Request<ListRequest>) -> Result<Response<Listing>, Status> {
        let ListRequest { service } = self.authorized(request)?;
        let scope = if service.is_empty() { Scope::All } else { Scope::Service(&service) };
        let (surveys, silent) = self.survey(scope, true).await;
        let tables = self.store.view();
        let usable = swarm_repository::UsableBackups::new(&tables);
        let backups = |slot: &str| usable.of(slot);
        let mut listing =
            Holdings::new(&tables, &surveys).listing(scope, SystemTime::now(), backups);
        if !service.is_empty()
            && listing.slots.is_empty()
            && tables.by_name::<Service>(&service).is_none()
        {
            return Err(refusal(CopyError::NoService(service)));
        }
        let silent = silent.iter().filter_map(|id| tables.get::<Node>(id));
        listing.silent_hostnames = silent.map(|node| hostname(node).to_owned()).collect();
        listing.silent_hostnames.sort();
        Ok(Response::new(listing))
    }

    async fn r#use(&self, request: Request<UseRequest>) -> Result<Response<UseResponse>, Status> {
        // A client that goes away must not leave a staged copy, whose ID it does not know.
        let switch = tokio::spawn(self.clone().switch(self.authorized(request)?));
        switch.await.map_err(|_| Status::internal("the switch was interrupted"))?.map(Response::new)
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<Done>, Status> {
        let RemoveRequest { copy_id } = self.authorized(request)?;
        let _changing = self.changing.lock().await;
        let (surveys, _) = self.survey(Scope::All, false).await;
        let removal =
            Holdings::new(&self.store.view(), &surveys).removal(&copy_id).map_err(refusal)?;
        self.change(removal).await?;
        info!(copy = copy_id, "a user has removed a copy");
        Ok(Response::new(Done {}))
    }

    async fn begin_trial(&self, request: Request<TrialRequest>) -> Result<Response<Trial>, Status> {
        let request = self.authorized(request)?;
        let (surveys, _) = self.survey(Scope::around(&request.slot), false).await;
        let trial = Holdings::new(&self.store.view(), &surveys).trial(&request, &new_id());
        let (trial, errand) = trial.map_err(refusal)?;
        // A copy takes as long as the data is large. The client can cancel it.
        self.tunnels.run_errand(errand).await?;
        Ok(Response::new(trial))
    }

    async fn end_trial(&self, request: Request<Trial>) -> Result<Response<Done>, Status> {
        let trial = self.authorized(request)?;
        self.change(end_of_trial(&trial.node_id, &trial.service_name).map_err(refusal)?).await?;
        Ok(Response::new(Done {}))
    }
}

/// The data that nodes have brought back. Takes from their reports what is only for the leader.
pub(crate) fn take_returned(tables: &Tables, nodes: &mut [ObservedNode]) -> Vec<ReturnedCopy> {
    let reported = nodes.iter_mut().filter_map(|node| {
        let report = node.report.as_mut()?;
        report.trial_volumes.clear();
        Some((node.node_id.clone(), std::mem::take(&mut report.marked_volumes)))
    });
    Holdings::new(tables, &reported.collect()).returned()
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
fn refusal(error: CopyError) -> Status {
    match error {
        CopyError::Unknown(_) | CopyError::NoService(_) => Status::not_found(error.to_string()),
        _ => Status::failed_precondition(error.to_string()),
    }
}
