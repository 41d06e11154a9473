//! The containers of one engine.

mod basics;
mod changes;
pub(crate) mod completion;
mod copy;
mod exec;
mod host_mounts;
mod listing;
mod log_drivers;
mod lost_shim;
mod spawner;
