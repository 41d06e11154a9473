//! When a service's tasks start, restart and are replaced.
//!
//! The rules, where the file says nothing else:
//! - A service is a job if it has a schedule, or if another service waits for its end.
//! - A task is restarted after a failure. A job without a schedule is not, since the deployment reports its failure.
//! - A failed update is rolled back, so that the old version goes on serving.
//! - A new task starts before the old one stops only if the service is a server, and holds nothing exclusively.
//! - A job runs again only when it has changed, unless it has a tie other than an external volume.

use swarm_task_rules::labels::features::{cron, drain, group, rerun};

use super::needs::Tie;
use super::{Draft, Translation};
use crate::project::{
    Condition, FailureAction, Mode, Order, Project, RestartCondition, RestartPolicy,
};

/// The mode in the file, or the corresponding mode of a job.
pub(super) fn mode(project: &Project, key: &str) -> Mode {
    let mut dependencies = project.services.values().filter_map(|other| other.depends_on.get(key));
    let is_awaited = dependencies.any(|dependency| dependency.condition == Condition::Completed);
    let deploy = &project.services[key].deploy;
    match deploy.mode {
        mode if !is_awaited && !deploy.labels.contains_key(cron::EXPRESSION) => mode,
        mode if mode.is_global() => Mode::GlobalJob,
        _ => Mode::ReplicatedJob,
    }
}

/// Needs the result for the service's mounts and ports.
pub(super) fn translate(translation: &mut Translation, draft: &mut Draft) {
    let deploy = &mut draft.result.definition.deploy;
    deploy.mode = draft.mode;
    deploy.replicas = (!draft.mode.is_global()).then(|| draft.source.replicas());
    order(translation.project, draft);
    warn_of_dependent_restarts(translation, draft);
    restart(translation, draft);
    if draft.mode.is_job() || draft.needs.writes {
        draft.label(group::PATIENT, "true");
    }
    if !draft.mode.is_job() {
        updates(translation.project, draft);
    } else if draft.needs.ties.iter().all(|tie| matches!(tie, Tie::ExternalVolume(_))) {
        // The files of a bind may have changed, which the managers can't see.
        draft.label(rerun::RERUN, "on-change");
    }
}

/// Translates `depends_on`.
fn order(project: &Project, draft: &mut Draft) {
    for (key, other) in
        draft.source.depends_on.keys().filter_map(|key| project.services.get_key_value(key))
    {
        draft.result.after.push(key.clone());
        // The dependency's health check may need this service.
        if draft.source.depends_on[key].condition == Condition::Started {
            draft.result.after_start.push(key.clone());
            continue;
        }
        // With the label `swarm.after`, the service would wait forever for a dependency that has no tasks, or that has
        // exited and is no job.
        let has_tasks = other.replicas() > 0 && !other.deploy.labels.contains_key(cron::EXPRESSION);
        let keeps_running = ["always", "unless-stopped"].contains(&other.restart.as_str())
            || other.healthcheck.is_some();
        if has_tasks && (keeps_running || mode(project, key).is_job()) {
            draft.result.lasting_after.push(key.clone());
        }
    }
}

/// A release replaces only the services that have changed, whatever `restart` in `depends_on` says.
fn warn_of_dependent_restarts(translation: &mut Translation, draft: &Draft) {
    let source = draft.source;
    for (key, _) in source.depends_on.iter().filter(|(_, dependency)| dependency.restart) {
        // Compose adds the key by itself for these. A link's name outlasts a task, and partners are replaced together.
        let is_linked = source.links.iter().any(|link| link.split(':').next() == Some(key));
        let is_partner = source.partners().any(|partner| partner == key);
        if !is_linked && !is_partner && translation.project.services.contains_key(key) {
            let own = &draft.result.key;
            translation.notes.warn(
                &draft.key(&format!("depends_on.{key}.restart")),
                format!("this is ignored, so {own} is not restarted when {key} changes; \"swarm restart {own}\" does that"),
            );
        }
    }
}

fn restart(translation: &mut Translation, draft: &mut Draft) {
    let source = draft.source;
    if source.deploy.restart_policy.is_some() {
        return;
    }
    let (word, attempts) = source.restart.split_once(':').unwrap_or((&source.restart, "0"));
    // A deployment waits for a job and reports its failure, but nobody attends a scheduled run.
    let is_attended = draft.mode.is_job() && !source.deploy.labels.contains_key(cron::EXPRESSION);
    let attempts = attempts.parse::<u32>().ok();
    let condition = match (word, attempts) {
        ("no", Some(0)) => RestartCondition::None,
        ("", _) if is_attended => RestartCondition::None,
        // Compose's default would leave a service down after the loss of a node, and a stack's would repeat a one-off.
        ("", Some(0)) | ("on-failure", Some(_)) => RestartCondition::OnFailure,
        ("always" | "unless-stopped", Some(0)) if draft.mode.is_job() => {
            RestartCondition::OnFailure
        }
        ("always" | "unless-stopped", Some(0)) => RestartCondition::Any,
        _ => {
            return translation.notes.refuse(
                &draft.key("restart"),
                "expected no, always, unless-stopped or on-failure[:COUNT]",
            );
        }
    };
    draft.result.definition.deploy.restart_policy = Some(RestartPolicy {
        condition: Some(condition),
        max_attempts: attempts.filter(|count| *count > 0).map(u64::from),
        ..RestartPolicy::default()
    });
}

/// Chooses the defaults for rolling updates.
fn updates(project: &Project, draft: &mut Draft) {
    let source = draft.source;
    // Compose never runs two versions at once, so only a server that holds nothing exclusively gets an overlap.
    let is_server = draft.is_routed || !source.ports.is_empty() || source.healthcheck.is_some();
    let is_exclusive = holds_something_exclusively(project, draft);
    let deploy = &mut draft.result.definition.deploy;
    let update = deploy.update_config.get_or_insert_default();
    update.failure_action.get_or_insert(FailureAction::Rollback);
    if is_server && !is_exclusive && update.order.is_none() && draft.mode == Mode::Replicated {
        update.order = Some(Order::StartFirst);
        deploy.rollback_config.get_or_insert_default().order.get_or_insert(Order::StartFirst);
        draft.label(drain::DRAIN, "start-first");
    }
}

/// Whether an old and a new task would compete for data, a namespace, a device, an address or a port.
fn holds_something_exclusively(project: &Project, draft: &Draft) -> bool {
    let source = draft.source;
    let has_data = draft.needs.writes || !draft.needs.volumes.is_empty();
    let shares_namespaces = project.lends_namespaces(&draft.result.key) || source.has_partners();
    let has_host_ports =
        source.network_mode == "host" || source.ports.iter().any(|port| port.is_in_host_mode());
    has_data
        || shares_namespaces
        || has_host_ports
        || !source.devices.is_empty()
        || super::networks::has_fixed_address(source)
}
