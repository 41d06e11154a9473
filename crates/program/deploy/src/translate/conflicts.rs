//! Finds what the managers would refuse only halfway through a deployment.
//!
//! These are names that the swarm does not accept, ports and services that belong to others, a missing external network, a
//! project that Compose still runs, a change of a service's mode, and a leader that can't keep services with their data.
//!
//! A service that the file no longer has stays, with a warning. It causes a refusal only if a new service would share
//! its data.

use std::collections::BTreeMap;

use serde_json::json;
use swarm_client::objects::Service;
use swarm_task_rules::labels::features::cron;

use super::notes::Notes;
use super::{Draft, Translation};
use crate::names::CHARS_MAX;
use crate::project::{Mode, Project};
use crate::target_swarm::TargetSwarm;

pub(super) fn check(translation: &mut Translation, drafts: &[Draft]) {
    for draft in drafts {
        check_name(&mut translation.notes, &draft.path, &draft.result.name, "_-");
    }
    for (key, network) in
        translation.project.networks.iter().filter(|(_, network)| !network.external)
    {
        check_name(&mut translation.notes, &format!("networks.{key}"), &network.name, "_-");
    }
    check_ports(translation, drafts);
    let Some(target_swarm) = translation.target_swarm else { return };
    check_leader(&mut translation.notes, target_swarm);
    check_networks(&mut translation.notes, translation.project, target_swarm);
    check_services(&mut translation.notes, translation.project, target_swarm, drafts);
}

fn check_leader(notes: &mut Notes, target_swarm: &TargetSwarm) {
    let lists = target_swarm.swarm().0;
    let leader = lists
        .nodes
        .iter()
        .find(|node| node.manager_status.as_ref().is_some_and(|status| status.leader));
    let Some(leader) = leader else { return };
    if !leader.description.engine.is_ours() {
        notes.refuse(
            leader.name(),
            "the swarm's leader runs Docker Engine, which can't keep services with their data",
        );
    } else if lists.observations.is_none() {
        notes.refuse(
            leader.name(),
            "this leader or the manager that answers runs an older version, which can't tell where the data is; \
             upgrade both",
        );
    }
}

pub(super) fn check_name(notes: &mut Notes, path: &str, name: &str, punctuation: &str) {
    let is_alphanumeric = |character: char| character.is_ascii_alphanumeric();
    let is_valid =
        name.chars().all(|character| is_alphanumeric(character) || punctuation.contains(character));
    if name.len() > CHARS_MAX {
        notes.refuse(path, format!("the name {name} has more than {CHARS_MAX} characters"));
    } else if !is_valid || !name.starts_with(is_alphanumeric) || !name.ends_with(is_alphanumeric) {
        notes.refuse(
            path,
            format!(
                "the name {name} may have only letters and digits, and {punctuation:?} between them"
            ),
        );
    }
}

fn check_ports(translation: &mut Translation, drafts: &[Draft]) {
    // A port in host mode belongs to one node only, so several services may have it.
    let mut owners = BTreeMap::new();
    for service in
        translation.target_swarm.iter().flat_map(|target_swarm| &target_swarm.swarm().0.services)
    {
        if drafts.iter().all(|draft| draft.result.name != service.spec.name) {
            let ports = service.endpoint.ports.iter().filter(|port| port.mode != "host");
            owners.extend(
                ports.map(|port| {
                    (format!("{}/{}", port.published, port.protocol), &service.spec.name)
                }),
            );
        }
    }
    for draft in drafts {
        for port in draft.result.definition.ports.iter().filter(|port| !port.is_in_host_mode()) {
            let Some(number) = port.published else { continue };
            let port = format!("{number}/{}", port.protocol);
            if let Some(owner) = owners.insert(port.clone(), &draft.result.name) {
                translation.notes.refuse(
                    &draft.key("ports"),
                    format!("the service {owner} publishes {port} already; remove the port, or choose another"),
                );
            }
        }
    }
}

