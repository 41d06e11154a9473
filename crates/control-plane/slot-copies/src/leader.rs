//! Knows which node has the local volumes of each slot, and ties slots with the label `swarm.volumes` to them.
//!
//! ```text
//!  first task   PLACE_ANYWHERE ─► CLAIM ─(the node has marked the volumes)─► USE
//!  later tasks  PLACE_WITH_DATA ─► USE
//!  a move       PLACE_ANYWHERE ─► COPY ─(the old task has stopped)─► TAKE_OVER ─(the copy is complete)─► USE
//! ```
//!
//! A slot's `SlotData` in the store names the one current copy; `record` keeps it there, and `state` has its states. A
//! move takes effect with the single log entry that names the new copy. From the facts in `slot`, `events` decides how
//! the record changes, and `orders` gives each task a `VolumeOrder` for the scheduler and the node. `ledger`
//! finds slots that share volumes, `departure` says when they may move, and `search` finds their data after a restore.
//! `first_node` leads a slot to volumes that a release has found. [`Custody`] is the control loop.
//!
//! A second loop, [`DataJobs`] in `backup_loop`, serves the jobs that back up and restore volumes. `job_orders` sends their
//! tasks to the data or to a `meeting_place`, `backups` records what they have done, and `adoption` makes a restored copy
//! the current one. `copies` decides for the commands of `swarm volume`, and `standby` for the standby copies. SwarmKit
//! has no equivalent.

pub mod adoption;
mod backup_loop;
pub mod backups;
pub mod copies;
mod coverage;
mod custody;
mod departure;
mod events;
mod first_node;
pub mod give_up;
mod handover;
pub mod home;
mod job_orders;
mod ledger;
mod meeting_place;
mod names;
mod orders;
mod record;
pub mod replicas;
mod search;
mod seniors;
mod slot;
pub mod standby;
mod state;

use std::cell::LazyCell;
use std::collections::BTreeSet;

use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::volume_report::Stage;
use swarm_proto::v1::{Node, Resource, Service, SlotData, Task, VolumeOrder, VolumeReport};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::DataJob;
use swarm_task_rules::labels::volumes::has_label;

pub use backup_loop::DataJobs;
pub use coverage::{has_node_data, is_data_path, uncovered_names};
pub use custody::Custody;
pub use first_node::first_node_constraint;
pub use job_orders::{covered_slots, fitted_mode, target_of};
pub use record::{read, slot_resource};
pub use seniors::senior_slots;
pub use state::has_data;

use self::search::Census;
use self::state::SlotState;
use swarm_task_rules::placement::is_active;

/// The records of all slots, each with the node that has its data now.
///
/// A record follows a machine that has joined again only when its slot needs a task.
pub fn located_records(tables: &Tables) -> impl Iterator<Item = SlotData> {
    let census = LazyCell::new(|| Census::new(tables, record::restore_count(tables)));
    tables.iter::<Resource>().filter_map(|resource| read(resource)).map(move |mut data| {
        if tables.get::<Node>(&data.node_id).is_none_or(|node| node.is_down())
            && let Some(found) = census.rejoined(&data)
        {
            data.node_id.clone_from(&found.node.id);
        }
        data
    })
}

/// The names of the volumes that the next task of a slot would mount; none if the slot has no service.
pub fn mounted_names(tables: &Tables, slot: &str) -> BTreeSet<String> {
    let (name, number) = record::split_slot_name(slot);
    let service = tables.by_name::<Service>(name);
    let mounts = service.into_iter().flat_map(|service| names::mounts_of_slot(service, number));
    mounts.map(|mount| mount.source).collect()
}

/// Whether a task that copies its slot's volumes lacks only the latest changes, so that the old task may stop.
pub fn has_caught_up(task: &Task) -> bool {
    report(task).is_some_and(|report| report.stage() != Stage::Observed)
}

/// Whether a task has got another node than the one with its slot's data, and has not caught up yet.
pub fn is_copying(task: &Task) -> bool {
    let order = task.local_volumes.as_deref().filter(|order| order.step() != Step::Observe);
    let data = order.and_then(|order| order.data.as_ref()).filter(|data| state::has_data(data));
    !task.node_id.is_empty()
        && data.is_some_and(|data| data.node_id != task.node_id)
        && !has_caught_up(task)
}

/// Whether a task waits for another node than the one with its data, so that stopping its predecessor would not help it.
pub fn awaits_new_home(task: &Task) -> bool {
    let Some(order) = task.local_volumes.as_deref() else { return false };
    task.node_id.is_empty()
        && matches!(order.step(), Step::PlaceAnywhere | Step::Wait)
        && order.data.as_ref().is_some_and(state::has_data)
}

/// The order of a task on the node `reader_id`, if it allows that node to read volumes from the node `holder_id`.
pub fn permit<'a>(
    tables: &'a Tables,
    task_id: &str,
    reader_id: &str,
    holder_id: &str,
) -> Option<&'a VolumeOrder> {
    let task = tables.get::<Task>(task_id)?;
    let order = task.local_volumes.as_deref()?;
    // An order from a backup may name a copy that was handed over since.
    let data = order.data.as_ref().filter(|data| !record::is_unconfirmed(tables, data))?;
    let is_copying = is_active(task) && matches!(order.step(), Step::Copy | Step::TakeOver);
    (is_copying && task.node_id == reader_id && data.node_id == holder_id).then_some(order)
}

/// Whether a task may get no node yet, because it is tied to its data and has no order.
pub fn awaits_order(tables: &Tables, task: &Task) -> bool {
    if DataJob::of_task(task).is_some() {
        return job_orders::lacks_order(task);
    }
    if task.local_volumes.is_some() || !(has_label(task) || names::has_volumes(task)) {
        return false;
    }
    let service = tables.get::<Service>(&task.service_id).map(|service| &**service);
    let data = service
        .and_then(|service| record::get(tables, &record::slot_name(service.name(), task.slot)));
    task.slot > 0 && task.job_iteration.is_none() && is_tied(task, service, data.as_ref())
}

/// Whether a task may start only on its slot's current data: the task or its service has the label, or the label was
/// removed and no task has run on the data since. A later service with the same name and other volumes is free.
fn is_tied(task: &Task, service: Option<&Service>, data: Option<&SlotData>) -> bool {
    has_label(task)
        || (names::has_volumes(task) && service.and_then(slot::policy).is_some())
        || data.is_some_and(|data| is_tied_by_record(task, data))
}

/// Whether a slot's record still ties its data, and the task is of the same service or mounts one of the same volumes.
fn is_tied_by_record(task: &Task, data: &SlotData) -> bool {
    if SlotState::of(data) == SlotState::Untied || data.volume_names.is_empty() {
        return false;
    }
    let is_same_service = data.service_id == task.service_id;
    names::mounted(task).iter().any(|name| is_same_service || data.volume_names.contains(name))
}

fn report(task: &Task) -> Option<&VolumeReport> {
    task.status.as_ref()?.local_volumes.as_deref()
}
