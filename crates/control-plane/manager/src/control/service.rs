//! Services: read, create, update, roll back, remove.

use std::time::SystemTime;

use swarm_orchestrator::options::keeps_run;
use swarm_orchestrator::release::{Rerun, name_of};
use swarm_orchestrator::{cron, revise, versions};
use swarm_proto::id::new_id;
use swarm_proto::order;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_service_request::Rollback;
use swarm_proto::v1::{
    CreateServiceRequest, CreateServiceResponse, GetServiceRequest, GetServiceResponse, JobStatus,
    ListServicesRequest, ListServicesResponse, RemoveServiceRequest, RemoveServiceResponse,
    Service, ServiceSpec, UpdateServiceRequest, UpdateServiceResponse, Version,
};
use swarm_sites::admission;
use swarm_store::{Error, Kind, Object as _, Tables, Transaction};
use tonic::Status;

use super::endpoint_spec::{changes_ports, check_ingress, check_own_ports, check_port_conflicts};
use super::references::check_references;
use super::selection::selection;
use super::service_spec::{check_networks, check_service_spec, is_job};
use super::{Control, defaults, invalid_argument, local_image, not_found, required, task};
use crate::failure::Failure;
use crate::{backup_jobs, one_offs};

pub(super) fn get(
    control: &Control,
    request: GetServiceRequest,
) -> Result<GetServiceResponse, Failure> {
    let id = required(&request.service_id)?;
    let tables = control.store.view();
    let stored = tables.get::<Service>(id).ok_or_else(|| not_found("service", id))?;
    let mut service = Service::clone(stored);
    if request.insert_defaults {
        service.spec.as_mut().map(defaults::fill_in);
    }
    Ok(GetServiceResponse { service: Some(service) })
}

pub(super) fn list(
    control: &Control,
    request: ListServicesRequest,
) -> Result<ListServicesResponse, Failure> {
    let filters = request.filters.unwrap_or_default();
    let selection = selection!(filters);
    let tables = control.store.view();
    let admitted = tables.iter::<Service>().filter(|service| {
        let spec = service.task_spec();
        selection.admits(&***service) && task::is_of_runtime(spec, &filters.runtimes)
    });
    Ok(ListServicesResponse { services: admitted.map(|service| Service::clone(service)).collect() })
}

pub(super) async fn create(
    control: &Control,
    request: CreateServiceRequest,
) -> Result<CreateServiceResponse, Failure> {
    let mut spec = request.spec.ok_or_else(invalid_argument)?;
    local_image::complete_lookup(control, &mut spec).await;
    check_service_spec(&spec, None)?;
    check_own_ports(control, &spec)?;
    confirm_copies(control, &spec, None).await?;
    let created =
        control.store.update_for_client(|transaction| insert(transaction, spec.clone())).await;
    match created {
        Err(Failure::Store(error @ Error::NameConflict { .. })) => {
            let name = spec.annotations.map_or(String::new(), |annotations| annotations.name);
            Err(Status::already_exists(format!("{error}: service {name} already exists")).into())
        }
        other => other,
    }
}

/// Creates a service whose specification is valid by itself.
pub(super) fn insert(
    transaction: &mut Transaction<'_>,
    mut spec: ServiceSpec,
) -> Result<CreateServiceResponse, Failure> {
    if one_offs::inherit(transaction, &mut spec)? {
        // It keeps the versions that its service has, which a rollback may have chosen.
        return insert_with(transaction, spec, |_, _, _, _| None);
    }
    insert_with(transaction, spec, |tables, service, spec, now| {
        versions::renew(tables, spec, None);
        local_image::settle(tables, service, spec, now)
    })
}

/// `choose` decides on the versions of the service's image, secrets and configs, and returns a warning.
fn insert_with(
    transaction: &mut Transaction<'_>,
    mut spec: ServiceSpec,
    choose: fn(&Tables, &mut Service, &mut ServiceSpec, SystemTime) -> Option<String>,
) -> Result<CreateServiceResponse, Failure> {
    let id = new_id();
    let unrouted = admission::settle(transaction, &mut spec, None, transaction.now())?;
    let idle = backup_jobs::admit(transaction, &spec, None)?;
    crate::level::check_primaries(transaction, &spec, None)?;
    check_referenced_objects(transaction, &spec)?;
    check_port_conflicts(transaction, &spec, None)?;
    let last_execution = Some(from_system_time(transaction.now()));
    let job_status = is_job(&spec).then(|| JobStatus {
        job_iteration: Some(Version::default()),
        last_execution,
        cron: cron::of_new_job(&spec),
    });
    let mut service = Service {
        id: id.clone(),
        spec_version: Some(Version::default()),
        spec_replaced_at: Some(Version::default()),
        job_status,
        ..Service::default()
    };
    let warning = choose(transaction, &mut service, &mut spec, transaction.now());
    service.spec = Some(spec);
    backup_jobs::fit_new_run(transaction, &mut service);
    check_ingress(transaction, &service, None)?;
    transaction.create(service)?;
    let warnings =
        warning.into_iter().chain(unrouted.map(|it| it.to_string())).chain(idle).collect();
    Ok(CreateServiceResponse { service: stored(transaction, &id), warnings })
}

