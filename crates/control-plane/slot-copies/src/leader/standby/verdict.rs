//! Decides whether a slot may switch to its standby unasked. The leases decide when.

use std::time::Duration;

use swarm_base::shown;
use swarm_proto::standby::SlotStandby;
use swarm_proto::v1::SlotData;
use swarm_store::Tables;
use swarm_task_rules::labels::standby::FAILOVER;

use super::revision::is_of_present_data;
use super::{millis, of, policy, service};
use crate::leader::copies::check_settled;
use crate::leader::home::is_up;
use crate::leader::ledger::Ledger;
use crate::leader::{names, record};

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
    #[error(
        "its standby has not been updated since its node's daemon was stopped, or since the labels or the nodes have changed, so that node may still accept writes"
    )]
    Unfenced,
    #[error("its standby is older than the {} that the label {FAILOVER} allows", shown(*.0))]
    TooOld(Duration),
    #[error("its standby lacks the volume {0}")]
    Lacks(String),
    #[error(
        "{0} shares a volume with it and has further volumes, which the standby lacks; put the labels on a service that mounts all of them"
    )]
    Sharer(String),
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

/// Whether the slot could fail over, had its node been lost at this time.
pub(super) fn readiness(
    tables: &Tables,
    ledger: &Ledger,
    record: &SlotStandby,
    lost_ms: i64,
) -> Result<(), Obstacle> {
    let age_max =
        policy(tables, &record.slot).and_then(|it| it.failover_age).ok_or(Obstacle::Unwanted)?;
    let data = record::get(tables, &record.slot).ok_or(Obstacle::NoCopy)?;
    if let Some(other) = stuck_sharer(ledger, &data) {
        return Err(Obstacle::Sharer(other.slot.clone()));
    }
    let copy = record.copy.as_ref().ok_or(Obstacle::NoCopy)?;
    if !is_of_present_data(tables, record, &data) || check_settled(tables, &data).is_err() {
        return Err(Obstacle::Unsettled);
    }
    if !record.is_fenced || !copy.is_fenced || copy.node_id != record.node_id {
        return Err(Obstacle::Unfenced);
    }
    if !is_up(tables, &copy.node_id) {
        return Err(Obstacle::CopyIsAway);
    }
    if !copy.is_final && lost_ms - copy.taken_ms > millis(age_max) {
        return Err(Obstacle::TooOld(age_max));
    }
    let number = record::split_slot_name(&data.slot).1;
    let mounts = service(tables, &data.slot).map(|it| names::mounts_of_slot(it, number));
    let mut mounted = mounts.into_iter().flatten().map(|mount| mount.source);
    let lacking =
        mounted.find(|name| data.volume_names.contains(name) && !copy.volume_names.contains(name));
    lacking.map_or(Ok(()), |name| Err(Obstacle::Lacks(name)))
}

/// The other slots that have one of this slot's volumes.
pub(super) fn sharers<'a>(
    ledger: &'a Ledger,
    data: &'a SlotData,
) -> impl Iterator<Item = &'a SlotData> {
    let owners = data.volume_names.iter().flat_map(|name| ledger.owners(&data.node_id, name));
    owners.filter(|other| other.slot != data.slot)
}

/// One of them that could not follow to the standby, and would go on writing to the old volume when its node returns.
pub(super) fn stuck_sharer<'a>(ledger: &'a Ledger, data: &'a SlotData) -> Option<&'a SlotData> {
    sharers(ledger, data)
        .find(|other| other.volume_names.iter().any(|name| !data.volume_names.contains(name)))
}
