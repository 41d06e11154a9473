//! Knows which node has the local volumes of each slot, and ties slots with the label `swarm.volumes` to them.
//!
//! ```text
//!  first task   PLACE_ANYWHERE ─► CLAIM ─(the node has marked the volumes)─► USE
//!  later tasks  PLACE_WITH_DATA ─► USE
//!  a move       PLACE_ANYWHERE ─► COPY ─(the old task has stopped)─► TAKE_OVER ─(the copy is complete)─► USE
//! ```
//!
//! A slot's `SlotData` in the store names the one current copy; `record` keeps it there. A move takes effect with the
//! single write that names the new copy. `slot` decides, and gives each task a `VolumeOrder` for the scheduler and the
//! node. [`Custody`] is the control loop. SwarmKit has no equivalent.

mod custody;
mod home;
mod names;
mod record;
mod slot;

use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::volume_report::Stage;
use swarm_proto::v1::{Task, VolumeOrder, VolumeReport};
use swarm_store::Tables;
use swarm_task_labels::VolumePolicy;

pub use custody::Custody;
pub(crate) use home::{Home, tracks_volumes};
pub use record::read;

use crate::task::is_active;

/// Whether a task that copies its slot's volumes lacks only the latest changes, so that the old task may stop.
pub fn has_caught_up(task: &Task) -> bool {
    report(task).is_some_and(|report| report.stage() != Stage::Observed)
}

/// Whether a task has got another node than the one with its slot's data, and has not caught up yet.
pub fn is_copying(task: &Task) -> bool {
    let order = task.local_volumes.as_deref().filter(|order| order.step() != Step::Observe);
    let data = order.and_then(|order| order.data.as_ref()).filter(|data| slot::has_data(data));
    !task.node_id.is_empty()
        && data.is_some_and(|it| it.node_id != task.node_id)
        && !has_caught_up(task)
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
    let is_allowed = is_active(task)
        && task.node_id == reader_id
        && matches!(order.step(), Step::Copy | Step::TakeOver)
        && order.data.as_ref().is_some_and(|data| data.node_id == holder_id);
    is_allowed.then_some(order)
}

/// Whether a task was created with the label `swarm.volumes`.
pub(crate) fn is_tied(task: &Task) -> bool {
    task.slot > 0
        && task.job_iteration.is_none()
        && VolumePolicy::of(task.service_annotations.as_ref()).is_some()
}

fn report(task: &Task) -> Option<&VolumeReport> {
    task.status.as_ref()?.local_volumes.as_deref()
}
