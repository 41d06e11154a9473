//! Overlay networks without swarm mode: daemons that share a key-value store (`--cluster-store`).
//!
//! ```text
//! create, remove, lease ── compare-and-swap ──> store ── watch ──> World ──> frames ──> the crate `overlay`
//!                                                 ▲                  │
//!                                                 └──── repairs ─────┘ <── the engine's containers
//! ```
//!
//! There is no leader. The store has one `Catalog` of networks and engines, and one `Roster` of endpoints for each
//! network. Everything that must be unique is in one document, so one compare-and-swap decides it. All modules but
//! `driver` are pure. `docs/formats.md` describes the keys.
//!
//! `frames` turns the documents into the frames that managers send in swarm mode, so the data path is the same. The crate
//! `allocator` chooses subnets and addresses. `ClusterStore` is the driver, and the engine's `Lessor`.
//!
//! # Invariants
//!
//! - Names of networks, subnets, VXLAN IDs and node numbers are unique in the catalog. Addresses and names of containers
//!   are unique in a roster.
//! - Every change can be repeated, since a writer may not learn whether its write happened.
//! - A removal first closes the empty roster, so no container joins a network that is being removed.
//! - No event frees an address. Each engine compares its endpoints in the store with its containers.
//! - A daemon that remembers a document which the store has lost writes that document back, and never begins a new one.
//!   A network that the catalog lists as removed is not written back.
//! - A node gets only the networks on which it has endpoints, and no frame while the store is away.

mod catalog;
mod driver;
mod error;
mod format;
mod frames;
mod liveness;
mod roster;
mod world;

#[cfg(test)]
mod tests;

pub use driver::{ClusterStore, Config, Member};
pub use error::Error;

/// The result of every operation in this crate.
pub type Result<T> = std::result::Result<T, Error>;
