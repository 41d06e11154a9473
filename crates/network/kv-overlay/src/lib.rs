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
//! `driver` are pure. CONTRIBUTING.md describes the keys.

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
