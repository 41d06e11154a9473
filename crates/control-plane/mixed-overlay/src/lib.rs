//! A node's overlay networks in a *mixed* swarm: one that has a stock Docker Engine.
//!
//! ```text
//! our leader's frames ──┬─> merge ──> difference ──> Overlays
//! the node's own tasks ─┤     ▲
//!                       └─> gossip <══> stock engines, and our other nodes
//! ```
//!
//! In any other swarm, frames pass through unchanged and no port is open.
//! `docs/decisions/0013-gossip-with-stock-engines.md` has the reasons.
//!
//! | modules | what they do |
//! |---|---|
//! | `handle` | [`MixedOverlays`]: takes the agent's inputs, and applies the merged result |
//! | `tables` | pure: adds frames up, and makes the frame between two states |
//! | `own_tasks` | pure: derives what the node publishes from its tasks, and what a stock leader does not send |
//! | `merge` | pure: adds the gossip to what the node knows without it |
//! | `settings` | the keys and addresses of the gossip, and the file from which the next daemon continues |
//! | `gossiper`, `streams` | run the member on its UDP and TCP sockets |
//!
//! # Invariants
//!
//! - A node publishes only its own tasks and its own address on the ingress network, and the same records
//!   whichever manager leads.
//! - Gossip adds addresses. It changes nothing that the node's own tasks say, nor what our leader says while it leads.

mod gossiper;
mod handle;
mod merge;
mod own_tasks;
mod settings;
mod streams;
mod tables;
#[cfg(test)]
mod tests;

pub use handle::MixedOverlays;
pub use settings::Addresses;
