//! Cluster volumes: the calls to CSI plugins, on the leading manager and on each node.
//!
//! ```text
//!   leader:  Volume in the store ──> controller::calls ──> create, attach, detach, delete ──> Volume in the store
//!   node:    VolumeAssignment ──> LocalVolume::next ──> stage and publish, or the reverse ──> a path for containers
//! ```
//!
//! Each side is a pure core with a driver. Both record what they are about to do before they call the plugin: the
//! leader in the store, the node on its disk. Their successors repeat the call. Deliberately not here: which task gets
//! which volume, and when a volume leaves a node (`swarm_scheduler::volumes`). Mirrors SwarmKit's packages `manager/csi`
//! and `agent/csi`.
//!
//! A driver makes one call at a time for each volume, with a backoff for each call. `discovery` finds the sockets of
//! plugins, and `plugin` connects anew for each operation. `tests` runs both cores with the scheduler's loops under
//! random faults, and the end-to-end tests have a plugin that records every breach of CSI's contract.

mod controller;
mod convert;
mod discovery;
mod error;
mod node;
mod plugin;
mod retries;
#[cfg(test)]
mod tests;

pub use controller::driver::run_controller;
pub use discovery::{Location, Plugins, sockets_in};
pub use node::volumes::{Mounted, NodeVolumes, Secrets, VolumeNotReady};

/// The messages and services of CSI, package `csi.v1`.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::allow_attributes_without_reason,
    reason = "generated from the .proto file, which carries the documentation"
)]
pub mod spec {
    tonic::include_proto!("csi.v1");
}
