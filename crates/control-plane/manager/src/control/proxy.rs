//! The gRPC service `Admin` of the HTTP proxy.

use std::sync::Arc;

use swarm_ca::Role;
use swarm_dispatcher::authorizer;
use swarm_orchestrator::revise;
use swarm_proto::proxy::{Done, EnableRequest, RetryRequest, RotateKeysRequest, admin_server};
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Node, Service};
use swarm_sites::admission::{RouteError, settle};
use swarm_sites::commands::{self, CommandError};
use swarm_sites::{routes, service as proxy, settings};
use swarm_store::{Object as _, Tables, Transaction};
use swarm_task_rules::level::ManagerFeature;
use swarm_task_rules::placement::constraint;
use swarm_task_rules::proxy::SERVICE;
use tonic::{Request, Response, Status};

use super::service_spec::{check_networks, check_service_spec};
use super::{Control, service};
use crate::failure::Failure;
use crate::level;

#[swarm_base::boxed]
impl admin_server::Admin for Control {
    async fn enable(&self, request: Request<EnableRequest>) -> Result<Response<Done>, Status> {
        authorizer(&self.store.view())?.require_caller(&request, &[Role::Manager])?;
        self.store.update_for_client(|transaction| enable(transaction, request.get_ref())).await?;
        let tables = self.store.view();
        let mut warnings = Vec::new();
        if !settings::read(&tables).accepts_terms {
            warnings.push(RouteError::Terms.to_string());
        }
        // One transaction may be too small for all services.
        for service in Vec::from_iter(routes::labelled(&tables)) {
            let warning =
                self.store.update_for_client(|transaction| route(transaction, &service.id)).await?;
            warnings.extend(warning.map(|text| format!("service {}: {text}", service.name())));
        }
        if !request.get_ref().acme_directory.is_empty() {
            warnings.extend(commands::note_on_authority(&tables));
        }
        commands::retry(&self.store, &[]).await.map_err(refusal)?;
        Ok(Response::new(Done { warnings }))
    }

    async fn retry(&self, request: Request<RetryRequest>) -> Result<Response<Done>, Status> {
        authorizer(&self.store.view())?.require_caller(&request, &[Role::Manager])?;
        commands::retry(&self.store, &request.get_ref().hosts).await.map_err(refusal)?;
        Ok(Response::new(Done::default()))
    }

    async fn rotate_keys(
        &self,
        request: Request<RotateKeysRequest>,
    ) -> Result<Response<Done>, Status> {
        authorizer(&self.store.view())?.require_caller(&request, &[Role::Manager])?;
        let warnings =
            commands::rotate_keys(&self.store, request.get_ref()).await.map_err(refusal)?;
        Ok(Response::new(Done { warnings }))
    }
}

fn refusal(error: CommandError) -> Status {
    match error {
        CommandError::Store(error) => Failure::from(error).into(),
        other => Status::invalid_argument(other.to_string()),
    }
}

fn enable(transaction: &mut Transaction<'_>, request: &EnableRequest) -> Result<(), Failure> {
    level::check_feature(transaction, ManagerFeature::Proxy, "enable the HTTP proxy")?;
    let changed = settings::changed(settings::read(transaction), request)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let constraints = changed.constraints.clone();
    let spec = proxy::spec(constraints.clone());
    check_service_spec(&spec, None)?;
    let has_constraints = !request.constraints.is_empty();
    if has_constraints {
        check_constraints(transaction, &constraints)?;
    }
    settings::write(transaction, changed)?;
    match proxy::find(transaction).cloned() {
        Some(service) if has_constraints => return constrain(transaction, service, constraints),
        Some(_) => return Ok(()),
        None => {}
    }
    if transaction.by_name::<Service>(SERVICE).is_some() {
        return Err(Status::already_exists(format!(
            "the proxy needs the name {SERVICE}, which another service has"
        ))
        .into());
    }
    service::insert(transaction, spec).map(drop)
}

/// The other nodes stop their proxies at once, so one that runs must stay.
fn check_constraints(tables: &Tables, constraints: &[String]) -> Result<(), Status> {
    let parsed = constraint::parse(constraints).unwrap_or_default();
    let active = tables
        .iter::<Node>()
        .filter(|it| !it.is_down() && it.availability() == Availability::Active);
    let chosen: Vec<_> = active.filter(|node| constraint::matches(&parsed, node)).collect();
    if chosen.is_empty() {
        return Err(Status::invalid_argument(
            "no node meets these constraints and is ready and active",
        ));
    }
    let runs_proxy = |node: &&Arc<Node>| proxy::runs_on(tables, &node.id);
    if tables.iter::<Node>().any(|node| runs_proxy(&node))
        && !chosen.iter().any(runs_proxy)
        && !parsed.is_empty()
    {
        return Err(Status::failed_precondition(
            "these constraints would stop all proxies before others run; first use --constraint none",
        ));
    }
    Ok(())
}

fn constrain(
    transaction: &mut Transaction<'_>,
    mut service: Service,
    constraints: Vec<String>,
) -> Result<(), Failure> {
    let mut spec = service.spec.clone().unwrap_or_default();
    spec.task.get_or_insert_default().placement.get_or_insert_default().constraints = constraints;
    revise::update(transaction, &mut service, spec, transaction.now());
    Ok(transaction.update(service)?)
}

/// Applies the labels of a service that is older than the proxy. Returns a warning.
fn route(transaction: &mut Transaction<'_>, id: &str) -> Result<Option<String>, Failure> {
    let Some(mut service) = transaction.get::<Service>(id).map(|it| Service::clone(it)) else {
        return Ok(None);
    };
    let mut spec = service.spec.clone().unwrap_or_default();
    let warning = settle(transaction, &mut spec, Some(&service), transaction.now())?;
    if let Err(status) = check_networks(transaction, &spec) {
        return Ok(Some(status.message().to_owned()));
    }
    if service.spec.as_ref() != Some(&spec) {
        // The user has changed nothing, so a rollback must lead to the same version as before, with its routes.
        let mut previous = service.previous_spec.clone();
        let previous_version = service.previous_spec_version;
        if let Some(previous) = &mut previous {
            // A rollback that a user asks for reports this error.
            let _ = settle(transaction, previous, Some(&service), transaction.now());
        }
        revise::update(transaction, &mut service, spec, transaction.now());
        service.previous_spec = previous;
        service.previous_spec_version = previous_version;
        transaction.update(service)?;
    }
    Ok(warning.map(|it| it.to_string()))
}
