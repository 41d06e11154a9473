//! What a manager tells clients about backups and restores of volumes: refusals, warnings, and the last successes.

use std::time::{Duration, SystemTime};

use swarm_dispatcher::Dispatcher;
use swarm_orchestrator::cron::second_tick_after;
use swarm_proto::reports::ObservedBackup;
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{Meta, Service, ServiceSpec};
use swarm_slot_copies::leader::{
    self, adoption, backups, covered_slots, fitted_mode, give_up, slot_resource, target_of,
};
use swarm_slot_copies::shrinkage;
use swarm_store::{Object as _, Store, Tables};
use swarm_task_rules::labels::DataJob;
use swarm_task_rules::labels::backup::{ADOPT, STATE_SLOT};
use swarm_task_rules::level::ManagerFeature;
use tonic::Status;

use crate::level;

/// A node looks at its volumes every two seconds. After this time, its report shows what happened before a request.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// Checks the labels that a change adds. Returns a warning.
pub(crate) fn admit(
    tables: &Tables,
    spec: &ServiceSpec,
    current: Option<&Service>,
) -> Result<Option<String>, Status> {
    let Some(new) = &spec.annotations else { return Ok(None) };
    let old = current.and_then(Service::annotations);
    let job = DataJob::of(Some(new));
    let adds_job = job.is_some() && DataJob::of(old).is_none();
    if adds_job || adoption::added_ids(new, old).next().is_some() {
        level::check_feature(tables, ManagerFeature::Backups, "back up or restore data")?;
    }
    match adoption::check(tables, new, old) {
        // A stack file may keep the label from another swarm.
        Err(error @ adoption::AdoptionError::Unknown(_)) if current.is_none() => {
            return Ok(Some(refusal(&error).message().to_owned()));
        }
        Err(error) => return Err(refusal(&error)),
        Ok(_) => {}
    }
    // A stack that is deployed again after its removal still names the copies that it has adopted or given up.
    if let Some(service) = current
        && let Some(warning) =
            adoption::warning(tables, new, old).or_else(|| give_up::warning(tables, service, new))
    {
        return Ok(Some(warning));
    }
    // A stack's services are created in any order, so a missing one is no cause for a refusal.
    let target = job
        .as_ref()
        .and_then(DataJob::target)
        .filter(|_| !new.labels.contains_key(swarm_proto::stack::STACK_LABEL));
    Ok(target
        .and_then(|target| target_of(tables, target).err())
        .map(|why| format!("the job will be {why}")))
}

/// Refuses to adopt a copy whose volumes a user has removed. [`admit`] names all other obstacles.
pub(crate) async fn confirm_copies(
    store: &Store,
    dispatcher: &Dispatcher,
    spec: &ServiceSpec,
    present: Option<&ServiceSpec>,
) -> Result<(), Status> {
    let Some(new) = &spec.annotations else { return Ok(()) };
    let old = present.and_then(|spec| spec.annotations.as_ref());
    let copies = adoption::check(&store.view(), new, old).unwrap_or_default();
    if !copies.is_empty() {
        tokio::time::sleep(REPORT_DELAY).await;
    }
    for copy in copies {
        adoption::check_volumes(&copy, dispatcher.report_of(&copy.node_id).as_ref())
            .map_err(|error| refusal(&error))?;
    }
    Ok(())
}

/// Lets `--force` start a job without completions, which a stack keeps ready. `docker service update` can't scale a job.
pub(crate) fn wake(spec: &mut ServiceSpec, current: &Service) {
    let is_forced = spec.task.as_ref().map(|it| it.force_update)
        > current.task_spec().map(|it| it.force_update);
    if let Some(Mode::ReplicatedJob(job)) = &mut spec.mode
        && is_forced
        && DataJob::of(spec.annotations.as_ref()).is_some_and(|job| job.target().is_some())
    {
        job.total_completions = job.total_completions.max(1);
    }
}

/// Gives a new run a completion for each slot. The orchestrator would do so a moment later, but `docker` reads that
/// number only once, and waits for ever if it changes.
pub(crate) fn fit_new_run(tables: &Tables, service: &mut Service) {
    if let Some(fitted) = fitted_mode(tables, service)
        && let Some(Mode::ReplicatedJob(job)) =
            service.spec.as_mut().and_then(|it| it.mode.as_mut())
        && job.total_completions > 0
    {
        *job = fitted;
    }
}

fn refusal(error: &adoption::AdoptionError) -> Status {
    Status::invalid_argument(format!("label {ADOPT}: {error}"))
}

/// An entry for each recorded success, and for each slot that a job should back up.
pub(crate) fn observe(tables: &Tables) -> Vec<ObservedBackup> {
    let mut all = std::collections::BTreeMap::new();
    for record in backups::all(tables) {
        for backup in record.backups {
            let succeeded_ms =
                backup.finished_at.as_ref().map_or(0, |at| unix_ms(to_system_time(at)));
            let service =
                record.slot.rsplit_once('.').and_then(|(name, _)| tables.by_name::<Service>(name));
            let doubt = shrinkage::doubt(&backup, service.and_then(|it| it.annotations()));
            let entry = ObservedBackup {
                doubt: doubt.map_or_default(|it| it.to_string()),
                task_id: backup.task_id,
                sizes: backup.sizes,
                uncovered_names: backup.uncovered_names,
                stray_paths: backup.stray_paths,
                volume_names: backup.volume_names,
                succeeded_ms,
                ..ObservedBackup::default()
            };
            all.insert((record.slot.clone(), backup.job_name), entry);
        }
    }
    for job in tables.iter::<Service>().filter(|it| it.job_status.is_some()) {
        let slots = match DataJob::of(job.annotations()) {
            Some(DataJob::Backup(..)) => covered_slots(tables, job).unwrap_or_default(),
            Some(DataJob::State) => vec![STATE_SLOT.to_owned()],
            Some(DataJob::Restore(_)) | None => continue,
        };
        for slot in slots {
            // A new job or slot has missed nothing yet.
            let slot_created = slot_resource(tables, &slot).and_then(|it| created_at(it.meta()));
            let entry = all.entry((slot, job.name().to_owned())).or_default();
            let succeeded =
                SystemTime::UNIX_EPOCH + Duration::from_millis(entry.succeeded_ms.unsigned_abs());
            let since = created_at(job.meta())
                .into_iter()
                .chain(slot_created)
                .fold(succeeded, SystemTime::max);
            entry.job_id.clone_from(&job.id);
            entry.overdue_ms = second_tick_after(job.spec.as_ref(), since).map_or(0, unix_ms);
        }
    }
    let entries = all.into_iter().map(|((slot, job_name), entry)| {
        let data = slot_resource(tables, &slot).and_then(leader::read);
        let service = slot.rsplit_once('.').and_then(|(name, _)| tables.by_name::<Service>(name));
        ObservedBackup {
            node_id: data.unwrap_or_default().node_id,
            service_id: service.map_or_default(|it| it.id.clone()),
            slot,
            job_name,
            ..entry
        }
    });
    entries.collect()
}

fn created_at(meta: Option<&Meta>) -> Option<SystemTime> {
    meta?.created_at.as_ref().map(to_system_time)
}
