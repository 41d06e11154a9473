//! Simulates whole clusters in one thread, with virtual time and a simulated network, from a single seed.
//!
//! ```text
//!   seed ──> World: queue of events ──> Manager: real Raft member, store, loops, dispatcher core, over a Disk
//!               │  ^                ──> Worker:  real task lifecycle, over an Engine
//!               │  └── effects ── Net (loss, delay, partitions) <──┘
//!               └── Checks at every step; when the faults are over, everything must converge
//! ```
//!
//! The crates under test are the real ones. Only networks, clocks and containers are simulated. gRPC, signatures,
//! containers and encryption are not covered here: their crates have their own tests. docs/simulation.md describes the
//! coverage and how to replay a run.

mod agent;
mod authority;
mod calm;
mod certificate;
mod checks;
mod chunks;
mod client;
mod clock;
mod disk;
mod dispatcher;
mod engine;
mod env;
mod faults;
mod follower;
mod group;
mod injected_bugs;
pub mod leases;
mod link;
mod load;
mod machines;
mod maintenance;
mod manager;
mod membership;
mod net;
mod next_image;
mod night;
mod operator;
mod operator_plan;
mod options;
mod outbox;
mod publishing;
mod random;
mod releases;
mod reports;
mod requests;
mod rough;
mod run;
mod term;
mod torn_write;
mod trace;
mod traffic;
mod violation;
mod worker;
mod world;

pub use options::{Bug, Options};
pub use run::{Failure, Report, run};
