//! Finds the node on which a group of services has its data already.

use std::collections::BTreeSet;

use swarm_client::objects::{Availability, Node, NodeId};

use super::{GROUP, ON_NODE, names_node, shared_volumes};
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
    let ids: BTreeSet<NodeId> = volumes.iter().flat_map(|volume| site.holders(volume)).collect();
    let holders: Vec<&Node> = ids.iter().filter_map(|id| swarm.node(id)).collect();
    let is_named = |node: &&Node| {
        let mut values =
            constraints.iter().filter_map(|it| it.split_once("==")).map(|(_, value)| value.trim());
        values.any(|value| value == node.id.0 || value.eq_ignore_ascii_case(node.name()))
    };
    let advice = match holders[..] {
        [] => {
            for node in swarm.0.nodes.iter().filter(|node| node.is_down()) {
                it.notes.warn(
                    &path,
                    format!("{} is down, and was not searched for {first}", node.name()),
                );
            }
            return None;
        }
        _ if holders.iter().any(is_named) => return None,
        _ if names_node(constraints) => {
            "deploy there first, and change the constraint afterwards to move the data"
        }
        [node] if node.is_down() || node.spec.availability != Availability::Active => {
            "that node must be up and active"
        }
        [node] => return Some(node.id.clone()),
        _ => "remove the outdated copies, or choose one with the constraint node.hostname==NAME",
    };
    let volumes = Vec::from_iter(volumes.iter().cloned());
    let nodes = Vec::from_iter(holders.iter().map(|it| it.name()));
    it.notes.refuse(
        &path,
        format!("the data of {} is on {}; {advice}", volumes.join(", "), nodes.join(" and ")),
    );
    None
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
    let services =
        group.iter().filter(has_data).filter_map(|draft| swarm.service(&draft.result.name));
    let mut constraints = services.flat_map(|it| &it.spec.task_template.placement.constraints);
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
