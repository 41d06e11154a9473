//! Decides which slot a task of a backup or a restore works on, and where it must run for that.
//!
//! # Rules
//!
//! 1. A backup waits until its slot has marked data that is neither being handed over nor in doubt.
//! 2. A restore runs on the slot's own node if that suits, and otherwise where the slots that share a volume can meet.
//! 3. A task that has a node keeps its order. A backup is ended if its data has changed its place since.
//! 4. A restore that was ordered before a restore of the swarm is ended.
//! 5. A job of a stack with deployers works only on that stack's services and volumes.

use std::time::SystemTime;

use swarm_proto::stack::is_within;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::{Node, ReplicatedJob, Service, SlotData, Task, VolumeOrder};
use swarm_store::{Confinement, Object as _, Tables};
use swarm_task_rules::labels::backup::{Target, takes_any_slot};
use swarm_task_rules::labels::volumes::VOLUMES;
use swarm_task_rules::labels::{DataJob, repository};

use super::adoption::lost_era;
use super::coverage::uncovered_names;
use super::home::is_drained;
use super::meeting_place::meeting_place;
use super::orders::{own_constraints, rejected};
use super::slot::{constraints, meets, policy};
use super::state::{SlotState, has_data};
use super::{names, record, replicas, seniors};
use swarm_task_rules::placement::is_placed;

/// Why a task can't begin. Users see these texts.
#[derive(Debug, thiserror::Error)]
pub enum Hindrance {
    /// The label names no service.
    #[error("waiting for the service {0}, which does not exist")]
    NoService(String),
    /// Nothing says where the service's data is.
    #[error("waiting for the service {0} to get the label {VOLUMES}=keep or {VOLUMES}=move")]
    NoLabel(String),
    /// The slot is in no state to be copied.
    #[error("waiting for {0}, which {1}")]
    Slot(String, &'static str),
    /// The job may take any slot, and none is fit.
    #[error("waiting for a slot of {0} that is running and ready, on a node that suits the job")]
    NoReplica(String),
    /// A deployer could read or replace the data of another stack.
    #[error(
        "the job's stack has deployers, so the job may only work on that stack's services and volumes"
    )]
    Foreign,
}

/// The service that a job works on.
///
/// # Errors
/// If there is none, or it is not tied to its data.
pub fn target_of<'a>(tables: &'a Tables, target: &Target) -> Result<&'a Service, Hindrance> {
    let found = target.names.iter().find_map(|name| tables.by_name::<Service>(name));
    let service = found.ok_or_else(|| Hindrance::NoService(target.names.join(" or ")))?;
    policy(service).ok_or_else(|| Hindrance::NoLabel(service.name().to_owned()))?;
    Ok(service)
}

/// The names of the slots for which a run of the job has a task. A service that is scaled to zero keeps its first slot.
///
/// A job that takes any slot is known by the one that it took last.
pub fn covered_slots(tables: &Tables, job: &Service) -> Option<Vec<String>> {
    let kind = DataJob::of(job.annotations())?;
    let target = kind.target()?;
    let Ok(service) = target_of(tables, target) else {
        return Some(vec![record::slot_name(target.names.first()?, target.slot.unwrap_or(1))]);
    };
    let takes_any = takes_any_slot(job.annotations());
    if takes_any && let Some((slot, _)) = replicas::last_backup(tables, service, job) {
        return Some(vec![slot]);
    }
    let count = match service.mode() {
        Some(Mode::Replicated(mode)) if target.slot.is_none() && !takes_any => mode.replicas.max(1),
        _ => 1,
    };
    let seniors = seniors::senior_slots(tables, service).unwrap_or_default();
    let numbers = target.slot.into_iter().chain(seniors::in_order(&seniors)).take(count as usize);
    Some(numbers.map(|number| record::slot_name(service.name(), number)).collect())
}

/// The mode that gives a backup or a restore a task for each slot of its target. They run at once, so that a slot whose node
/// is away holds up no other.
pub fn fitted_mode(tables: &Tables, job: &Service) -> Option<ReplicatedJob> {
    let count = covered_slots(tables, job)?.len() as u64;
    Some(ReplicatedJob { max_concurrent: count, total_completions: count })
}

/// A task that has not started, with its new order or its end; `None` if it stays as it is.
pub(super) fn revised(
    tables: &Tables,
    confinement: &Confinement,
    task: &Task,
    now: SystemTime,
) -> Option<Task> {
    let kind = DataJob::of_task(task)?;
    if kind == DataJob::State {
        let order = Box::new(VolumeOrder { swarm_id: swarm_id(tables), ..VolumeOrder::default() });
        return lacks_order(task).then(|| Task { local_volumes: Some(order), ..task.clone() });
    }
    let job = tables.get::<Service>(&task.service_id)?;
    let is_restore = matches!(kind, DataJob::Restore(_));
    let restore_count = record::restore_count(tables);
    let ordered = task.local_volumes.as_ref().and_then(|order| order.data.as_ref());
    // The task may have run in the history that was lost, and a slot may be using a copy with its ID.
    if is_restore && ordered.is_some_and(|data| data.restore_count < restore_count) {
        return Some(rejected(task, "the swarm was restored", now));
    }
    let order = order_for(tables, confinement, job, task, kind.target()?, is_restore);
    if is_placed(task) {
        // A new order would make the node begin its copy again.
        let known = task.local_volumes.as_deref().filter(|known| known.step() == Step::BackUp)?;
        let is_still_valid = order.is_ok_and(|order| source(&order) == source(known));
        return (!is_still_valid).then(|| rejected(task, "the data has changed its place", now));
    }
    let mut order = order.unwrap_or_else(|hindrance| VolumeOrder {
        step: Step::Wait.into(),
        reason: hindrance.to_string(),
        ..VolumeOrder::default()
    });
    order.data.get_or_insert_default().restore_count = restore_count;
    let order = Some(Box::new(order));
    (task.local_volumes != order).then(|| Task { local_volumes: order, ..task.clone() })
}

