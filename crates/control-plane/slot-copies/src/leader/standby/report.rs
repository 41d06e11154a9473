//! Describes the standbys for `swarm status`.

use std::cell::LazyCell;
use std::time::{Duration, SystemTime};

use swarm_proto::reports::ObservedStandby;
use swarm_proto::standby::SlotStandby;
use swarm_proto::timestamp::unix_ms;
use swarm_store::Tables;
use swarm_task_rules::labels::standby::StandbyPolicy;

use super::failover::readiness;
use super::{Group, Obstacle, Pass, PassError, all, millis, service_of};
use crate::leader::ledger::Ledger;

/// A standby is overdue after two intervals and this time. A pass takes some time, and one may fail.
const GRACE: Duration = Duration::from_secs(30);
/// The same for the first pass to a node, which sends all data. A failure ends this grace.
const FIRST_GRACE: Duration = Duration::from_mins(15);
/// The same while the first pass can't begin, because the slot or a companion has not started on new data yet.
const UNSETTLED_GRACE: Duration = Duration::from_mins(2);

/// The standbys of all slots whose services exist.
pub fn observe(tables: &Tables, now: SystemTime) -> Vec<ObservedStandby> {
    let ledger = LazyCell::new(|| Ledger::of(tables));
    let mut observed = Vec::new();
    for record in all(tables) {
        let Some(service) = service_of(tables, &record.slot) else { continue };
        let group = Group::around(tables, &ledger, &record.slot);
        let own = ObservedStandby {
            service_id: service.id.clone(),
            ..describe(tables, &ledger, &group, &record, now)
        };
        observed.push(own.clone());
        if record.lost_ms == 0 {
            continue;
        }
        // The data's node is lost, so the slots that share the volumes wait for this standby too.
        for data in group.members.iter().skip(1) {
            let Some(service) = service_of(tables, &data.slot) else { continue };
            observed.push(ObservedStandby {
                slot: data.slot.clone(),
                service_id: service.id.clone(),
                failover: None,
                ..own.clone()
            });
        }
    }
    observed
}

/// Describes one standby, without the ID of its service.
fn describe(
    tables: &Tables,
    ledger: &Ledger,
    group: &Group<'_>,
    record: &SlotStandby,
    now: SystemTime,
) -> ObservedStandby {
    let copy = record.copy.clone().unwrap_or_default();
    let pass_error = Pass::of_group(tables, group).err();
    let first_grace = match pass_error {
        _ if !record.error.is_empty() => GRACE,
        Some(PassError::Unsettled) => UNSETTLED_GRACE,
        Some(_) => GRACE,
        None => FIRST_GRACE,
    };
    let overdue_ms = group.policy().map_or(0, |policy| overdue_ms(record, policy, first_grace));
    let is_lost = record.lost_ms != 0;
    let lost_ms = if is_lost { record.lost_ms } else { unix_ms(now) };
    let failover_obstacle =
        match readiness(tables, ledger, record, lost_ms) {
            Ok(()) if is_lost => record.error.clone(),
            Ok(()) | Err(Obstacle::Unwanted) => String::new(),
            // The next pass ends these. If it does not come, the standby is overdue.
            Err(
                Obstacle::NoCopy | Obstacle::Unfenced | Obstacle::Unsettled | Obstacle::Lacks(_),
            ) if !is_lost && lost_ms < overdue_ms => String::new(),
            Err(obstacle) => obstacle.to_string(),
        };
    ObservedStandby {
        service_id: String::new(),
        node_id: copy.node_id,
        taken_ms: copy.taken_ms,
        pause_ms: copy.pause_ms,
        overdue_ms,
        error: pass_error.map_or_else(|| record.error.clone(), |error| error.to_string()),
        wants_failover: group.policy().is_some_and(|policy| policy.failover_age.is_some()),
        failover_obstacle,
        failover: record.failover.clone(),
        slot: record.slot.clone(),
    }
}

fn overdue_ms(record: &SlotStandby, policy: StandbyPolicy, first_grace: Duration) -> i64 {
    match &record.copy {
        Some(copy) => copy.taken_ms + millis(policy.interval * 2 + GRACE),
        None => record.since_ms + millis(first_grace),
    }
}
