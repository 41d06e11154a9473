//! Finds the node on which a group of services has its data already.

use std::collections::BTreeSet;

use swarm_client::objects::{Availability, Node, NodeId};

use super::removed_services::{Verdict, judge, lost_copy};
use super::{GROUP, ON_NODE, VOLUMES, names_node, shared_volumes, users};
use crate::site::{Site, Swarm};
use crate::translate::needs::Tie;
use crate::translate::{Draft, Translation};

/// The node with the group's volumes, unless the managers keep each service with them already.
///
/// The managers find data by a service's name. A service that is new, renamed or regrouped must be led there.
pub(super) fn find_data(
    it: &mut Translation,
    group: &[&mut Draft],
    volumes: &BTreeSet<String>,
    constraints: &[String],
) -> Option<NodeId> {
    let (site, first) = it.site.zip(volumes.first())?;
    let swarm = site.swarm();
    let is_settled = |draft: &Draft| {
        swarm.service(&draft.result.name).is_some_and(|service| {
            let has_started =
                swarm.tasks(service).any(|task| !task.status.container.id.0.is_empty());
            service.spec.labels.get(GROUP) == Some(first)
                && shared_volumes(draft).all(|name| service.mount_of(name).is_some())
                && (has_started || draft.mode.is_job() || draft.source.replicas() == 0)
        })
    };
    let path = group.iter().find(|draft| !is_settled(draft))?.key("volumes");
    let mut is_left_to_managers = false;
    for volume in volumes {
        match judge(site, volume, &users(group, volume), constraints) {
            Verdict::Search => {
                if let Some(warning) = lost_copy(site, volume) {
                    it.notes.warn(&path, warning);
                }
            }
            Verdict::LeaveToManagers => is_left_to_managers = true,
            Verdict::Refuse(problem) => {
                it.notes.refuse(&path, problem);
                return None;
            }
        }
    }
    if is_left_to_managers {
        return None;
    }
    if let Some(problem) = doubt(site, volumes).filter(|_| !names_node(constraints)) {
        it.notes.refuse(&path, problem);
        return None;
    }
    let copies: Vec<(&String, Vec<&Node>)> = volumes
        .iter()
        .map(|volume| {
            let ids = BTreeSet::from_iter(site.holders(volume));
            (volume, ids.iter().filter_map(|id| swarm.node(id)).collect::<Vec<_>>())
        })
        .filter(|(_, nodes)| !nodes.is_empty())
        .collect();
    let (_, candidates) = copies.first()?;
    let has_all =
        |node: &&Node| copies.iter().all(|(_, nodes)| nodes.iter().any(|it| it.id == node.id));
    let holders: Vec<&Node> = candidates.iter().copied().filter(has_all).collect();
    let advice = match holders[..] {
        [] => {
            "first move them to one node: deploy each in a service of its own, and then constrain those to that node"
        }
        _ if holders.iter().any(|node| mentions(constraints, "==", node)) => return None,
        _ if names_node(constraints)
            || holders.iter().all(|node| mentions(constraints, "!=", node)) =>
        {
            "deploy there first, and change the constraint afterwards to move the data"
        }
        [node] if node.is_down() || node.spec.availability != Availability::Active => {
            "that node must be up and active; if it is lost for good, remove it"
        }
        [node] if copies.iter().all(|(_, nodes)| nodes.len() == 1) => return Some(node.id.clone()),
        _ => "choose the current copy with the constraint node.hostname==NAME",
    };
    let places = copies.iter().map(|(volume, nodes)| {
        format!("{volume} is on {}", Vec::from_iter(nodes.iter().map(|it| it.name())).join(" and "))
    });
    it.notes.refuse(
        &path,
        format!("the data of {}; {advice}", Vec::from_iter(places).join(", and that of ")),
    );
    None
}

/// A copy that a node reports may be obsolete, so only the managers' records rule out a node that is down.
fn doubt(site: &Site, volumes: &BTreeSet<String>) -> Option<String> {
    let down = site.swarm().0.nodes.iter().find(|node| node.is_down())?;
    let is_known =
        |volume: &String| !site.nodes_in_use(volume).is_empty() || site.has_recorded_copy(volume);
    let unknown = volumes.first().filter(|_| !volumes.iter().any(is_known))?;
    let advice =
        "start or remove that node, or choose another with the constraint node.hostname==NAME";
    Some(format!("{} is down, and may have the data of {unknown}; {advice}", down.name()))
}

pub(super) fn mentions(constraints: &[String], operator: &str, node: &Node) -> bool {
    let mut values =
        constraints.iter().filter_map(|it| it.split_once(operator)).map(|(_, value)| value.trim());
    values.any(|value| value == node.id.0 || value.eq_ignore_ascii_case(node.name()))
}

/// A deployment through another manager must not take the services away from their data.
pub(super) fn home(site: &Site, group: &[&mut Draft]) -> NodeId {
    let swarm = site.swarm();
    let ties = || group.iter().flat_map(|draft| &draft.needs.ties);
    let has_data = |draft: &&&mut Draft| {
        let mounts =
            swarm.service(&draft.result.name).map(|it| &it.spec.task_template.container.mounts);
        let is_tied = |source: &String| draft.needs.ties.iter().any(|tie| tie.name() == source);
        mounts.is_some_and(|all| {
            all.iter().any(|mount| mount.kind == "volume" || is_tied(&mount.source))
        })
    };
    let mut services: Vec<_> = group
        .iter()
        .filter(has_data)
        .filter_map(|draft| swarm.service(&draft.result.name))
        .collect();
    // After a restore on another node, the jobs are still tied to the lost one.
    if services.iter().any(|it| it.spec.labels.contains_key(VOLUMES)) {
        services.retain(|it| it.job_status.is_none());
    }
    let mut constraints =
        services.iter().flat_map(|it| &it.spec.task_template.placement.constraints);
    let pinned =
        constraints.find_map(|it| it.strip_prefix(ON_NODE)).map(|id| NodeId(id.to_owned()));
    let used = last_node(swarm, group).filter(|_| group.iter().any(|draft| has_data(&draft)));
    // A manager may be drained, and new volumes can be anywhere.
    let is_new = |tie: &Tie| matches!(tie, Tie::VolumeOfJob(_) | Tie::MemoryVolume(_));
    let active = swarm
        .0
        .nodes
        .iter()
        .filter(|node| node.spec.availability == Availability::Active && !node.is_down());
    let free = active
        .map(|node| &node.id)
        .min_by_key(|id| *id != site.node())
        .filter(|_| ties().all(is_new));
    pinned.unwrap_or_else(|| used.or(free).unwrap_or(site.node()).clone())
}

/// The node of the group's newest container.
fn last_node<'a>(swarm: Swarm<'a>, group: &[&mut Draft]) -> Option<&'a NodeId> {
    let services = group.iter().filter_map(|draft| swarm.service(&draft.result.name));
    let tasks = services
        .flat_map(|service| swarm.tasks(service))
        .filter(|task| !task.status.container.id.0.is_empty());
    tasks.max_by_key(|task| task.created_at).map(|task| &task.node_id)
}
