//! Tells whether the services that a one-off depends on still have the data on which it ran.

use swarm_docker_values::digest::Digest;
use swarm_proto::releases::Content;
use swarm_proto::v1::{Service, mount};
use swarm_slot_copies::leader::{read, slot_resource};
use swarm_store::{Object as _, Tables};

use super::scene::{Nature, container, lasting_mounts};
use super::{dependencies, last_step, service_in};
use crate::options::scale::replicas;
use crate::task::is_runnable;

/// A digest that changes when a dependency of this service gets other data, and not when its data moves.
pub(super) fn digest(content: &Content, tables: &Tables, name: &str) -> String {
    let dependencies = dependencies(content, name).into_iter();
    let services = dependencies.filter_map(|name| tables.by_name::<Service>(name));
    let facts: Vec<String> = services.flat_map(|service| identity(tables, service)).collect();
    Digest::of(facts.join("\n").as_bytes()).short().to_owned()
}

/// Whether a dependency has other data than when a release last ran this service; `None` if no release has run it.
pub(super) fn has_changed(content: &Content, tables: &Tables, name: &str) -> Option<bool> {
    let step = last_step(content, tables, name, |step| !step.data_digest.is_empty())?;
    Some(step.data_digest != digest(content, tables, name))
}

/// Whether a deployment runs this job even if the job is unchanged. The tables must have the release's specifications.
pub fn runs_again_on_new_data(content: &Content, tables: &Tables, name: &str) -> bool {
    let wanted = service_in(content, name).filter(|service| !service.is_left_alone);
    wanted.is_some_and(|service| Nature::of(service.spec.as_ref()) == Nature::Job)
        && has_changed(content, tables, name) == Some(true)
}

/// Whether a service keeps anything in a mount.
pub(super) fn has_data(tables: &Tables, name: &str) -> bool {
    tables.by_name::<Service>(name).is_some_and(|service| !identity(tables, service).is_empty())
}

/// What distinguishes a service's data from other data in the same place.
fn identity(tables: &Tables, service: &Service) -> Vec<String> {
    let Some(spec) = service.spec.as_ref() else { return Vec::new() };
    if matches!(Nature::of(Some(spec)), Nature::Job | Nature::ScheduledJob) {
        return Vec::new();
    }
    let mut facts: Vec<String> =
        lasting_mounts(spec).map(|mount| format!("{}:{}", mount.source, mount.target)).collect();
    if !facts.is_empty() {
        // A user can remove a volume only while no service uses it, so a new service may have new volumes.
        facts.push(service.id.clone());
        facts.extend(first_slot(tables, service).filter(|_| replicas(spec).is_some()));
    }
    let mut mounts = container(spec).into_iter().flat_map(|container| &container.mounts);
    if mounts.any(|mount| {
        mount.source.is_empty() && mount.r#type() == mount::Type::Volume && !mount.readonly
    }) {
        // Each task gets new anonymous volumes.
        let tasks = tables.tasks_by_service(&service.id).filter(|task| is_runnable(task));
        facts.extend(tasks.map(|task| task.id.clone()));
    }
    facts.sort();
    facts
}

/// The times that the first slot's data was restored, given up, or found empty.
fn first_slot(tables: &Tables, service: &Service) -> Option<String> {
    let data = read(slot_resource(tables, &format!("{}.1", service.name().to_lowercase()))?)?;
    let emptied = data.empty_start.map(|start| start.task_id);
    let given_up = (data.give_up_count > 0).then(|| data.give_up_count.to_string());
    let events: Vec<String> = data.adopted_ids.into_iter().chain(emptied).chain(given_up).collect();
    (!events.is_empty()).then(|| events.join(","))
}
