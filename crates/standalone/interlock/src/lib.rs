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