/// The ID and the epoch of the copy that a backup is ordered to read.
fn source(order: &VolumeOrder) -> Option<(&str, u64)> {
    order.data.as_ref().map(|data| (data.copy_id.as_str(), data.epoch))
}

/// Whether a job's task needs an order and has none. A backup of the swarm's state to the repository needs one too, which
/// only has the swarm's ID for the manifest.
pub(super) fn lacks_order(task: &Task) -> bool {
    task.local_volumes.is_none()
        && DataJob::of_task(task)
            .is_some_and(|kind| kind.target().is_some() || repository::is_task(task))
}

fn swarm_id(tables: &Tables) -> String {
    tables.cluster().map_or_default(|cluster| cluster.id.clone())
}

fn order_for(
    tables: &Tables,
    confinement: &Confinement,
    job: &Service,
    task: &Task,
    target: &Target,
    is_restore: bool,
) -> Result<VolumeOrder, Hindrance> {
    let service = target_of(tables, target)?;
    let number = slot_number(tables, service, task, target)?;
    let slot = record::slot_name(service.name(), number);
    let data = record::get(tables, &slot).unwrap_or(SlotData { slot, ..SlotData::default() });
    let mounts = names::mounts_of_slot(service, number);
    let mounted_names: Vec<_> = mounts.iter().map(|mount| mount.source.clone()).collect();

    let stacks = confinement.stacks_of(job);
    let is_own =
        |name: &String| stacks.is_empty() || stacks.iter().any(|stack| is_within(name, stack));
    if !confinement.may_affect(job, service)
        || !mounted_names.iter().chain(&data.volume_names).all(is_own)
    {
        return Err(Hindrance::Foreign);
    }
    if !is_restore {
        check_source(tables, &data)?;
        return Ok(VolumeOrder {
            step: Step::BackUp.into(),
            data: Some(data),
            mounted_names,
            mounts,
            swarm_id: swarm_id(tables),
            uncovered_names: uncovered_names(service, number),
            ..VolumeOrder::default()
        });
    }
    // The slot's own node is best: the old data stays beside the new, and slots that share a volume stay together.
    let suits = |node: &Node| {
        !node.is_down()
            && !is_drained(node)
            && meets(constraints(service), node)
            && meets(own_constraints(task), node)
    };
    let is_at_home = tables.get::<Node>(&data.node_id).is_some_and(|node| suits(node));
    let mut constraints = constraints(service).to_vec();
    if !is_at_home && let Some(node) = meeting_place(tables, &data, &mounted_names, suits) {
        constraints.push(format!("node.id=={}", node.id));
    }
    Ok(VolumeOrder {
        step: Step::Restore.into(),
        lost_era: lost_era(tables, &data),
        data: Some(if is_at_home {
            data
        } else {
            SlotData { slot: data.slot, ..SlotData::default() }
        }),
        mounted_names,
        mounts,
        constraints,
        // The scheduler's explanations name this service as the origin of the constraints.
        reason: service.name().to_owned(),
        ..VolumeOrder::default()
    })
}

/// The number of the slot that a task works on.
fn slot_number(
    tables: &Tables,
    service: &Service,
    task: &Task,
    target: &Target,
) -> Result<u64, Hindrance> {
    if takes_any_slot(task.service_annotations.as_ref()) {
        let is_fit = |number: &u64| {
            let data = record::get(tables, &record::slot_name(service.name(), *number));
            data.is_some_and(|data| check_source(tables, &data).is_ok())
        };
        let found = replicas::candidates(tables, service, task).into_iter().find(is_fit);
        return found.ok_or_else(|| Hindrance::NoReplica(service.name().to_owned()));
    }
    // The number does not depend on the replicas, so a slot that is removed during the run is still backed up.
    let seniors = seniors::senior_slots(tables, service).unwrap_or_default();
    let own = || seniors::in_order(&seniors).nth(task.slot as usize);
    Ok(target.slot.or_else(own).unwrap_or_default())
}

/// Refuses a slot that is in no state to be backed up. A backup of an outdated or empty volume would count as the newest.
fn check_source(tables: &Tables, data: &SlotData) -> Result<(), Hindrance> {
    let is_unconfirmed = record::is_unconfirmed(tables, data);
    let why = match SlotState::of(data) {
        _ if !has_data(data) => "has no data yet",
        SlotState::HandingOver(_) => "is moving to another node",
        state if state == SlotState::InDoubt || is_unconfirmed => {
            "waits for its data after a restore"
        }
        _ if !data.is_marked => "has not started on its present data yet",
        _ => return Ok(()),
    };
    Err(Hindrance::Slot(data.slot.clone(), why))
}