pub(super) async fn update(
    control: &Control,
    request: UpdateServiceRequest,
) -> Result<UpdateServiceResponse, Failure> {
    let id = required(&request.service_id)?;
    let version = request.service_version.ok_or_else(invalid_argument)?;
    let rollback = request.rollback() == Rollback::Previous;
    let mut spec = request.spec.clone().ok_or_else(invalid_argument)?;
    local_image::complete_lookup(control, &mut spec).await;
    let before = control.store.view().get::<Service>(id).cloned();
    let present = before.as_ref().and_then(|service| service.spec.as_ref());
    if let Some(present) = present {
        order::keep(&mut spec, present);
    }
    check_service_spec(&spec, present)?;
    if present.is_none_or(|present| changes_ports(present, &spec)) {
        check_own_ports(control, &spec)?;
    }
    if !rollback {
        confirm_copies(control, &spec, present).await?;
    }
    control
        .store
        .update_for_client(|transaction| {
            let current =
                transaction.get::<Service>(id).ok_or_else(|| not_found("service", id))?.clone();
            let unrouted =
                admission::settle(transaction, &mut spec, Some(&current), transaction.now())?;
            check_change(transaction, &current, &spec)?;
            check_version(&current, version.index)?;
            let mut service = Service::clone(&current);
            let mut warnings = Vec::from_iter(unrouted.map(|it| it.to_string()));
            if !rollback {
                backup_jobs::wake(&mut spec, &current);
                warnings.extend(backup_jobs::admit(transaction, &spec, Some(&current))?);
                // Only the references that will be stored show whether the tasks are replaced.
                versions::renew(transaction, &mut spec, current.spec.as_ref());
                warnings.extend(local_image::settle(
                    transaction,
                    &mut service,
                    &mut spec,
                    transaction.now(),
                ));
            }
            let begins_run = cron::runs_job(current.spec.as_ref(), &spec, rollback)
                && (rollback || !keeps_run(transaction, &current, &spec));
            if begins_run {
                begin_next_job(&mut service, transaction);
            }
            if rollback {
                warnings.extend(swarm_slot_copies::leader::adoption::rollback_warning(&current));
                roll_back(&mut service, transaction)?;
            } else {
                revise::update(transaction, &mut service, spec, transaction.now());
            }
            if begins_run {
                backup_jobs::fit_new_run(transaction, &mut service);
            }
            check_ingress(transaction, &service, Some(&current))?;
            transaction.update(service)?;
            Ok(UpdateServiceResponse { service: stored(transaction, id), warnings })
        })
        .await
}

/// Creates or updates a service for a release, which has chosen all versions itself. Returns warnings.
pub(super) fn put_for_release(
    transaction: &mut Transaction<'_>,
    mut spec: ServiceSpec,
    rerun: Rerun,
) -> Result<Vec<String>, Failure> {
    let now = transaction.now();
    let Some(current) = transaction.by_name::<Service>(name_of(&spec)).cloned() else {
        check_service_spec(&spec, None)?;
        let created = insert_with(transaction, spec, |_, service, spec, now| {
            local_image::note_release(service, spec, now);
            None
        });
        return Ok(created?.warnings);
    };
    current.spec.iter().for_each(|present| order::keep(&mut spec, present));
    check_service_spec(&spec, current.spec.as_ref())?;
    let unrouted = admission::settle(transaction, &mut spec, Some(&current), now)?;
    check_change(transaction, &current, &spec)?;
    let idle = backup_jobs::admit(transaction, &spec, Some(&current))?;
    let mut service = Service::clone(&current);
    local_image::note_release(&mut service, &spec, now);
    let begins_run = cron::runs_job(current.spec.as_ref(), &spec, false)
        && match rerun {
            Rerun::AsLabelled => !keeps_run(transaction, &current, &spec),
            Rerun::Always => true,
            Rerun::Never => false,
        };
    if begins_run {
        begin_next_job(&mut service, transaction);
    }
    revise::update_exactly(transaction, &mut service, spec, now);
    if begins_run {
        backup_jobs::fit_new_run(transaction, &mut service);
    }
    check_ingress(transaction, &service, Some(&current))?;
    transaction.update(service)?;
    Ok(unrouted.map(|it| it.to_string()).into_iter().chain(idle).collect())
}

