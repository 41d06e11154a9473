//! The wall clock of the node that is currently running. Stores take a plain function as their clock, so the time is in
//! a thread-local variable. That is sufficient, because a simulation has only one thread.

use std::cell::Cell;
use std::time::{Duration, SystemTime};

/// The start time of every simulation.
const EPOCH: Duration = Duration::from_secs(1_600_000_000);

thread_local! {
    static NOW: Cell<SystemTime> = const { Cell::new(SystemTime::UNIX_EPOCH) };
}

/// Sets the clock of the node that runs next, which is ahead by this many milliseconds.
pub(crate) fn set(now: Duration, ahead_ms: i64) {
    let base = SystemTime::UNIX_EPOCH + EPOCH + now;
    let ahead = Duration::from_millis(ahead_ms.unsigned_abs());
    NOW.set(if ahead_ms < 0 { base - ahead } else { base + ahead });
}

/// The clock function for stores.
pub(crate) fn now() -> SystemTime {
    NOW.get()
}

/// The current time in milliseconds since 1970.
pub(crate) fn milliseconds() -> u64 {
    let since = NOW.get().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or_default()
}
