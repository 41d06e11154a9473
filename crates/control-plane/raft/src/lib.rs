//! A member of the managers' Raft group.
//!
//! [`core`] makes the decisions without I/O, [`log`] stores entries on disk, and [`driver`] runs the thread that
//! executes the core's commands. [`store_adapter`] connects a member to the object store. The caller provides the
//! network (a [`Transport`]) and the encryption (a [`Sealer`]), and decides who may join. Mirrors SwarmKit's package
//! `manager/state/raft`. The algorithm is the `raft` crate's, a port of etcd's.

pub mod change;
pub mod core;
pub mod driver;
pub mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod log;
pub mod metrics;
pub mod patience;
pub mod sealer;
pub mod store_adapter;
pub mod wire;

pub use change::MemberChange;
pub use driver::{
    Capture, Committed, Leadership, MachineError, ManualNode, Outgoing, RaftConfig, RaftNode, Role,
    Seed, StateMachine, Status, Transport,
};
pub use error::RaftError;
pub use log::portable::{PortableLog, PortableLogError};
pub use log::{LogError, LogStore, Position, has_log};
pub use patience::{Delays, Patience};
pub use sealer::{Plain, SealError, Sealer};
pub use store_adapter::{Members, RaftProposer, StoreMachine};
pub use wire::Peer;
