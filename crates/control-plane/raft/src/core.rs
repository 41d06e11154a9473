//! The core of a member: the `raft` crate's state machine over an in-memory window of the log, without any I/O.
//!
//! Its inputs are [`Member`]'s methods: ticks, messages, proposals, and notifications that something was persisted or
//! applied. Its outputs are [`Command`]s, which must be executed in order. This follows the `raft` crate's asynchronous
//! ready.

mod clock;
pub mod command;
mod held;
pub mod member;
mod options;
mod rest;
pub mod window;

#[cfg(test)]
mod tests;

pub use command::{Command, Persist};
pub use member::Member;
pub use options::MemberOptions;
pub use window::Window;
