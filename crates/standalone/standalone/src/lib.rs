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
//!
//! | modules | what they do |
//! |---|---|
//! | `commands` | parses the command lines |
//! | `discovery` | finds out which engines there are: agents register in a store of the crate `kv`, and managers follow them there |
//! | `engine` | keeps a `Picture` of each engine. Whoever waits for an engine also watches its `Loss`, which ends answers and streams. A follower of events gets every event or is disconnected. |
//! | `cluster` | chooses engines, creates and finds containers, and reschedules the containers of engines that are lost or have left the pool |
//! | `api` | answers requests, forwards them to one engine or to all, and merges the engines' events |
//! | `election`, `leadership` | take a lock in the store, and say whether this manager is the primary. Every request checks that, and `engine::http` checks again right before it changes anything. |
//!
//! # Invariants
//!
//! - The primary's time ends before the store can give the lock to another manager, by a clock that continues while the
//!   machine sleeps. Consul can end a session early, so with Consul the next primary also waits for the end of a lease.
//! - No answer of an engine takes more memory than a limit.
//! - A change is sent on a new connection. If that connection can't be made, nothing was changed. If the manager gives up
//!   on the change, it aborts the connection, so that the kernel does not deliver the request later.
//! - A new primary changes no container before it has read the users' last commands (`cluster::intents`) from the store.
//! - Users and rescheduling never change the copies of one container at the same time (`cluster::locks`).
//! - A running container is never ended in favour of a copy, and a container that should run runs once.
//! - An engine that answers is not lost, whatever discovery says.
//! - Only `Picture::put` and `Picture::forget` change a picture's containers.
//! - A new container counts on its engine, once, as soon as the engine is chosen. Concurrent requests therefore spread
//!   over the engines, and do not overfill them.
//! - A manager answers no question about the pool until it has scanned all engines once (`initial_scan`).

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
