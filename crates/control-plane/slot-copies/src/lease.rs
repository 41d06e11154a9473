//! The leases behind `swarm.volumes.failover`, which keep two copies of a slot from accepting writes at once.
//!
//! ```text
//!   holder ── renew ──> leader ── revoke ──> witness
//!      └───── renew, if the leader is silent ───┘
//! ```
//!
//! The [`Holder`] has the data, and runs containers on it only while it has a lease. The [`leader`] and the [`Witness`],
//! which has the standby, both grant leases. The leader switches to the standby when neither grants any more, and the last
//! grant of each has run out. Nobody compares the clocks of two machines. docs/decisions/0023-failover.md has the reasons.

mod grants;
mod holder;
pub mod leader;
#[cfg(test)]
mod tests;
mod witness;

use std::time::Duration;

pub use grants::Grants;
pub use holder::{Clock, Departure, Held, Holder, Question, Refusal};
pub use witness::Witness;

/// How long a lease runs, from the moment at which the holder has sent its request. An election, or the restart of a
/// daemon that has crashed, fits into it.
pub const LEASE: Duration = Duration::from_secs(30);
/// How long a grant counts for its grantor. The excess covers clocks that run 3% too slow and too fast, and a second
/// for the freezing.
pub const WAIT: Duration = Duration::from_secs(33);
/// How often a holder asks for a renewal.
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);
/// How long it waits for an answer. That covers a handshake on a long link, and leaves time to try several managers.
pub const ANSWER_MAX: Duration = Duration::from_secs(5);
