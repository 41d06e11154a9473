//! Tells a backup that may be worthless from a good one, by its size and that of the last good one.

use std::fmt::{self, Display, Formatter};

use swarm_docker_values::format_size;
use swarm_proto::v1::{Annotations, GoodBackup, VolumeSize};
use swarm_task_rules::labels::volumes::min_size;

/// Data has shrunk sharply if it was more than this many times as large. Logs and compactions often halve a database.
const FACTOR: u64 = 3;
/// Data below both of these may vary by any factor, as a directory of lock files does.
const TINY_BYTES: u64 = 256 << 10;
const TINY_FILES: u64 = 10;

/// Why a backup may be worthless.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Doubt {
    /// It has not a single byte, although there is or was data.
    Empty,
    /// It is a fraction of what it was.
    Shrunk {
        /// The volume concerned; `None` for all together.
        volume: Option<String>,
        /// Its size now.
        bytes: u64,
        /// Its size in the last good backup.
        usual_bytes: u64,
    },
}

/// Follows the word "is".
impl Display for Doubt {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let Self::Shrunk { volume, bytes, usual_bytes } = self else {
            return out.write_str("empty");
        };
        let shown = |bytes: &u64| format_size(i64::try_from(*bytes).unwrap_or(i64::MAX));
        write!(out, "down from {} to {}", shown(usual_bytes), shown(bytes))?;
        volume.iter().try_for_each(|name| write!(out, " in {name}"))
    }
}

/// Compares a backup with the last good one. Without `sizes`, nothing is known against it.
pub fn judge(sizes: &[VolumeSize], usual_sizes: &[VolumeSize]) -> Option<Doubt> {
    if sizes.is_empty() {
        return None;
    }
    let (all, usual_all) = (total(sizes), total(usual_sizes));
    if all.bytes == 0 && usual_all.bytes > 0 {
        return Some(Doubt::Empty);
    }
    let shrunk = |volume: Option<&String>, now: &VolumeSize, usual: &VolumeSize| {
        has_shrunk(now, usual).then(|| Doubt::Shrunk {
            volume: volume.cloned(),
            bytes: now.bytes,
            usual_bytes: usual.bytes,
        })
    };
    // A large volume would hide the loss of a small one.
    shrunk(None, &all, &usual_all).or_else(|| {
        sizes.iter().find_map(|now| {
            shrunk(Some(&now.name), now, usual_sizes.iter().find(|usual| usual.name == now.name)?)
        })
    })
}

/// Whether the service's label `swarm.volumes.min-size` says that a backup of this size is good in any case.
pub fn is_accepted(sizes: &[VolumeSize], service: Option<&Annotations>) -> bool {
    min_size(service).is_some_and(|min| total(sizes).bytes >= min)
}

/// What speaks against a recorded backup of this service.
///
/// A first backup may well be empty, but not if the service has files elsewhere.
pub fn doubt(backup: &GoodBackup, service: Option<&Annotations>) -> Option<Doubt> {
    let has_missed = total(&backup.sizes).bytes == 0 && !backup.stray_paths.is_empty();
    judge(&backup.sizes, &backup.usual_sizes)
        .or(has_missed.then_some(Doubt::Empty))
        .filter(|_| !is_accepted(&backup.sizes, service))
}

/// Whether a recorded backup can stand in for another copy. An empty one can't, even if it raises no doubt.
pub fn is_good(backup: &GoodBackup, service: Option<&Annotations>) -> bool {
    let is_empty = !backup.sizes.is_empty() && total(&backup.sizes).bytes == 0;
    doubt(backup, service).is_none() && (!is_empty || is_accepted(&backup.sizes, service))
}

/// The `usual_sizes` for a backup that follows `last`: its own if it is good, and otherwise those that it falls short of.
pub fn usual_after(
    last: Option<&GoodBackup>,
    sizes: &[VolumeSize],
    service: Option<&Annotations>,
) -> Vec<VolumeSize> {
    let usual = last.map_or(&[][..], |last| {
        let is_accepted = !last.sizes.is_empty() && is_accepted(&last.sizes, service);
        if is_accepted { &last.sizes } else { &last.usual_sizes }
    });
    let is_good = judge(sizes, usual).is_none() || is_accepted(sizes, service);
    if is_good && !sizes.is_empty() { sizes } else { usual }.to_vec()
}

