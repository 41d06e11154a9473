//! Tasks that run without their data, on an outdated copy of it, or on a volume with other options than they ask for.

use std::collections::{BTreeMap, HashMap, HashSet};

use swarm_client::objects::{Availability, Node, Service, Task};
use swarm_proto::ReasonKind;
use swarm_proto::reports::{MismatchedVolume, SlotVolumes};

use super::scene::{Scene, reason};
use super::{ignoring, placement};
use crate::finding::{Finding, Kind, counted, quoted};

/// What one task lacks.
struct Loss<'a> {
    task: &'a Task,
    kind: Kind,
    why: String,
    /// The node that has the data.
    holder: Option<&'a Node>,
}

pub(super) fn examine(scene: &Scene, service: &Service) -> Vec<Finding> {
    let slots = scene.slots.get(&service.id.0);
    let moved: HashMap<u64, &SlotVolumes> = slots
        .iter()
        .filter(|it| !it.earlier_hostnames.is_empty())
        .map(|it| (it.slot, *it))
        .collect();
    let wanted = || scene.tasks(service).iter().copied().filter(|task| task.is_wanted());
    let live: HashSet<u64> = wanted().map(|task| task.slot).collect();
    let live = slots.iter().filter(|it| live.contains(&it.slot));
    let in_use = live
        .flat_map(|slot| slot.volume_names.iter().map(|name| (&*slot.node_id, &**name)))
        .collect();
    let mut losses = BTreeMap::<Kind, Vec<Loss>>::new();
    let mut mismatches = Vec::new();
    for task in wanted() {
        let loss = match moved.get(&task.slot).filter(|slot| slot.node_id == task.node_id.0) {
            Some(slot) => left_behind(scene, service, task, slot, &in_use),
            None => noticed(scene, task),
        };
        if let Some(loss) = loss {
            losses.entry(loss.kind).or_default().push(loss);
        }
        mismatches.extend(
            scene.mismatches.get((&task.node_id.0, &task.id.0)).iter().map(|it| (task, *it)),
        );
    }
    let findings = losses.values().map(|losses| describe(scene, service, losses));
    findings.chain(mismatched(scene, service, &mismatches)).collect()
}

/// Data of the slot on a node where it ran before. A copy that another replica uses, as `(node ID, name)`, is not lost.
fn left_behind<'a>(
    scene: &'a Scene,
    service: &Service,
    task: &'a Task,
    slot: &'a SlotVolumes,
    in_use: &HashSet<(&str, &str)>,
) -> Option<Loss<'a>> {
    let earlier = slot.earlier_hostnames.iter().flat_map(|name| scene.nodes_by_name.get(name));
    let mut copies =
        earlier.flat_map(|node| slot.volume_names.iter().map(move |name| (*node, name)));
    copies.find_map(|(node, name)| {
        let was_empty = slot.empty_names.contains(name);
        let may_be_written = !service.mount_of(name)?.is_read_only;
        // A node that is down or older may have anything.
        let has_data = scene.reports.get(&*node.id.0).is_none_or(|report| match report.volumes.iter().find(|it| it.name == *name) {
            Some(copy) => !copy.has_options && !copy.is_empty && (was_empty || !copy.is_unwritten),
            None => report.has_more_volumes,
        });
        let own = scene.reports.get(&*slot.node_id).and_then(|report| report.volumes.iter().find(|it| it.name == *name));
        if !has_data || own.is_some_and(|it| it.has_options) || in_use.contains(&(&*node.id.0, &**name)) {
            return None;
        }
        let (kind, why) = if was_empty {
            (Kind::EmptyVolume, format!("volume {name} was empty when the task came here: its data is on {}", node.name()))
        } else {
            (Kind::StaleVolume, format!("the task has also run on {}, and what it wrote to volume {name} has stayed there", node.name()))
        };
        (was_empty || may_be_written).then_some(Loss { task, kind, why, holder: Some(node) })
    })
}

/// What the task's own node says, if the leader has no record of a move.
fn noticed<'a>(scene: &Scene<'a>, task: &'a Task) -> Option<Loss<'a>> {
    let reason = Some(reason(task)).filter(|reason| reason.kind() == ReasonKind::EmptyVolume)?;
    let holder = scene.lists.nodes.iter().find(|node| node.name() == reason.subject);
    Some(Loss { task, kind: Kind::EmptyVolume, why: task.status.err.clone(), holder })
}

fn describe(scene: &Scene, service: &Service, losses: &[Loss]) -> Finding {
    let Loss { kind, why, holder, .. } = &losses[0];
    let name = &service.spec.name;
    let tasks: Vec<&Task> = losses.iter().map(|loss| loss.task).collect();
    let state = if *kind == Kind::EmptyVolume {
        "that started on an empty volume"
    } else {
        "whose volume lacks later writes"
    };
    let problem = format!(
        "service {name} has {}{} {state}",
        counted(tasks.len(), "task"),
        scene.places(&tasks)
    );
    let mut finding = Finding::new(*kind, name, problem).critical().because(why);
    let Some(holder) = holder else {
        return finding.update("once you have restored the data, or given it up", "--force");
    };
    // With more replicas, the constraint would take the others away from their data.
    if service.spec.mode.replicated.as_ref().is_some_and(|mode| mode.replicas == 1) {
        let when = if holder.is_down() { ", once that node is back" } else { "" };
        finding = finding.update(
            format!("to return to the data on {}{when}", holder.name()),
            &placement::pinning(service, holder),
        );
        if holder.spec.availability != Availability::Active {
            finding.remedies[0]
                .command
                .insert_str(0, &format!("{} && ", placement::activating(holder)));
        }
    }
    finding
        .update(
            "if the present data is the right one, to keep the tasks with it from now on",
            "--label-add swarm.volumes=keep",
        )
        .update(
            "if the volume is only a cache",
            &ignoring(service, &[Kind::EmptyVolume, Kind::StaleVolume]),
        )
}

/// The advice is another name, since removing the volume might delete data.
fn mismatched(
    scene: &Scene,
    service: &Service,
    all: &[(&Task, &MismatchedVolume)],
) -> Option<Finding> {
    let (_, MismatchedVolume { name: volume, target, option_names, .. }) = all.first()?;
    let tasks: Vec<&Task> =
        all.iter().filter(|(_, it)| it.name == *volume).map(|(task, _)| *task).collect();
    let name = &service.spec.name;
    let finding = Finding::new(
        Kind::VolumeOptions,
        name,
        format!(
            "volume {volume}{} has other options than service {name} asks for",
            scene.places(&tasks)
        ),
    )
    .critical()
    .because(format!(
        "a volume keeps the options with which it was created, and these differ: {}",
        option_names.join(", ")
    ));
    Some(match service.stack() {
        Some(stack) => finding.remedy(
            "after you have given the volume another name in the stack file; the old data stays where it is",
            format!("docker stack deploy --compose-file FILE {}", quoted(stack)),
        ),
        None => finding.update(
            "to get a new volume with the options; the old data stays where it is",
            &format!("--mount-add source=NAME,target={},volume-opt=OPTION", quoted(target)),
        ),
    })
}
