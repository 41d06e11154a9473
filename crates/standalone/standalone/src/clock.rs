//! The time since this machine booted. Nobody can set this clock, and it keeps running while the machine is suspended.

use std::time::Duration;

use nix::time::{ClockId, clock_gettime};

/// A point in time, as the time since boot.
pub(crate) type Moment = Duration;

/// The current time.
pub(crate) fn now() -> Moment {
    let time =
        clock_gettime(ClockId::CLOCK_BOOTTIME).expect("Linux has had this clock since 2.6.39");
    Duration::from(time)
}