/// The files and bytes of all volumes together.
pub fn total(sizes: &[VolumeSize]) -> VolumeSize {
    sizes.iter().fold(VolumeSize::default(), |sum, size| VolumeSize {
        files: sum.files.saturating_add(size.files),
        bytes: sum.bytes.saturating_add(size.bytes),
        ..sum
    })
}

fn has_shrunk(now: &VolumeSize, usual: &VolumeSize) -> bool {
    let is_fraction = |now: u64, usual: u64| now.saturating_mul(FACTOR) < usual;
    is_fraction(now.bytes, usual.bytes)
        && (usual.bytes >= TINY_BYTES
            || (usual.files >= TINY_FILES && is_fraction(now.files, usual.files)))
}

#[cfg(test)]
mod tests {
    use swarm_task_rules::labels::volumes::MIN_SIZE;

    use super::*;

    const MIB: u64 = 1 << 20;

    fn sizes(volumes: &[(&str, u64, u64)]) -> Vec<VolumeSize> {
        let size = |&(name, files, bytes): &(&str, u64, u64)| VolumeSize {
            name: name.to_owned(),
            files,
            bytes,
            ..VolumeSize::default()
        };
        volumes.iter().map(size).collect()
    }

    fn labelled(min_size: &str) -> Annotations {
        Annotations {
            labels: [(MIN_SIZE.to_owned(), min_size.to_owned())].into(),
            ..Annotations::default()
        }
    }

    #[test]
    fn only_a_sharp_loss_raises_a_doubt() {
        let both = [("a", 5, 900 * MIB), ("b", 5, MIB)];
        for (usual, now, expect) in [
            (&[][..], &[("a", 0, 0)][..], ""),
            (&[("a", 1, 5)], &[], ""),
            (&[("a", 1, 5)], &[("a", 0, 0)], "empty"),
            (&[("a", 1, 5)], &[("a", 1, 0)], "empty"),
            (&[("a", 3, 9000)], &[("a", 1, 5)], ""),
            (&[("a", 50, 1000)], &[("a", 1, 5)], "down from 1000 B to 5 B"),
            (&[("a", 900, 90 * MIB)], &[("a", 2, 45 * MIB)], ""),
            (&[("a", 1, 90 * MIB)], &[("a", 1, MIB)], "down from 90 MiB to 1 MiB"),
            (&both, &[("a", 5, 900 * MIB), ("b", 0, 0)], "down from 1 MiB to 0 B in b"),
            (&both, &[("a", 5, 900 * MIB)], ""),
            (&both, &[("renamed", 5, MIB)], "down from 901 MiB to 1 MiB"),
        ] {
            let doubt = judge(&sizes(now), &sizes(usual)).map(|it| it.to_string());
            assert_eq!(doubt.unwrap_or_default(), expect, "{usual:?} to {now:?}");
        }
    }

    #[test]
    fn a_doubt_lasts_until_the_data_is_back_or_a_label_accepts_the_size() {
        let mut last = None;
        for (bytes, min_size, is_doubted) in [
            (Some(90 * MIB), None, false),
            (Some(MIB), None, true),
            (Some(MIB), None, true),
            (None, None, false),
            (Some(0), None, true),
            (Some(80 * MIB), None, false),
            (Some(MIB), Some("2m"), true),
            (Some(MIB), Some("1m"), false),
            (Some(MIB), None, false),
            (Some(0), Some("0"), false),
        ] {
            let service = min_size.map(labelled);
            let sizes = bytes.map_or_default(|bytes| sizes(&[("a", 1, bytes)]));
            let usual_sizes = usual_after(last.as_ref(), &sizes, service.as_ref());
            let backup = last.insert(GoodBackup { sizes, usual_sizes, ..GoodBackup::default() });
            assert_eq!(doubt(backup, service.as_ref()).is_some(), is_doubted, "{bytes:?}");
        }
    }

    #[test]
    fn a_first_backup_may_be_empty_unless_the_files_are_elsewhere() {
        let mut backup = GoodBackup { sizes: sizes(&[("a", 0, 0)]), ..GoodBackup::default() };
        assert_eq!(doubt(&backup, None), None);
        assert!(!is_good(&backup, None) && is_good(&backup, Some(&labelled("0"))));
        backup.stray_paths.push("/var/db".to_owned());
        assert_eq!(doubt(&backup, None), Some(Doubt::Empty));
        assert_eq!(doubt(&backup, Some(&labelled("0"))), None);
    }
}
