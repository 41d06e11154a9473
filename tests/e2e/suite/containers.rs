//! The containers of one engine.

mod basics;
mod changes;
pub(crate) mod completion;
mod copy;
mod creation;
mod exec;
mod host_mounts;
mod listing;
mod log_drivers;
mod lost_shim;
mod names;
pub(crate) mod spawner;
mod stuck_shim;
