//! [`VolumeLeases`]: lets containers run on a leased volume only until the lease ends.
//!
//! The applet `fence` freezes them then, since the daemon may be dead or hang. The daemon writes the table that the applet
//! reads, keeps the applet running, and thaws. A pause uses the same freezer, so it begins and ends here too.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_oci::cgroup::Freezer;
use swarm_shim::leases::{LeaseEnd, LeaseTable, PAUSED_FILE, Tenant, VolumeLease, thaw_unless};

use crate::container::{Container, Containers};
use crate::machine::Machine;

const TABLE_FILE: &str = "leases.json";
/// The applet holds a lock on this file.
const LOCK_FILE: &str = "leases.lock";
/// How soon the daemon replaces an applet that has died, and does the work of one that hangs.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(250);

/// The leases on this node's volumes.
pub(crate) struct VolumeLeases {
    machine: Arc<Machine>,
    containers: Containers,
    /// Equals the file. Locked while a container is thawed, or marked as paused.
    table: Mutex<LeaseTable>,
    /// Changes only while the table is locked.
    is_supervised: AtomicBool,
}

impl VolumeLeases {
    /// Takes over the leases of the previous daemon.
    pub(crate) fn open(machine: Arc<Machine>, containers: Containers) -> Result<Arc<Self>> {
        let file = machine.config.exec_root.join(TABLE_FILE);
        let table = LeaseTable::load(&file).or_else(|error| {
            // If the exec root is on a disk, a power cut may have left half a file.
            tracing::warn!(%error, "the leases on volumes can't be read, and are dropped");
            fs::remove_file(&file).and_then(|()| LeaseTable::load(&file))
        });
        let table = Mutex::new(table.map_err(io_error(file.display()))?);
        let leases = Arc::new(Self { machine, containers, table, is_supervised: false.into() });
        leases.supervise(&leases.table.lock());
        Ok(leases)
    }

    /// The file that the applets read.
    pub(crate) fn file(&self) -> PathBuf {
        self.machine.config.exec_root.join(TABLE_FILE)
    }

    /// Creates or replaces a lease.
    pub(crate) fn set(
        self: &Arc<Self>,
        key: &str,
        volumes: Vec<String>,
        end: LeaseEnd,
    ) -> Result<()> {
        if self.machine.cgroups.freezer(&self.machine.config.cgroup_parent).is_none() {
            return Err(Error::system("cannot lease volumes: the host has no freezer cgroup"));
        }
        self.change(|table| {
            let tenants = table.leases.remove(key).map_or_default(|it| it.tenants);
            table.leases.insert(key.to_owned(), VolumeLease { volumes, end, tenants });
        })
    }

    /// Lets a lease end now.
    pub(crate) fn end(self: &Arc<Self>, key: &str) -> Result<()> {
        self.change(|table| {
            if let Some(lease) = table.leases.get_mut(key) {
                lease.end = LeaseEnd::after(Duration::ZERO);
            }
        })
    }

    /// Frees the volumes of a lease.
    pub(crate) fn clear(self: &Arc<Self>, key: &str) -> Result<()> {
        self.change(|table| drop(table.leases.remove(key)))
    }

    pub(crate) fn left(&self, key: &str) -> Option<Duration> {
        self.table.lock().leases.get(key).map(|lease| lease.end.left())
    }

    /// The containers that mount a volume of the lease.
    pub(crate) fn tenants(&self, key: &str) -> Vec<Arc<Container>> {
        let volumes = self.table.lock().leases.get(key).map(|lease| lease.volumes.clone());
        let volumes = volumes.unwrap_or_default();
        self.containers.all().into_iter().filter(|it| mounted(it, &volumes).is_some()).collect()
    }

    /// Whether the container must not run.
    pub(crate) fn bars(&self, container: &Container) -> bool {
        ended_volume(&self.table.lock(), container).is_some()
    }

    /// Fails if the container must not run.
    pub(crate) fn require(&self, container: &Container) -> Result<()> {
        let table = self.table.lock();
        let Some(volume) = ended_volume(&table, container) else { return Ok(()) };
        let message = format!(
            "the lease on volume {volume} has ended: nothing runs on it until the swarm confirms that no other node has taken over"
        );
        Err(Error::new(ErrorClass::Unavailable, message))
    }

    /// Makes a container that is about to start known to the applet. Fails if it must not run.
    pub(crate) fn admit(self: &Arc<Self>, container: &Container) -> Result<()> {
        let is_leased =
            self.table.lock().leases.values().any(|it| mounted(container, &it.volumes).is_some());
        let Some(freezer) = self.freezer(container).filter(|_| is_leased) else { return Ok(()) };
        // If the lease ends during the launch, the first process enters a cgroup that is frozen already.
        let directory = freezer.directory();
        fs::create_dir_all(directory).map_err(io_error(directory.display()))?;
        self.change(|_| {})?;
        self.require(container)
    }

    /// Notes that the container is about to be paused, so that no renewal thaws it.
    pub(crate) fn begin_pause(&self, container: &Container) -> io::Result<()> {
        let table = self.table.lock();
        let marked = File::create(container.bundle.join(PAUSED_FILE)).map(drop);
        if is_tenant(&table, container) { marked } else { Ok(()) }
    }

