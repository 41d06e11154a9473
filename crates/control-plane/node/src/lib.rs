//! The lifecycle of one swarm member: init, join, leave, and the components that run while it is a member.
//!
//! ```text
//!   Node (none | member) ──init/join──> Membership: an agent, on managers a Manager, the certificate's renewal
//! ```
//!
//! The crates `manager` and `agent` implement those components; the crate `api` handles requests.
//! Mirrors SwarmKit's package `node` and moby's `daemon/cluster`.

mod address_moves;
mod address_watch;
mod addresses;
mod backups;
mod cluster_identity;
mod connector;
mod error;
mod init;
mod join;
mod leave;
mod listen_host;
mod log_removal;
mod manager_supervisor;
mod membership;
mod node;
mod options;
mod reattach;
mod recovery;
mod remotes;
mod role;
mod state;
mod unlock;

pub use error::{ErrorClass, NodeError};
pub use node::Node;
pub use options::{InitOptions, JoinOptions, LocalState, NodeConfig, NodeStatus, RestoreOptions};
pub use swarm_manager::{BackupDirectory, BackupError, write_file};
