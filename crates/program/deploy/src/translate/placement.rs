//! Finds the services that share data, and says what each needs. The leader chooses their nodes.
//!
//! The rules:
//! 1. Services that share a volume or a [`Tie`], directly or through others, form a group. Global services are in no group.
//! 2. A group with a tie needs a pin to one node, unless the file gives it constraints. The user has then chosen the nodes.
//! 3. A service takes the constraints of its whole group if the group shares volumes or namespaces, or if it has none
//!    itself.
//! 4. A group that shares a volume follows its first task, through the label `swarm.deploy.group`.
//! 5. A group with Docker's socket runs on a manager, unless it has a pin or constraints.
//! 6. The volumes of a replicated service may move with it, unless the service also has an external volume.

use std::collections::BTreeSet;
use std::path::PathBuf;

use swarm_proto::releases::{DataGroup, DataUser};
use swarm_task_rules::labels::api::SOCKET_PATH;
use swarm_task_rules::labels::features::group::GROUP;
use swarm_task_rules::labels::features::volumes::VOLUMES;
use swarm_task_rules::placement::constraint::Constraint;

use super::needs::Tie;
use super::{Draft, Translation, distinct, push_new};
use crate::project::{Mode, Project};

pub(super) fn translate(translation: &mut Translation, drafts: &mut [Draft]) {
    for draft in drafts.iter_mut() {
        draft.result.definition.deploy.placement.constraints =
            distinct(draft.source.deploy.placement.constraints.clone());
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
            explain(translation, draft, "each node that runs the service");
        }
    }
    for mut group in groups(drafts) {
        place(translation, &mut group);
    }
}

/// The sets of services that share data, directly or through others. A global service has its own on each node.
fn groups<'a, 'b>(drafts: &'a mut [Draft<'b>]) -> Vec<Vec<&'a mut Draft<'b>>> {
    let mut groups: Vec<Vec<&mut Draft>> = Vec::new();
    for draft in drafts.iter_mut().filter(|draft| !draft.mode.is_global()) {
        let own = shared_data(draft);
        let related = groups.extract_if(.., |group| {
            group.iter().any(|other| !shared_data(other).is_disjoint(&own))
        });
        let merged = related.flatten().chain([draft]).collect();
        groups.push(merged);
    }
    groups
}

/// The names of the volumes and ties that a service can have in common with others.
fn shared_data(draft: &Draft) -> BTreeSet<String> {
    shared_volumes(draft).chain(draft.needs.ties.iter().map(Tie::name)).cloned().collect()
}

/// A volume with a template in its name belongs to one replica.
fn shared_volumes<'a>(draft: &'a Draft) -> impl Iterator<Item = &'a String> {
    draft.needs.volumes.iter().filter(|name| !name.contains("{{"))
}

/// Describes a group to the leader, and gives its services their constraints.
fn place(translation: &mut Translation, group: &mut [&mut Draft]) {
    let volumes: BTreeSet<String> =
        group.iter().flat_map(|draft| shared_volumes(draft)).cloned().collect();
    let mut constraints = node_constraints(group);
    // Whoever writes constraints has decided where the paths are.
    let is_placed = !constraints.is_empty();
    let is_tied = group.iter().any(|draft| !draft.needs.ties.is_empty());
    let needs_pin = is_tied && !is_placed;
    // A service whose replicas each have their own volumes is a group too, but needs no constraint.
    let with_volumes = group.iter().find(|draft| !draft.needs.volumes.is_empty());
    let name = volumes.first().or(with_volumes.map(|draft| &draft.result.name)).cloned();
    if is_tied || name.is_some() {
        translation.stack.data_groups.push(DataGroup {
            name: name.clone().unwrap_or_default(),
            users: group.iter().map(|draft| data_user(translation.project, draft)).collect(),
            constraints: constraints.clone(),
            needs_pin,
            ..DataGroup::default()
        });
    }
    if is_placed {
        check_own_placement(translation, group, &constraints);
    } else if !is_tied && group.iter().any(|draft| draft.needs.has_socket) {
        constraints.push("node.role==manager".to_owned());
    }
    // The first task decides the node for all, so it must meet the constraints of all.
    let shares_node = !volumes.is_empty() || group.iter().any(|draft| draft.source.has_partners());
    for draft in group {
        let has_own_constraints = !draft.source.deploy.placement.constraints.is_empty();
        if !is_placed || shares_node || !has_own_constraints {
            constraints.iter().for_each(|constraint| constrain(draft, constraint));
        }
        // A single task gets the label too, so that replicas and services that are added later find it.
        if let Some(name) = &name {
            draft.label(GROUP, name);
        }
        if let Some(volume) = volumes.first() {
            constrain(draft, &format!("service.labels.{GROUP}=={volume}"));
        }
        draft.result.ties = draft.needs.ties.iter().filter_map(Tie::explained).collect();
        draft.result.directories.clone_from(&draft.needs.directories);
        if needs_pin {
            create_sources(translation, draft);
        }
    }
}

