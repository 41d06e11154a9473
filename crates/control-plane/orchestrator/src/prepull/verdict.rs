//! Decides whether the old task of a prepull keeps running.

use std::slice;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_proto::Circumstance;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Node, Service, Task, TaskState};
use swarm_slot_copies::leader::{awaits_new_home, is_copying};
use swarm_store::Tables;
use swarm_task_rules::reason;

use super::next_image::{self, Fetch};
use super::{Prepull, may_keep};
use crate::dirty::is_of_current_version;
use crate::members::{self, Stop};
use crate::restart::policy::should_restart;
use crate::task::{is_draining, is_invalid, is_on_full_node, is_orphaned};
use crate::update::phase::UpdatePhase;
use crate::update::{is_refused, is_slot_dirty};

/// How long a task stays on a drained node for the image of its successor. This is enough for 1 GB at 100 Mbit/s, and
/// somebody who waits for the drain is still there.
pub(crate) const DRAIN_WAIT_MAX: Duration = Duration::from_secs(2 * 60);

/// What to do about a prepull.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PrepullAction {
    /// The old task keeps running; on a drained node, at most until the given time.
    Wait(Option<SystemTime>),
    /// The old task keeps running, and its node fetches the image.
    FetchOnOldNode,
    /// The new task fails with this error, since the old task's node could not fetch the image.
    Reject(String),
    /// The old task stops.
    Release,
    /// The old task stays, and the new one is given up.
    Cancel,
}

/// Decides about a prepull that began at `since`.
pub(super) fn verdict(
    now: SystemTime,
    tables: &Tables,
    (service, phase): (&Service, UpdatePhase),
    prepull: &Prepull,
    since: SystemTime,
) -> PrepullAction {
    let verdict = verdict_on_slot(now, tables, (service, phase), prepull, since);
    if verdict != PrepullAction::Release {
        return verdict;
    }
    // Another member may have gone missing since the prepull began. The update or the drain then begins again later.
    let stop =
        if is_update(tables, service, phase, &prepull.old) { Stop::Update } else { Stop::Move };
    match members::hold(now, tables, service, prepull.old.slot, stop) {
        Some(_) => PrepullAction::Cancel,
        None => PrepullAction::Release,
    }
}

fn is_update(tables: &Tables, service: &Service, phase: UpdatePhase, old: &Arc<Task>) -> bool {
    phase == UpdatePhase::Updating && is_slot_dirty(tables, service, slice::from_ref(old))
}

/// The verdict without regard to the service's other slots.
fn verdict_on_slot(
    now: SystemTime,
    tables: &Tables,
    (service, phase): (&Service, UpdatePhase),
    prepull: &Prepull,
    since: SystemTime,
) -> PrepullAction {
    let Prepull { old, new } = prepull;
    if has_lost_its_node(tables, new) {
        return PrepullAction::Cancel;
    }
    // This check precedes `may_keep`, or the successor would run a finished task a second time.
    if is_done(tables, service, old) {
        return PrepullAction::Cancel;
    }
    if !may_keep(tables, old) {
        return PrepullAction::Release;
    }
    let is_drain = tables.get::<Node>(&old.node_id).is_some_and(|node| is_draining(node));
    let is_update = is_update(tables, service, phase, old);
    if !(is_drain || is_update) || is_slot_dirty(tables, service, slice::from_ref(new)) {
        return PrepullAction::Cancel;
    }
    // The old task also runs while the new one copies the slot's volumes. An update counts a failure of that.
    if is_copying(new) && !(is_drain && new.has_ended()) {
        return PrepullAction::Wait(None);
    }
    // The disk has filled up since the task was placed. The next successor gets another node, or waits.
    if new.state() >= TaskState::Assigned && !new.has_ended() && is_on_full_node(tables, new) {
        return PrepullAction::Cancel;
    }
    if has_image(tables, new) || !will_report_image(tables, new) {
        return PrepullAction::Release;
    }
    if is_drain {
        // Unlike an update, a drain must empty the node even if the successor never gets its image.
        let until = since + DRAIN_WAIT_MAX;
        let is_hopeless = is_refused(new) && !reason::has(new, Circumstance::DiskFull);
        let is_over = new.has_ended() || is_hopeless || now >= until;
        return if is_over { PrepullAction::Release } else { PrepullAction::Wait(Some(until)) };
    }
    // If the new task has failed, the update counts that, and then either ends or releases the task.
    if !is_refused(new) {
        return PrepullAction::Wait(None);
    }
    if is_stranded(tables, prepull) || needs_a_new_home(new) || awaits_room(tables, prepull) {
        return PrepullAction::Wait(None);
    }
    // The new task probably needs what the old one occupies, and will then run on the same node.
    if !next_image::may_run_successor(tables, service, old) {
        return PrepullAction::Release;
    }
    match next_image::fetch(tables, old, new) {
        Fetch::NotAsked => PrepullAction::FetchOnOldNode,
        Fetch::Running => PrepullAction::Wait(None),
        Fetch::Done => PrepullAction::Release,
        Fetch::Failed(error) => PrepullAction::Reject(error),
    }
}

