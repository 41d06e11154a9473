//! The swarm's restic repository: which jobs work on it, what it holds, and what may go.
//!
//! The leader never opens the repository. It keeps ordinary jobs that run `restic.sh`, and reads their reports:
//!
//! ```text
//!   settings, services ──► a scheduled job for each covered service, and one for the state ─┐
//!   requests, upkeep ────► runs, most with a job of their own ──────────────────────────────┴─► reports ──► catalog
//! ```
//!
//! The rules:
//! - Settings take effect only after a job has opened the repository with them. Credentials are secrets of the swarm.
//! - No worker gets the owner's [`password`], which encrypts the backups of the swarm's state.
//! - Retention removes only this swarm's own backups, only right after a listing, and never the last good one.
//! - A restored swarm may be a second one with the same ID. It only reads until a user declares it the live one.
//!
//! Pure: no I/O, no clock. The manager applies the [`plan()`] and the [`requests`].

pub mod access;
mod catalog;
mod coverage;
pub mod jobs;
pub mod password;
mod plan;
mod progress;
mod record;
pub mod report;
pub mod requests;
mod retention;
#[cfg(test)]
mod tests;
mod upkeep;

pub use catalog::UsableBackups;
pub use plan::{Plan, plan};
pub use progress::explained;
pub use record::{is_held, is_in_use, is_set, observe, overview};
