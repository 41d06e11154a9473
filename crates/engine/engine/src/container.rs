//! What a container is: its [`Record`] on disk, the [`Container`] in memory, and [`Containers`], which has them all.
//!
//! `settings` checks a new container, and `health` judges the results of its probes. `attach` and `logs` read its
//! output. Starting, mounting and connecting a container are in the modules `engine`, `mounts` and `networking`.
//!
//! A container has one `operation` lock, held by everything that changes its lifecycle (start, exit, remove, rename).
//! Stopping and killing only send signals and wait, so they work while others wait for the lock. Reading takes a copy
//! of the record.

mod api_sockets;
pub(crate) mod attach;
pub(crate) mod attacher;
mod containers;
mod copies;
pub(crate) mod health;
mod instance;
pub(crate) mod list_entry;
pub(crate) mod logs;
pub(crate) mod network;
pub(crate) mod progress;
pub(crate) mod record;
pub(crate) mod settings;
pub(crate) mod signal;
pub(crate) mod stopping;
mod users;

pub(crate) use containers::Containers;
pub(crate) use instance::Container;
pub use record::{ContainerState, Record, Status};

pub use crate::container_id::ContainerId;