/// Whether the new task finds no node, and would not get the old task's node either, because that is paused.
pub(super) fn is_stranded(tables: &Tables, Prepull { old, new }: &Prepull) -> bool {
    let node = tables.get::<Node>(&old.node_id);
    needs_only_a_node(new) && node.is_some_and(|node| node.availability() == Availability::Pause)
}

/// Whether a full disk would keep the new task from running even if the old one stopped.
pub(super) fn awaits_room(tables: &Tables, Prepull { old, new }: &Prepull) -> bool {
    let service = tables.get::<Service>(&new.service_id);
    let may_stay =
        service.is_some_and(|service| next_image::may_run_successor(tables, service, old));
    needs_only_a_node(new)
        && if may_stay {
            is_on_full_node(tables, old)
        } else {
            reason::has(new, Circumstance::DiskFull)
        }
}

/// Whether the new task finds no node for the slot's data, and needs nothing that the old task holds.
pub(super) fn needs_a_new_home(new: &Task) -> bool {
    awaits_new_home(new) && needs_only_a_node(new)
}

/// The old task may hold an address or a cluster volume that the new one needs on any node.
fn needs_only_a_node(new: &Task) -> bool {
    is_refused(new)
        && new.state() == TaskState::Pending
        && !reason::has(new, Circumstance::VolumeInUse)
}

/// Whether a task has ended for good while it waited, and no update asks for another.
fn is_done(tables: &Tables, service: &Service, task: &Task) -> bool {
    task.has_ended()
        && is_of_current_version(service, task)
        && !should_restart(tables, service, task)
}

/// Whether a task's node is down, drained or removed, or was paused before it took the task of a global service.
fn has_lost_its_node(tables: &Tables, task: &Task) -> bool {
    if task.node_id.is_empty() {
        return false;
    }
    let Some(node) = tables.get::<Node>(&task.node_id) else { return true };
    let is_taken = task.state() >= TaskState::Assigned;
    is_invalid(node)
        || is_orphaned(task)
        || (node.availability() == Availability::Pause && !is_taken)
}

/// Whether the node of a task has its image: the task says so, or another one on the node shows it.
fn has_image(tables: &Tables, task: &Task) -> bool {
    let is_reported = task.status.as_ref().is_some_and(|status| status.image.is_some());
    is_reported
        || task.state() == TaskState::Ready
        || (task.state() >= TaskState::Assigned
            && !task.has_ended()
            && next_image::is_on_node(tables, &task.node_id, task))
}

/// Whether the image can be awaited. Other engines only report the state READY, which a task doesn't reach before it
/// has its cluster volumes, and the old task may hold those.
fn will_report_image(tables: &Tables, task: &Task) -> bool {
    task.volumes.is_empty() || tables.get::<Node>(&task.node_id).is_some_and(|node| node.is_ours())
}
