//! How full a file system is, in bytes and in inodes.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use nix::sys::statvfs::{Statvfs, fstatvfs, statvfs};

use crate::footprint::Footprint;

/// On a large disk, less room than this counts as none.
const USEFUL_ROOM: Footprint = Footprint { bytes: 32 << 20, inodes: 500 };
/// ext4 withholds 2% of its device from root too, but no more than this.
const WITHHELD_BYTES_MAX: u64 = 16 << 20;

/// The space of a file system. The blocks that are reserved for root count as neither used nor free, as in `df`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Space {
    /// Its size.
    pub total_bytes: u64,
    /// What files take.
    pub used_bytes: u64,
    /// What any user may still fill.
    pub free_bytes: u64,
    /// The number of files and directories.
    pub used_inodes: u64,
    /// How many more there may be. Both numbers are 0 if the file system has no limit.
    pub free_inodes: u64,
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

    /// The larger of the shares of bytes and of inodes that are in use, as `df` computes them, but rounded down.
    pub fn used_percent(self) -> u64 {
        percent(self.used_bytes, self.free_bytes).max(percent(self.used_inodes, self.free_inodes))
    }

    /// Whether inodes are scarcer than bytes.
    pub fn lacks_inodes(self) -> bool {
        self.used_percent() > percent(self.used_bytes, self.free_bytes)
    }

    /// The limit of inodes; 0 if there is none.
    pub fn total_inodes(self) -> u64 {
        self.used_inodes.saturating_add(self.free_inodes)
    }

    /// Whether there is room for these files.
    pub fn fits(self, files: Footprint) -> bool {
        files.bytes <= self.free_bytes
            && (files.inodes <= self.free_inodes || self.total_inodes() == 0)
    }

    /// The space after as much of these files has been written as fits.
    #[must_use]
    pub fn with(mut self, files: Footprint) -> Self {
        let bytes = files.bytes.min(self.free_bytes);
        self.used_bytes = self.used_bytes.saturating_add(bytes);
        self.free_bytes -= bytes;
        let inodes = files.inodes.min(self.free_inodes);
        self.used_inodes = self.used_inodes.saturating_add(inodes);
        self.free_inodes -= inodes;
        self
    }

    /// The space as root finds it, with the reserved blocks.
    #[must_use]
    pub fn for_root(self) -> Self {
        let withheld = WITHHELD_BYTES_MAX.min(self.total_bytes / 32);
        let unused = self.total_bytes.saturating_sub(self.used_bytes);
        Self { free_bytes: unused.saturating_sub(withheld).max(self.free_bytes), ..self }
    }

    /// The least room that is of use. A writer that fills a disk seldom gets its last blocks.
    pub fn useful_room(self) -> Footprint {
        Footprint {
            bytes: USEFUL_ROOM.bytes.min(self.total_bytes / 200),
            inodes: USEFUL_ROOM.inodes.min(self.total_inodes() / 100),
        }
    }

    /// Whether no useful room is left.
    pub fn is_full(self) -> bool {
        !self.fits(self.useful_room())
    }

    fn from_status(status: &Statvfs) -> Self {
        let bytes = |blocks: u64| blocks.saturating_mul(status.fragment_size());
        Self {
            total_bytes: bytes(status.blocks()),
            used_bytes: bytes(status.blocks().saturating_sub(status.blocks_free())),
            free_bytes: bytes(status.blocks_available()),
            used_inodes: status.files().saturating_sub(status.files_free()),
            free_inodes: status.files_free().min(status.files()),
        }
    }
}

fn percent(used: u64, free: u64) -> u64 {
    let share = (u128::from(used) * 100).checked_div(u128::from(used) + u128::from(free));
    share.and_then(|share| share.try_into().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inodes_count_if_the_file_system_limits_them() {
        let unlimited =
            Space { total_bytes: 1000, used_bytes: 100, free_bytes: 900, ..Space::default() };
        let files = Footprint { bytes: 0, inodes: 50 };
        assert!(unlimited.fits(files) && !unlimited.is_full());
        assert_eq!(unlimited.with(files).used_percent(), 10);
        let limited = Space { used_inodes: 960, free_inodes: 40, ..unlimited };
        assert_eq!(limited.used_percent(), 96);
        assert!(limited.lacks_inodes() && !limited.fits(files) && limited.with(files).is_full());
    }

    #[test]
    fn the_used_share_leaves_out_reserved_blocks() {
        for (used_bytes, free_bytes, expect) in
            [(0, 0, 0), (95, 0, 100), (1, 2, 33), (u64::MAX, u64::MAX, 50)]
        {
            assert_eq!(
                Space { total_bytes: 100, used_bytes, free_bytes, ..Space::default() }
                    .used_percent(),
                expect
            );
        }
    }
}
