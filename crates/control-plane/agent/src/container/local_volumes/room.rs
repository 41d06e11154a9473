//! Keeps a part of the disk free for the running services while a job has a second copy of their data on it.

use std::path::PathBuf;
use std::time::Duration;

use swarm_files::footprint::Footprint;
use swarm_files::space::Space;

use super::error::VolumeError;

/// A tenth of the disk stays free, or this much on a large one.
const RESERVE_BYTES_MAX: u64 = 2 << 30;
/// No job fills a disk faster than this.
const BYTES_PER_MILLISECOND_MAX: u64 = 8 << 20;
const LOOK_INTERVAL_MIN_MS: u64 = 2;
const LOOK_INTERVAL_MAX_MS: u64 = 100;

/// Refuses a copy that would take a part of the reserve.
pub(super) fn check_room(space: Space, needed: Footprint) -> Result<(), VolumeError> {
    let bytes = if needed.bytes == 0 { 0 } else { reserve_bytes(space) };
    if space.fits(needed + space.useful_room() + Footprint { bytes, inodes: 0 }) {
        return Ok(());
    }
    Err(VolumeError::NoRoom {
        needed_mb: needed.bytes.div_ceil(1_000_000),
        files: needed.inodes,
        free_mb: space.free_bytes / 1_000_000,
    })
}

/// Fails if only the reserve is left. Its inodes are a small share, since they go slowly.
pub(super) fn check_reserve(space: Space) -> Result<(), VolumeError> {
    let reserve = Footprint { bytes: reserve_bytes(space), inodes: space.total_inodes() / 50 };
    if space.fits(reserve) {
        Ok(())
    } else if space.free_bytes < reserve.bytes {
        Err(VolumeError::ReserveReached { reserve_mb: reserve.bytes / 1_000_000 })
    } else {
        Err(VolumeError::InodesScarce)
    }
}

/// Ends when only the reserve is left. It looks more often the nearer that is.
pub(super) async fn watch_reserve(directory: PathBuf) -> Result<(), VolumeError> {
    loop {
        // The threads for blocking work may all be taken, and the kernel has the answer in memory.
        let space = Space::at(&directory)?;
        check_reserve(space)?;
        let spare_ms = (space.free_bytes - reserve_bytes(space)) / BYTES_PER_MILLISECOND_MAX;
        let interval = spare_ms.clamp(LOOK_INTERVAL_MIN_MS, LOOK_INTERVAL_MAX_MS);
        tokio::time::sleep(Duration::from_millis(interval)).await;
    }
}

fn reserve_bytes(space: Space) -> u64 {
    RESERVE_BYTES_MAX.min(space.total_bytes / 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_a_tenth_of_a_small_disk_and_has_inodes() {
        for (total_gib, free_gib, free_inodes, has_room) in
            [(10, 1, 500, true), (11, 1, 500, false), (900, 2, 500, true), (900, 2, 19, false)]
        {
            let space = Space {
                total_bytes: total_gib << 30,
                free_bytes: free_gib << 30,
                used_inodes: 1000 - free_inodes,
                free_inodes,
                ..Space::default()
            };
            assert_eq!(check_reserve(space).is_ok(), has_room, "{space:?}");
        }
    }
}
