//! How full a disk is. Each change is a write to the swarm's log, so a disk leaves a level only well below its limit.

use swarm_files::space::Space;
use swarm_proto::v1::disk_report::Level;

const NEARLY_FULL_FROM_PERCENT: u64 = 95;
const NEARLY_FULL_UNTIL_PERCENT: u64 = 90;

/// The level that follows `before`. `is_filling` says that the disk will be full soon.
pub(crate) fn level(space: Space, is_filling: bool, before: Level) -> Level {
    let is_full = |space: Space, level| {
        if before >= level { space.with(space.useful_room()).is_full() } else { space.is_full() }
    };
    let limit = if before >= Level::NearlyFull {
        NEARLY_FULL_UNTIL_PERCENT
    } else {
        NEARLY_FULL_FROM_PERCENT
    };
    if is_full(space.for_root(), Level::Exhausted) {
        Level::Exhausted
    } else if is_full(space, Level::Full) {
        Level::Full
    } else if space.used_percent() >= limit {
        Level::NearlyFull
    } else if is_filling {
        Level::Filling
    } else {
        Level::Roomy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_with_blocks_for_root_fills_and_empties() {
        use Level::{Exhausted, Full, NearlyFull, Roomy};
        let mut now = Roomy;
        let up =
            [(940, Roomy), (950, NearlyFull), (993, NearlyFull), (1000, Full), (1029, Exhausted)];
        let down = [(1012, Exhausted), (1005, Full), (993, Full), (900, NearlyFull), (890, Roomy)];
        for (used_bytes, expected) in up.into_iter().chain(down) {
            let free_bytes = 1000_u64.saturating_sub(used_bytes);
            now = level(
                Space { total_bytes: 1050, used_bytes, free_bytes, ..Space::default() },
                false,
                now,
            );
            assert_eq!(now, expected, "{used_bytes}");
        }
        assert_eq!(level(Space::default(), false, Roomy), Roomy, "a disk that tells no size");
    }
}
