//! Times are in milliseconds since 1970, as the records have them.

use std::time::SystemTime;

use swarm_proto::timestamp::unix_ms;

pub(crate) const SECOND: i64 = 1000;
pub(crate) const MINUTE: i64 = 60 * SECOND;
pub(crate) const HOUR: i64 = 60 * MINUTE;
pub(crate) const DAY: i64 = 24 * HOUR;
/// The longest period of any limit of an authority.
pub(crate) const WEEK: i64 = 7 * DAY;

pub(crate) fn now() -> i64 {
    unix_ms(SystemTime::now())
}
