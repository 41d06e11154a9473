//! The cluster's state: typed tables with indexes, transactions, watches and snapshots.
//!
//! ```text
//!   update(closure) ──> Transaction on the newest *proposed* tables ──> Proposer (Raft) ──> disk, majority
//!                                                                            │ committed(ticket) / apply(body)
//!   view() <── committed Tables <────────────────────────────────────────────┘──> watch(): Commit, Commit, …
//! ```
//!
//! Tables are persistent maps, so a view is one pointer and readers never block the writer. One writer runs the
//! transactions in order. Each sees the result of the one before without waiting for its commit (group commit); a
//! caller gets its answer once its own transaction is committed. Not here: consensus (the `raft` crate implements
//! [`Proposer`]) and decisions (crates that implement [`ControlLoop`]). Mirrors SwarmKit's package
//! `manager/state/store`.

mod change;
mod confinement;
mod control_loop;
mod entry;
mod error;
mod feed;
mod image_index;
mod immediate_proposer;
mod key;
mod loop_driver;
pub mod metrics;
mod object;
mod outcome;
mod proposer;
pub mod releases;
mod resource_kind;
mod rewind;
mod sharing;
mod snapshot;
mod store;
mod table;
mod tables;
mod transaction;
mod watch;

pub use change::{Change, Delta, Write};
pub use confinement::{Confinement, USERS};
pub use control_loop::{ControlLoop, PORTION};
pub use error::Error;
pub use feed::FeedBatch;
pub use immediate_proposer::ImmediateProposer;
pub use loop_driver::{LoopDriver, Rest};
pub use object::{Kind, Object};
pub use proposer::{Fate, Proposal, ProposeError, Proposer};
pub use resource_kind::ResourceKind;
pub use rewind::Rewind;
pub use store::Store;
pub use tables::{Stored, Tables};
pub use transaction::Transaction;
pub use watch::{Commit, Watch};

/// The name of the one cluster object, as SwarmKit's `store.DefaultClusterName`.
pub const DEFAULT_CLUSTER_NAME: &str = "default";
