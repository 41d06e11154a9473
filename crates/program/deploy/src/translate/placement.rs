//! Keeps services with their data. Compose has one machine, so its files never say what must run where.

mod jobs;
mod removed_services;
mod search;

use std::collections::BTreeSet;

use serde_json::json;
use swarm_client::objects::{Availability, Node, NodeId};
use swarm_scheduler::constraint::Constraint;
use swarm_task_rules::labels::features::group::GROUP;
use swarm_task_rules::labels::features::volumes::VOLUMES;

use super::needs::Tie;
use super::{Draft, Translation};
use crate::project::Mode;
use search::{find_data, home};

const ON_NODE: &str = "node.id==";
const ELSEWHERE: &str =
    "add a constraint for a node with a copy, or for the node on which you will restore a backup";

pub(super) fn translate(it: &mut Translation, drafts: &mut [Draft]) {
    for draft in drafts.iter_mut() {
        let placement = &draft.source.deploy.placement;
        placement
            .rest
            .iter()
            .for_each(|(key, value)| draft.at("deploy.placement")[key] = value.clone());
        placement.constraints.iter().for_each(|constraint| constrain(draft, constraint));
        match (draft.mode, draft.needs.volumes.first()) {
            (Mode::ReplicatedJob, Some(volume)) => {
                draft.needs.ties.push(Tie::VolumeOfJob(volume.clone()))
            }
            (Mode::Replicated, Some(_)) => {
                // A move would take an external volume away from its other users.
                let has_external =
                    draft.needs.ties.iter().any(|tie| matches!(tie, Tie::ExternalVolume(_)));
                draft.label(VOLUMES, if has_external { "keep" } else { "move" });
            }
            _ => {}
        }
        if draft.mode.is_global() {
            explain(it, draft, "each node that runs the service");
        }
    }
    for mut group in groups(drafts) {
        place(it, &mut group);
    }
}

/// The sets of services that share data, directly or through others. A global service has its own on each node.
fn groups<'a, 'b>(drafts: &'a mut [Draft<'b>]) -> Vec<Vec<&'a mut Draft<'b>>> {
    let data = |draft: &Draft| -> BTreeSet<String> {
        shared_volumes(draft).chain(draft.needs.ties.iter().map(Tie::name)).cloned().collect()
    };
    let mut groups: Vec<Vec<&mut Draft>> = Vec::new();
    for draft in drafts.iter_mut().filter(|draft| !draft.mode.is_global()) {
        let own = data(draft);
        let related =
            groups.extract_if(.., |group| group.iter().any(|other| !data(other).is_disjoint(&own)));
        let merged = related.flatten().chain([draft]).collect();
        groups.push(merged);
    }
    groups
}

/// A volume with a template in its name belongs to one replica.
fn shared_volumes<'a>(draft: &'a Draft) -> impl Iterator<Item = &'a String> {
    draft.needs.volumes.iter().filter(|name| !name.contains("{{"))
}

/// The full names of the services that mount a volume.
fn users<'a>(group: &'a [&mut Draft], volume: &str) -> Vec<&'a str> {
    let users = group.iter().filter(|draft| draft.needs.volumes.contains(volume));
    users.map(|draft| draft.result.name.as_str()).collect()
}

fn place(it: &mut Translation, group: &mut [&mut Draft]) {
    let volumes: BTreeSet<String> =
        group.iter().flat_map(|draft| shared_volumes(draft)).cloned().collect();
    let mut constraints: Vec<String> = group
        .iter()
        .flat_map(|draft| &draft.source.deploy.placement.constraints)
        .cloned()
        .collect();
    constraints.retain(|constraint| !constraint.trim_start().starts_with("service."));
    // Whoever writes constraints has decided where the paths are.
    let is_placed = !constraints.is_empty();
    let is_tied = group.iter().any(|draft| !draft.needs.ties.is_empty());
    let holder = find_data(it, group, &volumes, &constraints);
    if is_placed {
        check_own_placement(it, group, &constraints);
    } else if is_tied {
        constraints.push(pin(it, group, holder.as_ref()));
    } else if group.iter().any(|draft| draft.needs.manager) {
        constraints.push("node.role==manager".to_owned());
    }
    jobs::check(it, group, &constraints);
    for draft in group {
        // The first task decides the node for all, so it must meet the constraints of all.
        if !is_placed || !volumes.is_empty() || draft.source.deploy.placement.constraints.is_empty()
        {
            constraints.iter().for_each(|constraint| constrain(draft, constraint));
        }
        // A single task gets this too, so that replicas and services that are added later find it.
        if let Some(volume) = volumes.first() {
            draft.label(GROUP, volume);
            constrain(draft, &format!("service.labels.{GROUP}=={volume}"));
        }
        if !names_node(&constraints) {
            draft.result.first_constraint =
                holder.as_ref().map(|node| format!("{ON_NODE}{}", node.0));
        }
    }
}

fn check_own_placement(it: &mut Translation, group: &[&mut Draft], constraints: &[String]) {
    for draft in group {
        if draft.mode.is_job() && !draft.needs.volumes.is_empty() && !names_node(constraints) {
            it.notes.refuse(
                &draft.key("volumes"),
                "a job can't follow a volume; add the constraint node.hostname==NAME",
            );
        }
        explain(it, draft, "each node that meets the constraints");
    }
}

fn names_node(constraints: &[String]) -> bool {
    constraints.iter().any(|text| Constraint::parse(text).is_ok_and(|it| it.names_node()))
}

/// Returns the constraint that keeps a group on one node.
fn pin(it: &mut Translation, group: &[&mut Draft], holder: Option<&NodeId>) -> String {
    let node = holder.cloned().or_else(|| Some(home(it.site?, group)));
    let node = node.unwrap_or_else(|| NodeId("MANAGER".to_owned()));
    let known = it.site.and_then(|site| site.swarm().node(&node));
    let name = known.map_or(node.0.as_str(), Node::name);
    let is_away =
        known.is_some_and(|node| node.is_down() || node.spec.availability == Availability::Drain);
    let is_removed = known.is_none() && it.site.is_some_and(|site| *site.node() != node);
    for draft in group {
        if is_removed {
            let problem =
                format!("the data was on the node {name}, which was removed; {ELSEWHERE}");
            it.notes.refuse(&draft.key("volumes"), problem);
            continue;
        }
        explain(it, draft, &format!("the service runs only on {name}, which"));
        if is_away && draft.source.replicas() > 0 {
            it.notes.refuse(
                &draft.key("volumes"),
                format!("the data is on {name}, which is down or drained; bring that node back, or {ELSEWHERE}"),
            );
        }
        let Some(site) = it.site.filter(|site| *site.node() == node) else { continue };
        it.stack.directories.extend(draft.needs.directories.iter().cloned());
        for tie in &draft.needs.ties {
            if matches!(tie, Tie::ExternalVolume(volume) if !site.volumes.contains(volume)) {
                let advice = "create it, or add a constraint for the node that has it";
                it.notes.refuse(
                    &draft.key("volumes"),
                    format!("{name} lacks the external volume {}; {advice}", tie.name()),
                );
            }
        }
    }
    format!("{ON_NODE}{}", node.0)
}

fn explain(it: &mut Translation, draft: &Draft, node: &str) {
    for tie in &draft.needs.ties {
        it.notes.warn(&draft.key("volumes"), format!("{node} {}", tie.explained()));
    }
}

fn constrain(draft: &mut Draft, constraint: &str) {
    draft.push("deploy.placement.constraints", json!(constraint));
}