pub(super) async fn confirm_copies(
    control: &Control,
    spec: &ServiceSpec,
    present: Option<&ServiceSpec>,
) -> Result<(), Status> {
    let Some(measurements) = &control.measurements else { return Ok(()) };
    backup_jobs::confirm_copies(&control.store, &measurements.dispatcher, spec, present).await
}

pub(super) async fn remove(
    control: &Control,
    request: RemoveServiceRequest,
) -> Result<RemoveServiceResponse, Failure> {
    let id = required(&request.service_id)?;
    let removed =
        control.store.transact_for_client(|transaction| transaction.delete::<Service>(id)).await;
    match removed {
        Err(Error::NotFound { .. }) => Err(not_found("service", id).into()),
        other => Ok(other.map(|()| RemoveServiceResponse {})?),
    }
}

/// The service after the transaction's changes, for the response.
fn stored(transaction: &Transaction<'_>, id: &str) -> Option<Service> {
    transaction.get::<Service>(id).map(|service| Service::clone(service))
}

/// Checks that the objects that the spec refers to exist.
fn check_referenced_objects(tables: &Tables, spec: &ServiceSpec) -> Result<(), Status> {
    check_networks(tables, spec)?;
    check_references(tables, spec)
}

/// Refuses changes that an update may not make, and conflicts with other services.
#[expect(deprecated, reason = "older clients still attach networks by the old field")]
fn check_change(tables: &Tables, current: &Service, spec: &ServiceSpec) -> Result<(), Failure> {
    crate::level::check_primaries(tables, spec, Some(current))?;
    let empty = ServiceSpec::default();
    let present_spec = current.spec.as_ref().unwrap_or(&empty);
    if changes_ports(present_spec, spec) {
        check_port_conflicts(tables, spec, Some(&current.id))?;
    }
    let task_networks = |spec: &ServiceSpec| spec.task.as_ref().map(|task| task.networks.clone());
    if spec.networks != present_spec.networks && task_networks(spec) == task_networks(present_spec)
    {
        return Err(Status::unimplemented(
            "networks must be migrated to TaskSpec before being changed",
        )
        .into());
    }
    check_referenced_objects(tables, spec)?;
    if kind(spec) != kind(present_spec) {
        return Err(Status::unimplemented("service mode change is not allowed").into());
    }
    let name = spec.annotations.as_ref().map_or("", |annotations| &annotations.name);
    if name != current.name() {
        return Err(Status::unimplemented("renaming services is not supported").into());
    }
    Ok(())
}

fn kind(spec: &ServiceSpec) -> Option<std::mem::Discriminant<Mode>> {
    spec.mode.as_ref().map(std::mem::discriminant)
}

/// Updating a job starts its next run.
fn begin_next_job(service: &mut Service, transaction: &Transaction<'_>) {
    if let Some(status) = service.job_status.as_mut() {
        cron::begin_run(status, transaction.now());
    }
}

fn roll_back(service: &mut Service, transaction: &Transaction<'_>) -> Result<(), Status> {
    let Some(mut previous) = service.previous_spec.clone() else {
        return Err(Status::failed_precondition(format!(
            "service {} does not have a previous spec",
            service.id
        )));
    };
    // The networks, secrets and configs that only the previous spec names may have been removed, and its ports and routes taken.
    admission::settle(transaction, &mut previous, Some(service), transaction.now())
        .map_err(Failure::from)?;
    check_port_conflicts(transaction, &previous, Some(&service.id))?;
    check_referenced_objects(transaction, &previous)?;
    service.previous_spec = Some(previous);
    revise::roll_back(service, transaction.now());
    Ok(())
}

/// Checks that the caller has seen the current spec. SwarmKit requires the version of the service's last write, but
/// during an update that is often only a status change.
fn check_version(current: &Service, seen_version: u64) -> Result<(), Error> {
    let replaced_at = current.spec_replaced_at.map(|version| version.index);
    let is_known =
        seen_version <= current.version() && replaced_at.is_some_and(|at| seen_version > at);
    // SwarmKit's managers don't record when a spec was replaced.
    if is_known || seen_version == current.version() {
        return Ok(());
    }
    Err(Error::OutOfSequence { kind: Kind::Service, id: current.id.clone() })
}
