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
//!
//! | modules | what they do |
//! |---|---|
//! | `start`, `term`, `task_thread` | start a manager in stages, and run the leader's duties on threads of their own |
//! | `gate`, `forward` | refuse callers before their request is read, and pass calls to the leader |
//! | `dialled` | tells the node under which addresses others call it |
//! | `control` | the Control service: validates, reads and changes the cluster's objects; and the service and the duty for releases |
//! | `access` | admits users and workers to the Docker API, changes users, and collects the audit logs |
//! | `observer`, `alerts` | answer with what the nodes have reported, and keep the receivers of alerts |
//! | `control_driver` | runs the control loops, which nothing else does |
//! | `attachments` | attaches a node's own containers to overlay networks |
//! | `one_offs` | gives the jobs of `swarm run` their image, and removes them after their end |
//! | `ingress`, `network_keys` | create the ingress network once, and rotate the keys that stock engines use |
//! | `leases` | renews the leases of slots that can fail over, and switches those of lost nodes to their standbys |
//! | `links` | stores which links between nodes are encrypted |
//! | `level`, `overlays` | keep a feature, and a manager that lacks it, out of the same swarm |
//! | `node_ca` | signs certificates, and moves the nodes to a new root |
//! | `log_broker`, `tunnels`, `images`, `load` | pass on the logs of tasks, streams to other nodes, requests for images, and reports of load |
//! | `group` | exchanges Raft messages with the other managers, and lets managers join and leave |
//! | `role_manager`, `roles` | make roles and Raft members match what is desired |
//! | `raft_senders`, `removal` | decide whose Raft messages count, and whether this manager was removed |
//! | `log_keys` | encrypts the log, and follows the cluster's lock |
//! | `backup` | writes the state to files, and creates new clusters from such files |
//! | `changes` | reports the cluster's changes to the node's daemon, for `docker events` |
//!
//! # Invariants
//!
//! - A member counts as reachable if it answers with its own certificate, whoever else has its address.
//! - A client's change that is too large for a stock manager to receive is refused (`Store::update_for_client`).
//! - A new manager's Raft ID is on its disk before another manager learns the ID, so that a lost answer loses no vote.
//! - If a manager with the same identity answers at this manager's old address, the data is a copy, and this manager
//!   does not start.
//! - A backup is checked completely before anything is created from it.

mod access;
mod alerts;
mod attachments;
mod backup;
mod backup_jobs;
mod bootstrap;
mod changes;
mod control;
mod control_driver;
mod copies;
mod dialled;
mod failure;
mod forward;
mod gate;
mod group;
mod health;
mod histories;
mod images;
mod ingress;
mod leases;
mod level;
mod links;
mod load;
mod log_broker;
mod log_keys;
mod manager;
mod member_file;
mod metrics;
mod network_keys;
mod node_ca;
mod none_network;
mod observer;
pub mod offline;
mod one_offs;
mod overlays;
mod presence;
mod proxy_feed;
pub mod raft_senders;
mod reform;
mod removal;
mod role_manager;
pub mod roles;
mod services;
mod start;
mod task_cursor;
mod task_thread;
mod term;
pub mod timing;
mod tunnels;

pub use alerts::alert_receivers;
pub use backup::{Backup, BackupDirectory, BackupError, BackupKey, BackupSource, Restore};
pub use bootstrap::{Bootstrap, BootstrapError};
pub use control::{Control, RaftMember, RaftMembership};
pub use group::{Assembly, IN_FLIGHT_MAX, Lane, split};
pub use log_broker::LogBroker;
pub use manager::{Manager, ManagerConfig, ManagerError};
pub use member_file::MemberFileError;
pub use metrics::{ManagerMetrics, MetricsView};
pub use node_ca::{NodeCaService, Rotator, Signer};
pub use task_cursor::TaskCursor;
