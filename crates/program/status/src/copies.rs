//! Describes copies in the same words for all commands and the dashboard. Pure, but for [`now_ms`].

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use swarm_base::calendar;
use swarm_docker_values::{format_size, human_duration};
use swarm_proto::copies::{Copy, Listing, SlotCopies, copy::Kind};
use swarm_proto::v1::VolumeSize;

/// This machine's time, in milliseconds since 1970.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// The kind of a copy as a word, such as "backup".
pub fn kind(copy: &Copy) -> String {
    copy.kind().as_str_name().to_lowercase()
}

/// The name of the copy's node.
pub fn host(copy: &Copy) -> &str {
    if copy.hostname.is_empty() { &copy.node_id } else { &copy.hostname }
}

/// Where a copy is.
pub fn place(copy: &Copy) -> String {
    match copy.kind() {
        Kind::Backup => "repository".to_owned(),
        _ if copy.is_away => format!("{} (away)", host(copy)),
        _ => host(copy).to_owned(),
    }
}

/// A length of time, as in "2 hours".
pub fn span(ms: i64) -> String {
    human_duration(Duration::from_millis(ms.unsigned_abs())).to_lowercase()
}

/// The time of a copy's data, with its age, since few users think in UTC.
pub fn time(copy: &Copy, now_ms: i64) -> Option<String> {
    let at = calendar::from_unix(copy.time_ms / 1000, 0).filter(|_| copy.time_ms != 0)?;
    let at = calendar::utc(at)?;
    let age = span(now_ms.saturating_sub(copy.time_ms).max(0));
    Some(format!("{at:.0}Z ({age} ago)"))
}

/// The files and bytes in those volumes of a copy that `counts` accepts.
pub fn totals(copy: &Copy, counts: impl Fn(&str) -> bool) -> Option<(u64, String)> {
    let sum = |field: fn(&VolumeSize) -> u64| {
        copy.volumes
            .iter()
            .filter(|volume| counts(&volume.name))
            .map(field)
            .fold(0, u64::saturating_add)
    };
    let bytes = i64::try_from(sum(|volume| volume.bytes)).unwrap_or(i64::MAX);
    (!copy.is_unmeasured).then(|| (sum(|volume| volume.files), format_size(bytes)))
}

/// As in "backup 1a2b: data of 2027-01-03T09:00:00Z (2 hours ago), 970 files, 38 MiB".
pub fn described(copy: &Copy, counts: impl Fn(&str) -> bool, now_ms: i64) -> String {
    let name = match copy.kind() {
        Kind::Backup if copy.replica_slot.is_empty() => format!("backup {}", copy.id),
        Kind::Backup => format!("backup {} of {}", copy.id, copy.replica_slot),
        Kind::Standby => format!("standby {} on {}", copy.id, place(copy)),
        _ => format!("{} copy {} on {}", kind(copy), copy.id, place(copy)),
    };
    let time = time(copy, now_ms).map(|time| format!("data of {time}"));
    let size = match totals(copy, counts) {
        None => "size unknown".to_owned(),
        Some((0, _)) => "no files".to_owned(),
        Some((1, bytes)) => format!("1 file, {bytes}"),
        Some((files, bytes)) => format!("{files} files, {bytes}"),
    };
    format!("{name}: {}", Vec::from_iter(time.into_iter().chain([size])).join(", "))
}

/// A warning if the slot's data is lost, and the copy lacks some of its volumes, which then can't be kept.
pub fn gap(slot: &SlotCopies, copy: &Copy) -> Option<String> {
    let lacking = lacking(slot, copy);
    (slot.is_lost && !lacking.is_empty())
        .then(|| format!("Warning: the copy lacks {lacking}, which will be empty."))
}

/// A warning if the node of the current copy counts as down, since that node may be running all the same.
pub fn cut_off_warning(current: &Copy) -> Option<String> {
    current.is_away.then(|| {
        format!(
            "Warning: if {} is only cut off, its task may still accept writes. If in doubt, switch that machine off first.",
            host(current)
        )
    })
}

/// The slot's volumes that a copy does not have.
pub fn lacking(slot: &SlotCopies, copy: &Copy) -> String {
    let lacks = |name: &&str| copy.volumes.iter().all(|volume| volume.name != *name);
    Vec::from_iter(slot.mounted_names.iter().map(String::as_str).filter(lacks)).join(", ")
}

