//! Describes copies in the same words for all commands. Pure, but for [`now_ms`].

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use swarm_base::calendar;
use swarm_client::objects::Time;
use swarm_docker_values::{format_size, human_duration};
use swarm_proto::copies::{Copy, SlotCopies, copy::Kind};
use swarm_proto::v1::VolumeSize;

pub(super) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

pub(super) fn kind(copy: &Copy) -> String {
    copy.kind().as_str_name().to_lowercase()
}

pub(super) fn host(copy: &Copy) -> &str {
    if copy.hostname.is_empty() { &copy.node_id } else { &copy.hostname }
}

pub(super) fn place(copy: &Copy) -> String {
    match copy.kind() {
        Kind::Backup => "repository".to_owned(),
        _ if copy.is_away => format!("{} (away)", host(copy)),
        _ => host(copy).to_owned(),
    }
}

pub(super) fn span(ms: i64) -> String {
    human_duration(Duration::from_millis(ms.unsigned_abs())).to_lowercase()
}

/// The time of a copy's data, with its age, since few users think in UTC.
pub(super) fn time(copy: &Copy, now_ms: i64) -> Option<String> {
    let at = calendar::from_unix(copy.time_ms / 1000, 0).filter(|_| copy.time_ms != 0)?;
    let age = span(now_ms.saturating_sub(copy.time_ms).max(0));
    Some(format!("{} ({age} ago)", crate::table::time(Time(Some(at)))))
}

/// The files and bytes in those volumes of a copy that `counts` accepts.
pub(super) fn totals(copy: &Copy, counts: impl Fn(&str) -> bool) -> Option<(u64, String)> {
    let sum = |field: fn(&VolumeSize) -> u64| {
        copy.volumes.iter().filter(|it| counts(&it.name)).map(field).fold(0, u64::saturating_add)
    };
    let bytes = i64::try_from(sum(|it| it.bytes)).unwrap_or(i64::MAX);
    (!copy.is_unmeasured).then(|| (sum(|it| it.files), format_size(bytes)))
}

/// As in "backup 1a2b: data of 2027-01-03T09:00:00Z (2 hours ago), 970 files, 38 MiB".
pub(super) fn described(copy: &Copy, counts: impl Fn(&str) -> bool, now_ms: i64) -> String {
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

/// A slot whose data is lost can't keep the volumes that a copy lacks.
pub(super) fn gap(slot: &SlotCopies, copy: &Copy) -> Option<String> {
    let lacking = lacking(slot, copy);
    (slot.is_lost && !lacking.is_empty())
        .then(|| format!("Warning: the copy lacks {lacking}, which will be empty."))
}

/// A node that counts as down may be running all the same.
pub(super) fn cut_off_warning(current: &Copy) -> Option<String> {
    current.is_away.then(|| {
        format!(
            "Warning: if {} is only cut off, its task may still accept writes. If in doubt, switch that machine off first.",
            host(current)
        )
    })
}

/// The slot's volumes that a copy does not have.
pub(super) fn lacking(slot: &SlotCopies, copy: &Copy) -> String {
    let lacks = |name: &&str| copy.volumes.iter().all(|it| it.name != *name);
    Vec::from_iter(slot.mounted_names.iter().map(String::as_str).filter(lacks)).join(", ")
}

/// What speaks against a copy.
pub(super) fn warnings(copy: &Copy) -> Vec<String> {
    let doubt = (!copy.doubt.is_empty())
        .then(|| format!("Warning: the backup {} is doubtful: {}.", copy.id, copy.doubt));
    let origin = (!copy.other_swarm_id.is_empty()).then(|| {
        format!("Warning: the backup {} is of another swarm, {}.", copy.id, copy.other_swarm_id)
    });
    doubt.into_iter().chain(origin).collect()
}
