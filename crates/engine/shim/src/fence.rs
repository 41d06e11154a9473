//! `swarm shim fence <table> <cgroup…>`: freezes the containers whose lease on a volume has ended, whatever has become of
//! the daemon. It ends when no container depends on a lease.
//!
//! Its standard input is a locked file, which tells a daemon that it runs.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};

use super::leases::{LeaseEnd, LeaseTable, Tenant, is_barred, thaw_unless};
use super::{monitor, sys, termination};

/// How often the table is read. A lease ends on time if it has been in the table for this long.
const READ_INTERVAL_MS: u16 = 100;
/// How soon an order to freeze is repeated that some processes have not followed yet.
const REPEAT_INTERVAL_MS: u16 = 10;

/// Runs the applet in these cgroups, so that it does not end with the daemon's.
pub(super) fn run(file: &Path, cgroups: &[String]) -> io::Result<i32> {
    termination::signals().thread_block()?;
    let _ = nix::unistd::setsid();
    sys::set_name(c"swarm-fence");
    monitor::enter_shim_cgroups(&cgroups.iter().map(PathBuf::from).collect::<Vec<_>>());
    monitor::evade_oom_killer();
    let lock = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let signals = SignalFd::with_flags(&termination::signals(), SfdFlags::SFD_NONBLOCK)?;
    let alarms = Alarms::new()?;
    swarm_base::memory::trim();

    let mut table = LeaseTable::load(file)?;
    let mut frozen: Vec<Tenant> = Vec::new();
    let mut is_asked_to_end = false;
    loop {
        // The alarms come first, so that a lease which ends in between is not missed.
        alarms.set(&table);
        let is_settled = table.enforce();
        for tenant in table.barred() {
            if !frozen.contains(tenant) {
                frozen.push(tenant.clone());
            }
        }
        alarms.wait(if is_settled { READ_INTERVAL_MS } else { REPEAT_INTERVAL_MS });

        table = LeaseTable::load(file).unwrap_or(table);
        // A renewal may have crossed the order to freeze.
        for tenant in frozen.extract_if(.., |tenant| !table.bars(&tenant.freezer())) {
            release(&tenant, file);
        }

        // The machine's init waits for every process, but the containers must end first.
        is_asked_to_end |= signals.read_signal().is_ok_and(|signal| signal.is_some());
        let is_needed = |table: &LeaseTable| {
            table.tenants().any(|(_, it)| !is_asked_to_end || it.freezer().has_processes())
        };
        if !is_needed(&table) {
            lock.unlock()?;
            // A daemon may have added a tenant, and found the file still locked.
            table = LeaseTable::load(file)?;
            if !is_needed(&table) || lock.try_lock().is_err() {
                return Ok(0);
            }
        }
    }
}

fn release(tenant: &Tenant, file: &Path) {
    let freezer = tenant.freezer();
    if freezer.is_set() {
        let _ = thaw_unless(&freezer, || tenant.is_paused() || is_barred(file, &freezer));
    }
}

/// A timer on each clock of a [`LeaseEnd`]. Unlike a timeout, they ring at once when their clock jumps.
struct Alarms {
    boot: TimerFd,
    wall: TimerFd,
}

impl Alarms {
    fn new() -> io::Result<Self> {
        Ok(Self {
            boot: TimerFd::new(ClockId::CLOCK_BOOTTIME, TimerFlags::empty())?,
            wall: TimerFd::new(ClockId::CLOCK_REALTIME, TimerFlags::empty())?,
        })
    }

    /// Sets them to the next end of a lease.
    fn set(&self, table: &LeaseTable) {
        let set = |timer: &TimerFd, on_its_clock: fn(LeaseEnd) -> Duration| {
            let ends = table.leases.values().map(|lease| lease.end);
            let _ = match ends.filter(|end| !end.left().is_zero()).map(on_its_clock).min() {
                Some(next) => timer
                    .set(Expiration::OneShot(next.into()), TimerSetTimeFlags::TFD_TIMER_ABSTIME),
                None => timer.unset(),
            };
        };
        set(&self.boot, |end| end.since_boot);
        set(&self.wall, |end| end.since_epoch);
    }

    fn wait(&self, limit_ms: u16) {
        let timers = [&self.boot, &self.wall];
        let _ = poll(&mut timers.map(|it| PollFd::new(it.as_fd(), PollFlags::POLLIN)), limit_ms);
    }
}
