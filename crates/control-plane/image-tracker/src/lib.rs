//! Which node has which image, who may fetch it, and from where. This is the leader's pure core of the service `Images`.
//!
//! ```text
//!   Inventory ──────> Tracker ──> Duties      which images to keep, to copy, and to remove if space is short
//!   LocateRequest ──>         ──> Source      a node, or the registry
//!                             ──> Recording   the writes that record which image each name stands for
//! ```
//!
//! Nothing else is stored: nodes send their inventories to every new leader. `want` decides what a node may ask for,
//! `holdings` who may serve it, `claims` who fetches from where and when, and `duties` where spare copies go.
//! `names` keeps the order in which managers have named images, `builds` finds the build that a name stands for, and
//! `named` reads what a service remembers about names. `releases` lists the images that a rollback needs.

mod builds;
mod claims;
mod duties;
mod holdings;
mod named;
mod names;
mod releases;
#[cfg(test)]
mod tests;
mod tracker;
mod want;

pub use claims::Ticket;
pub use named::{named_images, tag_of};
pub use names::{Recording, latest_order};
pub use tracker::Tracker;
pub use want::Refusal;
