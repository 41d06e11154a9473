//! The leases on volumes, as the daemon and the applets share them: a file in the exec root that only the daemon writes.
//!
//! Nobody locks the file, since the holder of a lock may hang. So whoever thaws a container looks again afterwards.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use nix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use swarm_oci::cgroup::Freezer;

/// Exists in the bundle of a paused container. The freezer alone can't tell a pause from a lease that has ended.
pub const PAUSED_FILE: &str = "paused";

/// When a lease ends: as soon as one of two clocks gets there.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseEnd {
    /// On `CLOCK_BOOTTIME`, which nobody can set, and which counts while the machine is suspended.
    pub(crate) since_boot: Duration,
    /// On the wall clock, which may be the only one to show that a virtual machine was paused.
    pub(crate) since_epoch: Duration,
}

impl LeaseEnd {
    /// The end of a lease that has this much time left now.
    pub fn after(left: Duration) -> Self {
        if left.is_zero() {
            return Self::default();
        }
        let now = Self::now();
        Self {
            since_boot: now.since_boot.saturating_add(left),
            since_epoch: now.since_epoch.saturating_add(left),
        }
    }

    /// Zero once the lease has ended.
    pub fn left(self) -> Duration {
        self.left_at(Self::now())
    }

    fn left_at(self, now: Self) -> Duration {
        let by_boot = self.since_boot.saturating_sub(now.since_boot);
        by_boot.min(self.since_epoch.saturating_sub(now.since_epoch))
    }

    fn now() -> Self {
        let read = |clock| clock_gettime(clock).map_or(Duration::MAX, Duration::from);
        Self {
            since_boot: read(ClockId::CLOCK_BOOTTIME),
            since_epoch: read(ClockId::CLOCK_REALTIME),
        }
    }
}

impl From<Duration> for LeaseEnd {
    fn from(left: Duration) -> Self {
        Self::after(left)
    }
}

/// A container that mounts a leased volume. It need not run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenant {
    /// The directory of its freezer.
    pub cgroup: PathBuf,
    /// Its bundle.
    pub bundle: PathBuf,
}

impl Tenant {
    /// Its freezer.
    pub fn freezer(&self) -> Freezer {
        Freezer::at(self.cgroup.clone())
    }

    /// Whether a user or a copy has paused it.
    pub fn is_paused(&self) -> bool {
        self.bundle.join(PAUSED_FILE).exists()
    }
}

/// The right to run containers on some volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeLease {
    /// The names of the volumes.
    pub volumes: Vec<String>,
    /// When it ends.
    pub end: LeaseEnd,
    /// The containers that mount one of the volumes, by their IDs.
    pub tenants: BTreeMap<String, Tenant>,
}

/// All leases of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseTable {
    /// The exec root may be on a disk, but the times mean nothing after a reboot.
    boot_id: String,
    /// The leases by their keys.
    pub leases: BTreeMap<String, VolumeLease>,
}

impl LeaseTable {
    /// Reads the file. The table is empty if the file is missing, or from an earlier boot.
    pub fn load(file: &Path) -> io::Result<Self> {
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let saved = match fs::read(file) {
            Ok(text) => serde_json::from_slice(&text)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::default(),
            Err(error) => return Err(error),
        };
        Ok(if saved.boot_id == boot_id { saved } else { Self { boot_id, leases: BTreeMap::new() } })
    }

    /// Replaces the file in one step.
    pub fn save(&self, file: &Path) -> io::Result<()> {
        let new = file.with_extension("new");
        fs::write(&new, serde_json::to_vec(self)?)?;
        fs::rename(new, file)
    }

    /// The tenants of all leases, with their IDs.
    pub fn tenants(&self) -> impl Iterator<Item = (&String, &Tenant)> {
        self.leases.values().flat_map(|lease| &lease.tenants)
    }

    /// The tenants of the leases that have ended.
    pub fn barred(&self) -> impl Iterator<Item = &Tenant> {
        let ended = self.leases.values().filter(|lease| lease.end.left().is_zero());
        ended.flat_map(|lease| lease.tenants.values())
    }

    /// Whether the container with this freezer must not run.
    pub fn bars(&self, freezer: &Freezer) -> bool {
        self.barred().any(|tenant| tenant.cgroup == freezer.directory())
    }

    /// Orders the tenants of ended leases to freeze. Returns whether all of them have.
    pub fn enforce(&self) -> bool {
        // A container that does not run has no cgroup.
        let unsettled = self.barred().filter(|it| matches!(it.freezer().try_freeze(), Ok(false)));
        unsettled.count() == 0
    }
}

/// Whether the table in this file bars the container with this freezer.
pub(crate) fn is_barred(file: &Path, freezer: &Freezer) -> bool {
    LeaseTable::load(file).is_ok_and(|table| table.bars(freezer))
}

/// Thaws a container unless it `must_rest`. Asks again afterwards, since any time may have passed in between.
pub fn thaw_unless(freezer: &Freezer, must_rest: impl Fn() -> bool) -> io::Result<()> {
    if must_rest() {
        return Ok(());
    }
    freezer.thaw()?;
    if must_rest() {
        freezer.try_freeze()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_clock_ends_a_lease() {
        let at = |boot, wall| LeaseEnd {
            since_boot: Duration::from_secs(boot),
            since_epoch: Duration::from_secs(wall),
        };
        for (now, left) in [
            (at(110, 1010), 20),
            (at(130, 1030), 0),
            // The virtual machine was paused.
            (at(101, 1030), 0),
            // The wall clock was set back.
            (at(110, 5), 20),
            (at(130, 5), 0),
        ] {
            assert_eq!(at(130, 1030).left_at(now), Duration::from_secs(left), "{now:?}");
        }
    }

    #[test]
    fn a_reboot_drops_the_leases() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("leases.json");
        let mut table = LeaseTable::load(&file).expect("an empty table");
        let end = LeaseEnd::after(Duration::from_secs(30));
        let lease = VolumeLease { volumes: vec!["db".to_owned()], end, tenants: BTreeMap::new() };
        table.leases.insert("db.1".to_owned(), lease);
        table.save(&file).expect("saved");
        assert_eq!(LeaseTable::load(&file).expect("a table"), table);

        table.boot_id = "earlier".to_owned();
        table.save(&file).expect("saved");
        assert!(LeaseTable::load(&file).expect("a table").leases.is_empty());
    }
}
