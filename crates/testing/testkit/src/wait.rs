//! Waits for a state instead of a fixed time.

use std::time::{Duration, Instant};

use crate::stretched;

/// The first pauses are short, since most states come soon.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// A probe that starts `docker` then takes about a tenth of a core.
const PAUSE_MAX: Duration = Duration::from_millis(300);
const CLOSE_PAUSE_MAX: Duration = Duration::from_millis(20);

/// Calls `probe` until it returns a value, and returns that. Panics with `what` after the timeout, which is
/// [`stretched`].
///
/// The pauses between the calls grow, so a state that lasts for a moment only can be missed.
#[track_caller]
pub fn wait_until<T>(timeout: Duration, what: &str, probe: impl FnMut() -> Option<T>) -> T {
    wait(PAUSE_MAX, timeout, what, probe)
}

/// Like [`wait_until`], but the pauses stay short. For a wait whose length the test checks, with a probe that starts no
/// program.
#[track_caller]
pub fn wait_closely<T>(timeout: Duration, what: &str, probe: impl FnMut() -> Option<T>) -> T {
    wait(CLOSE_PAUSE_MAX, timeout, what, probe)
}

#[track_caller]
fn wait<T>(
    pause_max: Duration,
    timeout: Duration,
    what: &str,
    mut probe: impl FnMut() -> Option<T>,
) -> T {
    let timeout = stretched(timeout);
    let start = Instant::now();
    loop {
        // The time is read first, so that the last probe sees all that happened within the timeout.
        let waited = start.elapsed();
        if let Some(found) = probe() {
            return found;
        }
        assert!(waited < timeout, "after {timeout:?} still waiting for {what}");
        // The pause makes the wait longer by a quarter at most.
        std::thread::sleep((start.elapsed() / 4).clamp(PAUSE_MIN, pause_max));
    }
}