/// What speaks against a copy.
pub fn warnings(copy: &Copy) -> Vec<String> {
    let doubt = (!copy.doubt.is_empty())
        .then(|| format!("Warning: the backup {} is doubtful: {}.", copy.id, copy.doubt));
    let origin = (!copy.other_swarm_id.is_empty()).then(|| {
        format!("Warning: the backup {} is of another swarm, {}.", copy.id, copy.other_swarm_id)
    });
    doubt.into_iter().chain(origin).collect()
}

/// The name of the service of a slot such as `db.1`.
pub fn service_of(slot: &str) -> &str {
    slot.split_once('.').map_or(slot, |(service, _)| service)
}

/// The copy that the slot uses.
pub fn current(slot: &SlotCopies) -> Option<&Copy> {
    slot.copies.iter().find(|copy| copy.kind() == Kind::Current)
}

/// The newest standby, preferably one whose node is there.
pub fn standby(slot: &SlotCopies) -> Option<&Copy> {
    let all = slot.copies.iter().filter(|copy| copy.kind() == Kind::Standby);
    all.max_by_key(|standby| (!standby.is_away, standby.time_ms))
}

/// A row for each copy. A backup of a replica is shown once, with the slot that it was taken from.
pub fn rows(listing: &Listing, now_ms: i64) -> impl Iterator<Item = [String; 8]> {
    let is_shown = |copy: &&Copy| {
        copy.replica_slot.is_empty()
            || listing.slots.iter().all(|slot| slot.slot != copy.replica_slot)
    };
    listing.slots.iter().flat_map(move |slot| {
        slot.copies.iter().filter(is_shown).map(move |copy| row(slot, copy, now_ms))
    })
}

/// The slot, and the copy's ID, kind, place, time, files, size and remarks.
pub fn row(slot: &SlotCopies, copy: &Copy, now_ms: i64) -> [String; 8] {
    let unknown = || "?".to_owned();
    let (files, size) = totals(copy, |_| true)
        .map_or_else(|| (unknown(), unknown()), |(files, size)| (files.to_string(), size));
    let mut remarks = Vec::new();
    if !copy.doubt.is_empty() {
        remarks.push(format!("doubtful: {}", copy.doubt));
    }
    if !copy.other_swarm_id.is_empty() {
        remarks.push(format!("of the swarm {}", copy.other_swarm_id));
    }
    if !copy.replica_slot.is_empty() {
        remarks.push(format!("taken from {}", copy.replica_slot));
    }
    let lacking = lacking(slot, copy);
    if !lacking.is_empty() && !copy.volumes.is_empty() {
        remarks.push(format!("lacks {lacking}"));
    }
    [
        slot.slot.clone(),
        copy.id.clone(),
        kind(copy),
        place(copy),
        time(copy, now_ms).unwrap_or_else(|| "-".to_owned()),
        files,
        size,
        remarks.join("; "),
    ]
}

/// What the table can't show, with what to do about it.
pub fn notes(listing: &Listing) -> Vec<String> {
    let mut notes = Vec::new();
    for slot in &listing.slots {
        let name = &slot.slot;
        let has_backup = slot.copies.iter().any(|copy| copy.kind() == Kind::Backup);
        let has_standby = standby(slot).is_some_and(|standby| !standby.is_away);
        if slot.service_id.is_empty() {
            notes.push(format!("{name} has no service in this swarm. Deploy it to use its data."));
        } else if slot.is_lost && (has_backup || has_standby) {
            notes.push(format!(
                "{name} waits for its data. Bring its node back, or run \"swarm volume recover\"."
            ));
        } else if slot.is_lost {
            notes.push(format!(
                "{name} waits for its data, and has no backup. Bring its node back, or run \"swarm volume use {name} COPY\" \
                 with another copy or \"empty\"."
            ));
        } else if current(slot).is_none() {
            notes.push(format!("{name} has no data yet."));
        }
        if !slot.uncovered_names.is_empty() {
            notes.push(format!(
                "No copy of {name} has {}. Back that data up in another way.",
                slot.uncovered_names.join(", ")
            ));
        }
    }
    let sharing = listing.slots.iter().filter(|slot| {
        slot.copies.iter().any(|copy| service_of(&copy.replica_slot) == service_of(&slot.slot))
    });
    let mut services = Vec::from_iter(sharing.map(|slot| service_of(&slot.slot)));
    services.dedup();
    notes.extend(services.into_iter().map(|name| {
        format!("The slots of {name} are replicas, so each can use the backups of the others.")
    }));
    if !listing.silent_hostnames.is_empty() {
        notes.push(format!(
            "Copies may be missing from this list, since these nodes do not answer or run an older version: {}.",
            listing.silent_hostnames.join(", ")
        ));
    }
    notes
}