fn check_networks(notes: &mut Notes, project: &Project, target_swarm: &TargetSwarm) {
    const END_COMPOSE: &str = "run \"docker compose down\", which keeps the volumes for the stack";
    if target_swarm.runs_compose {
        return notes.refuse(
            &project.name,
            format!(
                "Compose runs this project on {}; {END_COMPOSE}",
                target_swarm.snapshot.info.name
            ),
        );
    }
    for (key, network) in &project.networks {
        let path = format!("networks.{key}");
        let name = &network.name;
        let scope = target_swarm
            .swarm()
            .0
            .networks
            .iter()
            .find(|existing| existing.name == *name)
            .map(|existing| existing.scope.as_str());
        let is_predefined = ["host", "bridge", "none"].contains(&name.as_str());
        if network.external && scope != Some("swarm") && !is_predefined {
            let create = format!("docker network create --driver overlay {name}");
            notes.refuse(&path, format!("{name} is external, but the swarm has no such network for this user; \"{create}\" creates it"));
        } else if !network.external && scope == Some("local") {
            notes.refuse(&path, format!("the manager has a local network {name}; {END_COMPOSE}"));
        }
    }
}

fn check_services(
    notes: &mut Notes,
    project: &Project,
    target_swarm: &TargetSwarm,
    drafts: &[Draft],
) {
    for service in &target_swarm.swarm().0.services {
        let name = &service.spec.name;
        let is_of_stack = service.stack() == Some(&project.name);
        let remove = format!("\"docker service rm {name}\" removes it");
        let prune = format!("--prune or {remove}");
        match drafts.iter().find(|draft| draft.result.name == *name) {
            None if is_of_stack => {
                let stays = "the service stays, although the file doesn't enable it";
                match contested_data(target_swarm, service, drafts) {
                    Some((draft, data)) => notes.refuse(
                        name,
                        format!(
                            "{stays}, and would share {data} with the new service {}; {prune}, and keeps the data",
                            draft.result.key
                        ),
                    ),
                    None => notes.warn(name, format!("{stays}; {prune}")),
                }
            }
            Some(draft) if !is_of_stack => {
                notes.refuse(&draft.path, format!("{name} exists outside this stack; {remove}"))
            }
            Some(draft) if draft.mode != mode(service) => {
                let old = json!(mode(service));
                let new = json!(draft.mode);
                let is_scheduled = draft.source.deploy.labels.contains_key(cron::EXPRESSION);
                let cause = if is_scheduled { ", which the label swarm.cron makes it" } else { "" };
                notes.refuse(&draft.path, format!("a service can't change from {old} to {new}{cause}; {remove}, and keeps its volumes"));
            }
            _ => {}
        }
    }
}

/// A new service that mounts a volume or path to which `leftover` writes, and the name of that data.
/// Most likely, `leftover` was renamed in the file.
fn contested_data<'a>(
    target_swarm: &TargetSwarm,
    leftover: &'a Service,
    drafts: &'a [Draft<'a>],
) -> Option<(&'a Draft<'a>, &'a String)> {
    if leftover.job_status.is_some() {
        return None;
    }
    let mounts = &leftover.spec.task_template.container.mounts;
    let written = mounts.iter().filter(|mount| !mount.is_read_only).map(|mount| &mount.source);
    let mut new =
        drafts.iter().filter(|draft| target_swarm.swarm().service(&draft.result.name).is_none());
    new.find_map(|draft| {
        let contested =
            written.clone().find(|source| draft.needs.names().any(|name| name == *source))?;
        Some((draft, contested))
    })
}

fn mode(service: &Service) -> Mode {
    match &service.spec.mode {
        mode if mode.global.is_some() => Mode::Global,
        mode if mode.global_job.is_some() => Mode::GlobalJob,
        mode if mode.replicated_job.is_some() => Mode::ReplicatedJob,
        _ => Mode::Replicated,
    }
}