    /// Thaws a paused container. If its lease has ended, the next renewal does so.
    pub(crate) fn end_pause(&self, container: &Container) -> io::Result<()> {
        let table = self.table.lock();
        let _ = fs::remove_file(container.bundle.join(PAUSED_FILE));
        self.freezer(container).map_or(Ok(()), |it| thaw_unless(&it, || table.bars(&it)))
    }

    /// Finds out whether a container of the previous daemon is paused.
    pub(crate) fn adopt_pause(&self, container: &Container) -> bool {
        let is_frozen = self.freezer(container).is_some_and(|freezer| freezer.is_set());
        let is_paused = is_frozen
            && (!is_tenant(&self.table.lock(), container)
                || container.bundle.join(PAUSED_FILE).exists());
        // Older daemons leave no mark, and any daemon may have died halfway through a change.
        let _ = if is_paused { self.begin_pause(container) } else { self.end_pause(container) };
        is_paused
    }

    /// Changes the table, and freezes and thaws as it then says. If the file can't be written, nothing has changed.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut LeaseTable)) -> Result<()> {
        let mut table = self.table.lock();
        let mut changed = table.clone();
        change(&mut changed);
        changed.leases.values_mut().for_each(|lease| self.find_tenants(lease));
        if changed != *table {
            let file = self.file();
            changed.save(&file).map_err(io_error(file.display()))?;
        }
        let before = std::mem::replace(&mut *table, changed);
        table.enforce();
        for (id, tenant) in before.tenants().filter(|(_, it)| !table.bars(&it.freezer())) {
            let Ok(container) = self.containers.get(id) else { continue };
            if before.bars(&tenant.freezer()) {
                container.lease_gaps.fetch_add(1, Ordering::SeqCst);
            }
            release(&container, tenant, &table);
        }
        self.supervise(&table);
        self.start_applet(&table).map_err(io_error("starting the watchdog of leases"))
    }

    fn find_tenants(&self, lease: &mut VolumeLease) {
        // A container may run although this daemon can't read its record.
        lease
            .tenants
            .retain(|id, tenant| self.containers.get(id).is_err() && tenant.bundle.exists());
        for container in self.containers.all() {
            if mounted(&container, &lease.volumes).is_some()
                && let Some(freezer) = self.freezer(&container)
            {
                let cgroup = freezer.directory().to_owned();
                let tenant = Tenant { cgroup, bundle: container.bundle.clone() };
                lease.tenants.insert(container.id.to_string(), tenant);
            }
        }
    }

    /// Starts the applet if it is needed and does not run.
    fn start_applet(&self, table: &LeaseTable) -> io::Result<()> {
        if table.tenants().next().is_none() {
            return Ok(());
        }
        let machine = &self.machine;
        let lock = File::create(machine.config.exec_root.join(LOCK_FILE))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(()),
            Err(TryLockError::Error(error)) => return Err(error),
        }
        let cgroups = machine.cgroups.tracking(&machine.config.cgroup("shims"));
        let started = machine.spawn_applet("fence", |command| {
            command.arg(self.file()).args(cgroups).stdin(lock).stderr(Stdio::null())
        });
        let mut applet = started?;
        tokio::spawn(async move {
            if let Ok(status) = applet.wait().await
                && !status.success()
            {
                tracing::warn!(%status, "the watchdog of leases has ended; starting another");
            }
        });
        Ok(())
    }

    fn supervise(self: &Arc<Self>, table: &LeaseTable) {
        if !table.leases.is_empty() && !self.is_supervised.swap(true, Ordering::SeqCst) {
            tokio::spawn(supervise(Arc::downgrade(self)));
        }
    }

    fn freezer(&self, container: &Container) -> Option<Freezer> {
        self.machine.cgroups.freezer(&container.cgroup)
    }
}

/// Runs for as long as there are leases.
async fn supervise(leases: Weak<VolumeLeases>) {
    loop {
        tokio::time::sleep(SUPERVISION_INTERVAL).await;
        let Some(leases) = leases.upgrade() else { return };
        let table = leases.table.lock();
        if table.leases.is_empty() {
            leases.is_supervised.store(false, Ordering::SeqCst);
            return;
        }
        table.enforce();
        // The next renewal reports the error.
        let _ = leases.start_applet(&table);
    }
}

/// Thaws a container that only a lease has frozen.
fn release(container: &Container, tenant: &Tenant, table: &LeaseTable) {
    let freezer = tenant.freezer();
    if freezer.is_set() && !tenant.is_paused() && !container.is_paused() {
        match thaw_unless(&freezer, || table.bars(&freezer)) {
            Ok(()) => {
                tracing::info!(container.id = %container.id, "thawed after a gap in its lease")
            }
            Err(error) => tracing::error!(container.id = %container.id, %error, "thawing failed"),
        }
    }
}

fn is_tenant(table: &LeaseTable, container: &Container) -> bool {
    table.tenants().any(|(id, _)| id == container.id.as_str())
}

/// A volume of the container whose lease has ended.
fn ended_volume<'a>(table: &'a LeaseTable, container: &Container) -> Option<&'a String> {
    let mut ended = table.leases.values().filter(|lease| lease.end.left().is_zero());
    ended.find_map(|lease| mounted(container, &lease.volumes))
}

/// The first of these volumes that the container mounts.
fn mounted<'a>(container: &Container, volumes: &'a [String]) -> Option<&'a String> {
    container.read(|record| {
        volumes.iter().find(|name| record.mounts.iter().any(|it| it.name.as_ref() == Some(name)))
    })
}
