//! Decides whether a slot may switch to its standby unasked. The leases decide when.
//!
//! # Rules
//!
//! 1. The data's node is lost, and the slot or a slot that shares its volumes has the label for failovers.
//! 2. The standby is of the slot's present data, and none of those slots is handing its data over or in doubt.
//! 3. The standby was made under the present fence, and its node is up and has room for a task.
//! 4. When the data's node was lost, the standby was final, or no older than the label allows.
//! 5. The standby has every volume that those slots mount and have data in.

use std::time::Duration;

use swarm_base::shown;
use swarm_proto::standby::SlotStandby;
use swarm_proto::v1::disk_report::Level;
use swarm_proto::v1::{Node, Task};
use swarm_store::{Tables, Write};
use swarm_task_rules::labels::standby::FAILOVER;

use super::revision::is_of_present_data;
use super::{Group, millis, of, put};
use crate::leader::copies::check_settled;
use crate::leader::home::{is_out_of_reach, is_up};
use crate::leader::ledger::Ledger;

/// Why a slot does not fail over. Users see these texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Obstacle {
    #[error("the service does not have the label {FAILOVER}")]
    Unwanted,
    #[error("its node is up")]
    SourceIsUp,
    #[error("it has no standby yet")]
    NoCopy,
    #[error("its data is moving or being replaced")]
    Unsettled,
    #[error("the node with its standby is down")]
    CopyIsAway,
    #[error("the disk of the node with its standby is full")]
    NoRoom,
    #[error(
        "its standby has not been updated since its node's daemon was stopped, the swarm was without a leader, or the labels or the nodes have changed, so that node may be about to return or still accept writes"
    )]
    Unfenced,
    #[error("its standby is older than the {} that the label {FAILOVER} allows", shown(*.0))]
    TooOld(Duration),
    #[error("its standby lacks the volume {0}")]
    Lacks(String),
}

/// Whether the slot with this name is to fail over, once its leases have ended.
///
/// # Errors
/// The reason why it is not.
pub fn failover_verdict(tables: &Tables, slot: &str) -> Result<(), Obstacle> {
    let record = of(tables, slot).ok_or(Obstacle::NoCopy)?;
    if is_up(tables, &record.source_node_id) || record.lost_ms == 0 {
        return Err(Obstacle::SourceIsUp);
    }
    readiness(tables, &Ledger::of(tables), &record, record.lost_ms)
}

/// Whether a task's slot has lost its node, and is about to switch to a standby: its own, or that of a slot with which it
/// shares volumes.
pub fn awaits_failover(tables: &Tables, task: &Task) -> bool {
    let data = task.local_volumes.as_ref().and_then(|order| order.data.as_ref());
    let Some(data) = data.filter(|data| is_out_of_reach(tables, data)) else { return false };
    let ledger = Ledger::of(tables);
    let group = Group::around(tables, &ledger, &data.slot);
    // The task gets its new order a moment after the switch.
    let has_switched = ledger.get(&data.slot).is_some_and(|now| is_up(tables, &now.node_id));
    has_switched
        || group.members.iter().any(|member| failover_verdict(tables, &member.slot).is_ok())
}

/// Whether the slot could fail over, had its node been lost at this time.
pub(super) fn readiness(
    tables: &Tables,
    ledger: &Ledger,
    record: &SlotStandby,
    lost_ms: i64,
) -> Result<(), Obstacle> {
    let group = Group::around(tables, ledger, &record.slot);
    let age_max =
        group.policy().and_then(|policy| policy.failover_age).ok_or(Obstacle::Unwanted)?;
    let copy = record.copy.as_ref().ok_or(Obstacle::NoCopy)?;
    let is_settled = group.members.iter().all(|data| check_settled(tables, data).is_ok());
    if !is_settled || !is_of_present_data(tables, record, group.members[0]) {
        return Err(Obstacle::Unsettled);
    }
    if !record.is_fenced || !copy.is_fenced || copy.node_id != record.node_id {
        return Err(Obstacle::Unfenced);
    }
    if !is_up(tables, &copy.node_id) {
        return Err(Obstacle::CopyIsAway);
    }
    if tables.get::<Node>(&copy.node_id).is_some_and(|node| node.disk_level() == Level::Exhausted) {
        return Err(Obstacle::NoRoom);
    }
    if !copy.is_final && lost_ms - copy.taken_ms > millis(age_max) {
        return Err(Obstacle::TooOld(age_max));
    }
    let lacking = group.mounted_names().into_iter().find(|name| !copy.volume_names.contains(name));
    lacking.map_or(Ok(()), |name| Err(Obstacle::Lacks(name)))
}

/// The writes that record why the switch of a slot has failed, so that users don't wait for it in vain.
pub fn note_failure(tables: &Tables, slot: &str, error: &str) -> Vec<Write> {
    let record = of(tables, slot).filter(|record| record.lost_ms != 0 && record.error != error);
    record.map_or_default(|record| put(tables, SlotStandby { error: error.to_owned(), ..record }))
}
