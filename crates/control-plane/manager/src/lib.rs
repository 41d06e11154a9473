//! The components of a manager: its gRPC services and, on the leader, the control loops, the dispatcher, the log broker
//! and the certificate signer.
//!
//! ```text
//!   Manager ── forward ──> Control, Dispatcher, Logs, LogBroker, NodeCA, CA, RaftMembership   (here or at the leader)
//!      ├── group ──> Raft, Health; messages to the other managers
//!      └── Duties (while leading) ──> control_driver (orchestrator, allocator, scheduler), dispatcher, signer, roles
//! ```
//!
//! The crates `orchestrator`, `allocator` and `scheduler` make the decisions. The crate `node` starts and stops the
//! manager. Mirrors SwarmKit's package `manager`.

mod attachments;
mod backup;
mod bootstrap;
mod changes;
mod control;
mod control_driver;
mod failure;
mod forward;
mod gate;
mod group;
mod health;
mod images;
mod ingress;
mod load;
mod log_broker;
mod log_keys;
mod manager;
mod member_file;
mod metrics;
mod network_keys;
mod node_ca;
mod overlays;
mod presence;
pub mod raft_senders;
mod reform;
mod removal;
mod role_manager;
pub mod roles;
mod services;
mod start;
mod term;
mod tunnels;

pub use backup::{Backup, BackupDirectory, BackupError, BackupSource, Restore, write_file};
pub use bootstrap::{Bootstrap, BootstrapError};
pub use control::{Control, RaftMember, RaftMembership};
pub use log_broker::LogBroker;
pub use manager::{Manager, ManagerConfig, ManagerError};
pub use member_file::MemberFileError;
pub use metrics::{ManagerMetrics, MetricsView};
pub use node_ca::{NodeCaService, Rotator, Signer};
