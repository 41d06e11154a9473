//! What SIGTERM means to a monitor.
//!
//! A monitor outlives the signal, since its container needs it until the end. At the end of a shutdown, the machine's
//! init sends it to every process. If no daemon was running to stop the container before, the monitor does that.

use std::time::{Duration, Instant};

use nix::sys::signal::{SigSet, Signal};

use super::bundle::StopSettings;

/// The process ID of the machine's init.
const INIT: u32 = 1;

/// The signals with which an init ends the remaining processes.
pub(super) fn signals() -> SigSet {
    SigSet::from_iter([Signal::SIGTERM, Signal::SIGHUP])
}

/// The progress of a shutdown.
#[derive(Debug, Default)]
pub(super) struct Termination {
    has_begun: bool,
    kill_at: Option<Instant>,
}

impl Termination {
    /// Handles SIGTERM from the process `sender`. Returns the signal to send to the container.
    pub(super) fn receive(&mut self, now: Instant, sender: u32, stop: StopSettings) -> Option<i32> {
        if sender != INIT || std::mem::replace(&mut self.has_begun, true) {
            return None;
        }
        self.kill_at = stop.timeout.and_then(|timeout| now.checked_add(timeout));
        // The container has got SIGTERM itself, and some programs exit at once on a second one.
        Some(stop.signal).filter(|signal| *signal != libc::SIGTERM)
    }

    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// The time until the container must be killed.
    pub(super) fn time_left(&self, now: Instant) -> Option<Duration> {
        self.kill_at.map(|at| at.saturating_duration_since(now))
    }

    /// Whether the container must be killed now. This is true only once.
    pub(super) fn take_kill(&mut self, now: Instant) -> bool {
        self.kill_at.take_if(|at| *at <= now).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_init_stops_the_container() {
        let now = Instant::now();
        let timeout = Duration::from_secs(10);
        let stop = StopSettings { signal: libc::SIGINT, timeout: Some(timeout) };
        let mut termination = Termination::default();
        assert_eq!(termination.receive(now, 4242, stop), None);
        assert_eq!(termination.time_left(now), None);

        assert_eq!(termination.receive(now, INIT, stop), Some(libc::SIGINT));
        assert_eq!(termination.receive(now + timeout / 2, INIT, stop), None);
        assert!(!termination.take_kill(now + timeout / 2));
        assert!(termination.take_kill(now + timeout));
        assert_eq!(termination.time_left(now + timeout), None);
    }
}
