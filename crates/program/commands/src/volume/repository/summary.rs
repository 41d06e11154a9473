//! Describes a repository and its backups. Pure.

use swarm_proto::copies::{Copy, copy};
use swarm_proto::repository::{Backup, Overview, Settings, Shelf};
use swarm_status::counted;

use crate::volume::words;

pub(super) const HELD: &str = "This swarm was restored. It makes no backups, removes none, and runs no scheduled jobs until \"swarm volume repository resume\" declares it the live one.";

/// As in "backup 1a2b: data of 2027-01-03T09:00:00Z (2 hours ago), 970 files, 38 MiB".
pub(super) fn backup(backup: &Backup, now_ms: i64) -> String {
    let manifest = backup.manifest.clone().unwrap_or_default();
    let copy = Copy {
        id: backup.id.clone(),
        kind: copy::Kind::Backup.into(),
        time_ms: manifest.taken_ms,
        is_unmeasured: manifest.volumes.is_empty(),
        volumes: manifest.volumes,
        ..Copy::default()
    };
    // The swarm's state has no volumes.
    words::described(&copy, |_| true, now_ms).trim_end_matches(", size unknown").to_owned()
}

/// When backups are made, and for how long they stay.
pub(super) fn policy(overview: &Overview, settings: &Settings) -> Vec<String> {
    let keep = settings.retention.unwrap_or_default();
    let subjects = ["the swarm's state"].into_iter();
    let subjects =
        Vec::from_iter(subjects.chain(overview.service_names.iter().map(String::as_str)));
    vec![
        format!("Backs up: {}", subjects.join(", ")),
        format!("Schedule: {} ({})", settings.schedule, settings.timezone),
        format!(
            "Kept: all of the last 24 hours, the last {}, {} daily, {} weekly, {} monthly",
            keep.last.max(1),
            keep.daily,
            keep.weekly,
            keep.monthly
        ),
    ]
}

/// What the last check and the last upkeep have found.
pub(super) fn health(overview: &Overview, now_ms: i64) -> Vec<String> {
    let upkeep = overview.upkeep.clone().unwrap_or_default();
    let age = words::span(now_ms - upkeep.checked_ms);
    let check = match upkeep.damage.as_str() {
        "" if upkeep.checked_ms == 0 => "none yet".to_owned(),
        "" => format!("no errors, {age} ago"),
        damage => format!("damaged: {damage}"),
    };
    let error = (!upkeep.error.is_empty()).then(|| format!("Failing: {}", upkeep.error));
    [format!("Last check: {check}")].into_iter().chain(error).collect()
}

pub(super) fn row(overview: &Overview, shelf: &Shelf, now_ms: i64) -> [String; 4] {
    let swarm = if shelf.swarm_id == overview.swarm_id { "this one" } else { &shelf.swarm_id };
    let newest = shelf.newest.as_ref().map_or_default(|it| backup(it, now_ms));
    let mut newest = newest.trim_start_matches("backup ").to_owned();
    if let Some(doubt) = shelf.newest.as_ref().map(|it| &it.doubt).filter(|it| !it.is_empty()) {
        newest += &format!("; doubtful: {doubt}");
    }
    [shelf.slot.clone(), swarm.to_owned(), shelf.count.to_string(), newest]
}

/// What a repository that was just opened has from other swarms.
pub(super) fn foreign(overview: &Overview) -> Option<String> {
    let shelves = overview.shelves.iter().filter(|it| it.swarm_id != overview.swarm_id);
    let count: u32 = shelves.clone().map(|it| it.count).sum();
    let slots = std::collections::BTreeSet::from_iter(shelves.map(|it| it.slot.as_str()));
    (count > 0).then(|| {
        format!(
            "It has {} of other swarms ({}). This swarm never removes them by itself. Once a service of that name is \
             deployed, \"swarm volume ls\" lists them, and \"swarm volume recover --from-other-swarm\" takes the newest.",
            counted(count as usize, "backup"),
            Vec::from_iter(slots).join(", ")
        )
    })
}
