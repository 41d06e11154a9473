//! Keeps services with their data. Compose has one machine, so its files never say what must run where.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::json;
use swarm_client::objects::{Availability, Node, NodeId};
use swarm_task_rules::labels::features::volumes::VOLUMES;

use super::{Draft, Translation};
use crate::project::Mode;
use crate::site::{Site, Swarm};

/// The label of services that must run on one node. It has the name of one of their volumes.
const GROUP: &str = "swarm.deploy.group";
const ON_NODE: &str = "node.id==";

/// What a service's mounts ask of its node.
#[derive(Default)]
pub(super) struct Needs {
    /// The volumes that the swarm can track and move.
    pub(super) volumes: BTreeSet<String>,
    pub(super) ties: Vec<Tie>,
    /// The sources of binds that Compose would create.
    pub(super) directories: Vec<PathBuf>,
    pub(super) manager: bool,
    /// Whether the service writes to anything that outlasts a task.
    pub(super) writes: bool,
}

/// Something that is on one node, and that the swarm can't move.
#[derive(Clone)]
pub(super) enum Tie {
    ProjectFile(String),
    ProjectPath(String),
    HostPath(String),
    ExternalVolume(String),
    MemoryVolume(String),
    /// The swarm tracks the volumes of replicated services only.
    VolumeOfJob(String),
}

impl Tie {
    fn name(&self) -> &String {
        let (Self::ProjectFile(name)
        | Self::ProjectPath(name)
        | Self::HostPath(name)
        | Self::ExternalVolume(name)
        | Self::MemoryVolume(name)
        | Self::VolumeOfJob(name)) = self;
        name
    }

    /// The end of a sentence about the node that runs the service.
    fn explained(&self) -> String {
        match self {
            Self::ProjectFile(path) => {
                format!("must have {path}; with :ro, the file would be copied to any node")
            }
            Self::ProjectPath(path) => format!(
                "must have {path}; for other nodes, put it into the image or use a named volume"
            ),
            Self::HostPath(path) => format!("must have {path}"),
            Self::ExternalVolume(name) => format!("must have the external volume {name}"),
            Self::MemoryVolume(name) => format!("holds the volume {name} in memory"),
            Self::VolumeOfJob(name) => {
                format!("holds the volume {name}, since a job can't follow a volume")
            }
        }
    }
}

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

/// The node with the group's volumes, unless the managers keep each service with them already.
///
/// The managers find data by a service's name. A service that is new, renamed or regrouped must be led there.
fn find_data(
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
    let (volumes, nodes) = (
        Vec::from_iter(volumes.iter().cloned()),
        Vec::from_iter(holders.iter().map(|it| it.name())),
    );
    it.notes.refuse(
        &path,
        format!("the data of {} is on {}; {advice}", volumes.join(", "), nodes.join(" and ")),
    );
    None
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
    let mut keys =
        constraints.iter().filter_map(|it| it.split_once("==")).map(|(key, _)| key.trim());
    keys.any(|key| ["node.id", "node.hostname"].contains(&key))
}

/// Returns the constraint that keeps a group on one node.
fn pin(it: &mut Translation, group: &[&mut Draft], holder: Option<&NodeId>) -> String {
    let node = holder.cloned().or_else(|| Some(home(it.site?, group)));
    let node = node.unwrap_or_else(|| NodeId("MANAGER".to_owned()));
    let name =
        it.site.and_then(|site| site.swarm().node(&node)).map_or(node.0.as_str(), Node::name);
    for draft in group {
        explain(it, draft, &format!("the service runs only on {name}, which"));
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

/// A deployment through another manager must not take the services away from their data.
fn home(site: &Site, group: &[&mut Draft]) -> NodeId {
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

fn explain(it: &mut Translation, draft: &Draft, node: &str) {
    for tie in &draft.needs.ties {
        it.notes.warn(&draft.key("volumes"), format!("{node} {}", tie.explained()));
    }
}

fn constrain(draft: &mut Draft, constraint: &str) {
    draft.push("deploy.placement.constraints", json!(constraint));
}