/// The constraints that the file gives to a group's services, without those that refer to other services.
fn node_constraints(group: &[&mut Draft]) -> Vec<String> {
    let all = group.iter().flat_map(|draft| &draft.source.deploy.placement.constraints);
    all.filter(|constraint| !constraint.trim_start().starts_with("service.")).cloned().collect()
}

/// Lets a service's one node create the missing sources of its binds, as Compose would. With a choice of nodes, the
/// service could start without its data instead. On the node itself, the command creates them.
fn create_sources(translation: &Translation, draft: &mut Draft) {
    let earlier =
        translation.findings(&draft.result.key).map_or(&[][..], |findings| &findings.mounts);
    let is_remote = translation.target_swarm.is_some()
        && !translation.is_local()
        && !translation.files.is_for_print;
    for mount in &mut draft.result.definition.volumes {
        let source = &mount.source;
        let is_new = is_remote
            && !translation.files.bound.contains_key(source)
            && draft.needs.directories.contains(&PathBuf::from(source));
        // A change of the option would replace the tasks.
        let old = earlier.iter().find(|old| old.kind == "bind" && old.source == *source);
        if old.map_or(is_new, |old| old.bind_options.create_mountpoint) {
            mount.bind.get_or_insert_default().create_host_path = Some(true);
        }
    }
}

fn data_user(project: &Project, draft: &Draft) -> DataUser {
    let mut user = DataUser {
        service: draft.result.name.clone(),
        volumes: shared_volumes(draft).cloned().collect(),
        is_job: draft.mode.is_job(),
        is_stopped: draft.source.replicas() == 0,
        after: draft.source.depends_on.keys().map(|key| project.service_name(key)).collect(),
        ..DataUser::default()
    };
    for tie in &draft.needs.ties {
        match tie {
            Tie::HostPath(path) => user.paths.push(path.clone()),
            // The socket of a manager shows the swarm too, and the client has asked a manager.
            Tie::Socket(_) => user.paths.push(SOCKET_PATH.to_owned()),
            Tie::ExternalVolume(name) => user.external_volumes.push(name.clone()),
            // Any node will do for these.
            Tie::MemoryVolume(_)
            | Tie::VolumeOfJob(_)
            | Tie::HostNetwork(_)
            | Tie::Namespaces(_)
            | Tie::DataJob(_)
            | Tie::SeenBy(_) => {}
        }
    }
    user
}

/// Refuses constraints that leave a choice of nodes to services that can't follow each other or their data.
fn check_own_placement(
    translation: &mut Translation,
    group: &[&mut Draft],
    constraints: &[String],
) {
    for draft in group {
        if draft.source.has_partners() && !names_node(constraints) {
            let text = "services that share namespaces need one node; add the constraint node.hostname==NAME, or remove all constraints";
            translation.notes.refuse(&draft.path, text);
        }
        if draft.mode.is_job() && !draft.needs.volumes.is_empty() && !names_node(constraints) {
            translation.notes.refuse(
                &draft.key("volumes"),
                "a job can't follow a volume; add the constraint node.hostname==NAME",
            );
        }
        explain(translation, draft, "each node that meets the constraints");
    }
}

fn names_node(constraints: &[String]) -> bool {
    constraints
        .iter()
        .any(|text| Constraint::parse(text).is_ok_and(|constraint| constraint.names_node()))
}

/// Warns of each tie of the service. `node` is the subject of the sentence.
fn explain(translation: &mut Translation, draft: &Draft, node: &str) {
    for tie in draft.needs.ties.iter().filter_map(Tie::explained) {
        translation.notes.warn(&draft.key("volumes"), format!("{node} {tie}"));
    }
}

fn constrain(draft: &mut Draft, constraint: &str) {
    push_new(&mut draft.result.definition.deploy.placement.constraints, constraint.to_owned());
}
