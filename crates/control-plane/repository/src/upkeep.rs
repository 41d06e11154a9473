//! Decides what the leader does by itself: a listing and the retention each day, and a check each week.

use swarm_proto::repository::run::{Kind, State};
use swarm_proto::repository::{Record, Run};
use swarm_store::Tables;

use crate::record::{holds, restore_count};
use crate::retention::DAY_MS;

const MINUTE_MS: i64 = 60_000;
const CHECK_INTERVAL_MS: i64 = 7 * DAY_MS;

/// The run that is due. A run that has failed holds up the next one until it is forgotten.
pub(crate) fn due(tables: &Tables, record: &Record, now_ms: i64) -> Option<Kind> {
    let is_in_the_way =
        |run: &Run| run.is_automatic || (run.kind() == Kind::Open && is_active(run));
    if record.settings.is_none() || record.runs.iter().any(is_in_the_way) {
        return None;
    }
    let upkeep = record.upkeep.clone().unwrap_or_default();
    // A time in the future comes from a wrong clock.
    let has_passed = |since_ms: i64, interval_ms| (now_ms - since_ms).abs() >= interval_ms;
    if record.listed_restore_count < restore_count(tables) || has_passed(upkeep.tidied_ms, DAY_MS) {
        return Some(Kind::List);
    }
    let is_check_due = has_passed(upkeep.checked_ms.max(upkeep.set_ms), CHECK_INTERVAL_MS);
    (is_check_due && !holds(tables, record)).then_some(Kind::Check)
}

pub(crate) fn is_active(run: &Run) -> bool {
    matches!(run.state(), State::Waiting | State::Running)
}

/// Whether a run's own job stays. It goes even if the client was killed, and never ends the run.
pub(crate) fn needs_job(run: &Run, now_ms: i64) -> bool {
    match run.state() {
        State::Waiting | State::Running => true,
        State::Succeeded => false,
        // The client reads its log, or `swarm status` points to it.
        State::Failed => run.is_automatic || (now_ms - run.ended_ms).abs() < MINUTE_MS,
    }
}

/// Whether a run can go.
pub(crate) fn is_spent(tables: &Tables, record: &Record, run: &Run, now_ms: i64) -> bool {
    let is_awaited = |other: &Run| {
        other.kind() == Kind::BackUp
            && (is_active(other) || (now_ms - other.ended_ms).abs() < MINUTE_MS)
    };
    let stay_ms = match run.state() {
        // It may have run to its end in the history that was lost.
        _ if run.restore_count < restore_count(tables) => return true,
        State::Waiting | State::Running => return false,
        // A client that backs up everything waits for one run after the other.
        _ if run.kind() == Kind::BackUp && record.runs.iter().any(is_awaited) => return false,
        // Its client reads the outcome, and then ends it.
        _ if !run.is_automatic => 5 * MINUTE_MS,
        State::Succeeded => 0,
        // Somebody may be waiting for the catalog.
        State::Failed if record.listed_restore_count < restore_count(tables) => MINUTE_MS,
        State::Failed => 60 * MINUTE_MS,
    };
    (now_ms - run.ended_ms).abs() >= stay_ms
}

/// A run that has yet to begin.
pub(crate) fn new_run(tables: &Tables, record: &Record, kind: Kind, now_ms: i64) -> Run {
    let verb = crate::jobs::verb(kind).replace('_', "-");
    let mut ids = (now_ms..).map(|number| format!("{verb}-{number:x}"));
    let id = ids.find(|id| record.runs.iter().all(|run| run.id != *id)).unwrap_or_default();
    Run {
        job_name: format!("swarm-repository-{id}"),
        id,
        kind: kind.into(),
        begun_ms: now_ms,
        restore_count: restore_count(tables),
        ..Run::default()
    }
}
