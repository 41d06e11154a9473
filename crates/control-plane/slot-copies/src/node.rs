//! A node's decisions about the copies of slots' data on its disk.
//!
//! `volume` has the states of a copy. An [`Inventory`] holds the leader's [`Order`] against the node's volumes, and
//! returns the [`Change`]s for a task (`inventory`), for one end of a move (`moving`), or for a backup or a restore
//! (`backup`). [`census`] lists the copies for the leader.

mod backup;
mod census;
mod error;
mod inventory;
mod moving;
mod order;
#[cfg(test)]
mod tests;
mod volume;

pub use backup::{is_restored_name, restored_name};
pub use census::census;
pub use error::Conflict;
pub use inventory::{Change, Inventory, Preparation};
pub use moving::{Arrival, Shipment};
pub use order::{Order, companion_copy_id, is_same_copy, original_id};
pub use volume::{Mark, Volume};
