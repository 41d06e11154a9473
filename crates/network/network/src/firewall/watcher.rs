//! The thread that repairs what other firewalls' reloads remove.
//!
//! A notification from nftables only wakes it. It then compares the kernel's state with the wanted one, so its own
//! changes lead to one more comparison and no more. iptables-legacy has no notifications, and is polled.

use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{MsgFlags, recv};
use parking_lot::{Mutex, MutexGuard};
use rtnetlink::sys::{Socket, protocols::NETLINK_NETFILTER};
use swarm_base::Backoff;

use super::foreign::{Firewall, Occasion};
use super::forwarding;
use super::ruleset::Ruleset;
use super::tables::Kept;

/// The longest interval that still repairs iptables-legacy within a second.
const POLL_INTERVAL: Duration = Duration::from_millis(750);
/// The pause after a comparison. It limits the load on a host whose rules change all the time.
const PAUSE: Duration = Duration::from_millis(50);
/// A failed repair is repeated after a pause that doubles up to this.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

static REGISTRY: Mutex<Registry> =
    Mutex::new(Registry { kept: Vec::new(), has_new: false, is_watched: false });

struct Registry {
    kept: Vec<Arc<Kept>>,
    /// Whether an interface was added since the last comparison.
    has_new: bool,
    is_watched: bool,
}

/// Watches an interface, in place of an earlier one with its name.
pub(super) fn add(kept: Arc<Kept>) {
    forget(|earlier| earlier.interface == kept.interface);
    let mut registry = registry();
    registry.kept.push(kept);
    registry.has_new = true;
    if !registry.is_watched {
        let notifications = subscribe()
            .inspect_err(|error| tracing::warn!(%error, "nftables is polled for changes"))
            .ok();
        let watch = move || watch(notifications.as_ref());
        match thread::Builder::new().name("firewall".into()).spawn(watch) {
            Ok(_) => registry.is_watched = true,
            Err(error) => tracing::warn!(%error, "a firewall's reload may cut containers off"),
        }
    }
}

/// Stops watching these interfaces.
pub(super) fn forget(is_meant: impl Fn(&Arc<Kept>) -> bool) {
    let forgotten: Vec<_> = registry().kept.extract_if(.., |kept| is_meant(kept)).collect();
    forgotten.iter().for_each(|kept| kept.deactivate());
}

fn watch(notifications: Option<&Socket>) {
    let mut firewalls = Firewall::ALL.map(|firewall| (firewall, Attempts::default()));
    let mut is_settled = true;
    loop {
        let has_changed = wait(notifications);
        let (kept, has_new) = {
            let mut registry = registry();
            (registry.kept.clone(), std::mem::take(&mut registry.has_new))
        };
        let compares_all = has_changed || has_new || !is_settled;
        // The tables come first: they filter what the accept rules let through.
        is_settled = !compares_all || (forwarding::restore().is_ok() & repair_tables(&kept));
        for (firewall, attempts) in &mut firewalls {
            if compares_all || matches!(firewall, Firewall::Legacy(_)) {
                is_settled &= repair_firewall(*firewall, attempts, &kept);
            }
        }
        drop(kept);
        if compares_all {
            thread::sleep(PAUSE);
        }
    }
}

/// Returns whether all tables are in place.
fn repair_tables(kept: &[Arc<Kept>]) -> bool {
    let Ok(ruleset) = Ruleset::open() else { return false };
    kept.iter().filter(|kept| !kept.repair(&ruleset).unwrap_or(false)).count() == 0
}

/// Returns whether the firewall forwards the traffic of all interfaces.
fn repair_firewall(firewall: Firewall, attempts: &mut Attempts, kept: &[Arc<Kept>]) -> bool {
    let is_open = || firewall.is_right(kept).unwrap_or(false);
    if is_open() {
        attempts.record(true);
        return true;
    }
    if !attempts.is_due() {
        return false;
    }
    match firewall.admit(kept, Occasion::Change) {
        Ok(()) => tracing::info!(?firewall, "restored our rules in another firewall"),
        Err(error) => {
            let error: &dyn std::error::Error = &error;
            tracing::warn!(error, "another firewall may drop containers' packets");
        }
    }
    let is_repaired = is_open();
    attempts.record(is_repaired);
    is_repaired
}

fn subscribe() -> io::Result<Socket> {
    let mut socket = Socket::new(NETLINK_NETFILTER)?;
    socket.bind_auto()?;
    socket.add_membership(libc::NFNLGRP_NFTABLES as u32)?;
    Ok(socket)
}

/// Waits for a notification or the next poll. Returns whether nftables may have changed.
fn wait(notifications: Option<&Socket>) -> bool {
    let Some(socket) = notifications else {
        thread::sleep(POLL_INTERVAL);
        return true;
    };
    let timeout = PollTimeout::try_from(POLL_INTERVAL).unwrap_or(PollTimeout::MAX);
    if poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], timeout) == Ok(0) {
        return false;
    }
    // The content does not matter, and so neither does an overflow.
    let discard = || recv(socket.as_raw_fd(), &mut [0], MsgFlags::MSG_DONTWAIT);
    while matches!(discard(), Ok(_) | Err(Errno::ENOBUFS)) {}
    true
}

fn registry() -> MutexGuard<'static, Registry> {
    REGISTRY.lock()
}

/// Spaces the attempts of a repair that keeps failing.
#[derive(Default)]
pub(super) struct Attempts {
    /// When the last attempt failed, and the pause before the next.
    failure: Option<(Instant, Backoff)>,
}

impl Attempts {
    pub(super) fn is_due(&self) -> bool {
        self.failure.is_none_or(|(failed, pause)| failed.elapsed() >= pause.delay())
    }

    pub(super) fn record(&mut self, has_succeeded: bool) {
        if has_succeeded {
            self.failure = None;
        } else if let Some((failed, pause)) = &mut self.failure {
            *failed = Instant::now();
            pause.grow();
        } else {
            self.failure = Some((Instant::now(), Backoff::new(PAUSE, BACKOFF_MAX)));
        }
    }
}
