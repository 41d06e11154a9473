//! The gRPC service `Alerts`, which keeps the receivers of alerts in the store. The crate `alerts` sends to them.

use prost::Message as _;
use swarm_ca::Role;
use swarm_dispatcher::authorizer;
use swarm_proto::alerts::{
    Done, ListRequest, Receiver, Receivers, RecordRequest, RemoveRequest, alerts_server,
};
use swarm_store::{ResourceKind, Store, Tables, Transaction, Write};
use tonic::{Request, Response, Status};

use crate::failure::Failure;

const KIND: ResourceKind = ResourceKind {
    name: "swarm-alert-receiver",
    type_name: "swarm.alerts.v1.Receiver",
    description: "a receiver of alerts",
};

/// The leader calls all receivers at once, and stores what each has been told.
const RECEIVERS_MAX: usize = 20;

/// All receivers of alerts, in the order of their names.
pub fn alert_receivers(tables: &Tables) -> Vec<Receiver> {
    KIND.all(tables).into_iter().filter_map(|payload| Receiver::decode(payload).ok()).collect()
}

/// Answers the calls of the gRPC service `Alerts`.
#[derive(Clone)]
pub(crate) struct Alerts {
    pub(crate) store: Store,
}

impl Alerts {
    fn authorize<T>(&self, request: &Request<T>) -> Result<(), Status> {
        authorizer(&self.store.view())?.require_caller(request, &[Role::Manager]).map(drop)
    }

    async fn change<T>(
        &self,
        request: Request<T>,
        change: fn(&mut Transaction<'_>, T) -> Result<(), Failure>,
    ) -> Result<Response<Done>, Status> {
        self.authorize(&request)?;
        self.store.update_for_client(|it| change(it, request.into_inner())).await?;
        Ok(Response::new(Done {}))
    }
}

#[swarm_base::boxed]
impl alerts_server::Alerts for Alerts {
    async fn add(&self, request: Request<Receiver>) -> Result<Response<Done>, Status> {
        self.change(request, add).await
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<Receivers>, Status> {
        self.authorize(&request)?;
        Ok(Response::new(Receivers { receivers: alert_receivers(&self.store.view()) }))
    }

    async fn remove(&self, request: Request<RemoveRequest>) -> Result<Response<Done>, Status> {
        self.change(request, remove).await
    }

    async fn record(&self, request: Request<RecordRequest>) -> Result<Response<Done>, Status> {
        self.change(request, record).await
    }
}

fn add(transaction: &mut Transaction<'_>, receiver: Receiver) -> Result<(), Failure> {
    let name = &receiver.name;
    if KIND.get(transaction.tables(), name).is_some() {
        let message =
            format!("receiver {name} already exists; \"swarm alert rm {name}\" removes it");
        return Err(Status::already_exists(message).into());
    }
    if KIND.all(transaction.tables()).len() >= RECEIVERS_MAX {
        let message = format!("a swarm can have at most {RECEIVERS_MAX} receivers of alerts");
        return Err(Status::failed_precondition(message).into());
    }
    put(transaction, receiver)
}

fn remove(
    transaction: &mut Transaction<'_>,
    RemoveRequest { name }: RemoveRequest,
) -> Result<(), Failure> {
    if KIND.get(transaction.tables(), &name).is_none() {
        return Err(Status::not_found(format!("receiver {name} not found")).into());
    }
    Ok(transaction.write(Write::DeleteResource(KIND.id(&name)))?)
}

fn record(
    transaction: &mut Transaction<'_>,
    RecordRequest { id, ledger, error }: RecordRequest,
) -> Result<(), Failure> {
    match alert_receivers(transaction.tables()).into_iter().find(|receiver| receiver.id == id) {
        Some(old) => put(transaction, Receiver { ledger: ledger.or(old.ledger), error, ..old }),
        // The receiver was removed during the delivery.
        None => Ok(()),
    }
}

fn put(transaction: &mut Transaction<'_>, receiver: Receiver) -> Result<(), Failure> {
    let writes = KIND.put_all(transaction.tables(), &[(receiver.name.clone(), receiver)].into());
    Ok(writes.into_iter().try_for_each(|write| transaction.write(write))?)
}
