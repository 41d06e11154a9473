//! Interlock: keeps a load balancer, HAProxy, in sync with what runs in a cluster.
//!
//! ```text
//!  swarm manage, swarm daemon or an engine ──events──> feed ──hints──> debounce (when to read again)
//!                        └───────────containers, services──> state ──> plan ──> render ──> accepted ──> haproxy
//! ```
//!
//! Events are only hints: each one causes a full read of what runs, so nothing can be missed. `plan` and `render` are
//! pure. `accepted` leaves out settings of single containers that HAProxy rejects.
//!
//! Mirrors Interlock 0.3 (`--swarm-url … --plugin haproxy start`, `INTERLOCK_DATA`, `HAPROXY_*`) with the labels
//! `interlock.*` of its successor.
//!
//! # Invariants
//!
//! - HAProxy never runs with a configuration that it has not checked.
//! - A container's text enters the configuration as one word or one line, or not at all.
//! - A container changes only the backends of its own host names and path.
//! - No backend is removed because a cluster does not know yet what runs (`state::readiness`).

mod accepted;
mod bisect;
mod client;
mod command;
mod debounce;
mod feed;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod haproxy;
mod labels;
mod omissions;
mod plan;
mod render;
mod run;
mod settings;
mod state;

pub use command::{command, run};
