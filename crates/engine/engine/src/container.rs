//! Containers: the operations on a [`Container`], in groups.
//!
//! `lifecycle` changes its state, and `status` reads it. `settings` checks a new one. For each start, `mounts` and
//! `network` prepare the host, and `bundle` describes the result to the shim. `logs`, `attach`, `exec`, `copy` and `health`
//! serve it while it exists.
//!
//! A container has one `operation` lock, held by everything that changes its lifecycle (start, exit, remove, rename).
//! Stopping and killing only send signals and wait, so they work while others wait for the lock. Reading takes a copy
//! of the record.

mod api_sockets;
pub(crate) mod attach;
pub(crate) mod attacher;
mod bundle;
mod changes;
pub(crate) mod commit;
pub(crate) mod copy;
pub(crate) mod exec;
pub(crate) mod health;
mod id;
mod instance;
pub(crate) mod lifecycle;
pub(crate) mod logs;
pub(crate) mod mounts;
pub(crate) mod namespaces;
mod network;
mod progress;
mod record;
mod registry;
pub(crate) mod settings;
pub(crate) mod shim_client;
mod shim_launch;
pub(crate) mod status;
pub(crate) mod step;
pub(crate) mod unlisted;
mod users;

pub use id::ContainerId;
pub(crate) use instance::Container;
pub use record::{ContainerState, Record, Status};
pub(crate) use registry::Registry;
