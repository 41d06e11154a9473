//! A node's decisions about the copies of slots' data on its disk.
//!
//! `volume` has the states of a copy. An [`Inventory`] holds the leader's [`Order`] against the node's volumes, and
//! returns the [`Change`]s for a task (`inventory`), for one end of a move (`moving`), or for a backup or a restore
//! (`backup`). `outdated` keeps a slot from starting on an earlier copy. [`census`] lists the copies for the leader,
//! `errand` serves the commands of `swarm volume`, and `standby` keeps the volumes of standby copies apart from all others.

mod backup;
mod census;
mod errand;
mod error;
mod inventory;
mod moving;
mod order;
mod outdated;
mod standby;
#[cfg(test)]
mod tests;
mod volume;

pub use backup::{is_restored_name, restored_name};
pub use census::census;
pub use errand::{CheckedErrand, trial_name, trial_of};
pub use error::Conflict;
pub use inventory::{Change, Inventory, Preparation};
pub use moving::{Arrival, Shipment};
pub(crate) use order::is_earlier_id;
pub use order::{Order, companion_copy_id, is_same_copy, original_id};
pub use standby::{Side, Sides, original_of_standby};
pub(crate) use volume::CopyState;
pub use volume::{Mark, Volume};
