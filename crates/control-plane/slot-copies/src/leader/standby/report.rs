//! Describes the standbys for `swarm status`.

use std::cell::LazyCell;
use std::time::{Duration, SystemTime};

use swarm_proto::reports::ObservedStandby;
use swarm_proto::standby::SlotStandby;
use swarm_proto::timestamp::unix_ms;
use swarm_store::Tables;
use swarm_task_rules::labels::standby::StandbyPolicy;

use super::verdict::readiness;
use super::{Group, Obstacle, Pass, PassError, all, millis, service};
use crate::leader::ledger::Ledger;

/// A standby is overdue after two intervals and this time. A pass takes some time, and one may fail.
const GRACE: Duration = Duration::from_secs(30);
/// The same for the first pass to a node, which sends all data. A failure ends this grace.
const FIRST_GRACE: Duration = Duration::from_mins(15);

/// The standbys of all slots whose services exist.
pub fn observe(tables: &Tables, now: SystemTime) -> Vec<ObservedStandby> {
    let ledger = LazyCell::new(|| Ledger::of(tables));
    let described = all(tables).filter_map(|record| {
        let service_id = service(tables, &record.slot)?.id.clone();
        let copy = record.copy.clone().unwrap_or_default();
        let group = Group::around(tables, &ledger, &record.slot);
        let pass_error = Pass::of_group(tables, &group).err();
        let has_failed = !record.error.is_empty()
            || pass_error.as_ref().is_some_and(|it| *it != PassError::Unsettled);
        let overdue_ms = group.policy().map_or(0, |policy| overdue_ms(&record, policy, has_failed));
        let error = pass_error.map_or_else(|| record.error.clone(), |error| error.to_string());
        let is_lost = record.lost_ms != 0;
        let lost_ms = if is_lost { record.lost_ms } else { unix_ms(now) };
        let failover_obstacle = match readiness(tables, &ledger, &record, lost_ms) {
            Ok(()) if is_lost => record.error.clone(),
            Ok(()) | Err(Obstacle::Unwanted) => String::new(),
            // The next pass ends these. If it does not come, the standby is overdue.
            Err(
                Obstacle::NoCopy | Obstacle::Unfenced | Obstacle::Unsettled | Obstacle::Lacks(_),
            ) if !is_lost && lost_ms < overdue_ms => String::new(),
            Err(obstacle) => obstacle.to_string(),
        };
        let own = ObservedStandby {
            service_id,
            node_id: copy.node_id,
            taken_ms: copy.taken_ms,
            pause_ms: copy.pause_ms,
            overdue_ms,
            error,
            failover_obstacle,
            failover: record.failover,
            slot: record.slot,
        };
        // The slots that share the volumes wait for this standby too.
        let waiting = group.members.iter().skip(1).filter(|_| is_lost).filter_map(|data| {
            let service_id = service(tables, &data.slot)?.id.clone();
            Some(ObservedStandby {
                slot: data.slot.clone(),
                service_id,
                failover: None,
                ..own.clone()
            })
        });
        Some([own.clone()].into_iter().chain(waiting).collect::<Vec<_>>())
    });
    described.flatten().collect()
}

fn overdue_ms(record: &SlotStandby, policy: StandbyPolicy, has_failed: bool) -> i64 {
    match &record.copy {
        Some(copy) => copy.taken_ms + millis(policy.interval * 2 + GRACE),
        None => record.since_ms + millis(if has_failed { GRACE } else { FIRST_GRACE }),
    }
}
