//! How full a file system is.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use nix::sys::statvfs::{Statvfs, fstatvfs, statvfs};

/// The space of a file system. The blocks that are reserved for root count as neither used nor free, as in `df`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Its size.
    pub total_bytes: u64,
    /// What files take.
    pub used_bytes: u64,
    /// What any user may still fill.
    pub free_bytes: u64,
}

impl Space {
    /// The space of the file system that has this path.
    pub fn at(path: &Path) -> io::Result<Self> {
        Ok(Self::from_status(&statvfs(path)?))
    }

    /// The space of the file system that has this file.
    pub fn of(file: impl AsFd) -> io::Result<Self> {
        Ok(Self::from_status(&fstatvfs(file)?))
    }

    /// The share that is in use, as `df` computes it, but rounded down.
    pub fn used_percent(self) -> u64 {
        let used = u128::from(self.used_bytes);
        let share = (used * 100).checked_div(used + u128::from(self.free_bytes));
        share.and_then(|share| share.try_into().ok()).unwrap_or(0)
    }

    fn from_status(status: &Statvfs) -> Self {
        let bytes = |blocks: u64| blocks.saturating_mul(status.fragment_size());
        Self {
            total_bytes: bytes(status.blocks()),
            used_bytes: bytes(status.blocks().saturating_sub(status.blocks_free())),
            free_bytes: bytes(status.blocks_available()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_used_share_leaves_out_reserved_blocks() {
        for (used_bytes, free_bytes, expect) in
            [(0, 0, 0), (95, 0, 100), (1, 2, 33), (u64::MAX, u64::MAX, 50)]
        {
            assert_eq!(Space { total_bytes: 100, used_bytes, free_bytes }.used_percent(), expect);
        }
    }
}
