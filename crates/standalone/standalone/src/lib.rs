//! Standalone Swarm, the first generation of Swarm: a manager that presents a pool of Docker Engines as a single one.
//!
//! ```text
//!  docker CLI ──HTTP──> manager ──┬── discovery (which engines there are)
//!                                 ├── cluster   (what each engine has, by its events)
//!                                 ├── scheduler (pure: filters, strategy ─► an engine)
//!                                 └──HTTP──> Docker Engines
//! ```
//!
//! Accepts the command lines, environment variables and expressions of docker/swarm 1.2.9 unchanged. It shares the
//! executable with swarm mode, and the way `docker ps` formats durations.

mod api;
mod clock;
mod cluster;
mod commands;
mod container_config;
mod discovery;
mod election;
mod engine;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
#[cfg(test)]
mod hostile;
mod leadership;
mod open_files;
mod scheduler;
mod text;
mod tls;

pub use commands::{add_to, names, overview, run, spelled_out};

/// Writes to standard output. Errors are ignored: if the reader has closed it, the output is not needed.
fn print(text: &str) {
    use std::io::Write as _;
    let _ = std::io::stdout().write_all(text.as_bytes());
}

/// Writes to standard error.
fn print_error(text: &str) {
    use std::io::Write as _;
    let _ = std::io::stderr().write_all(text.as_bytes());
}
