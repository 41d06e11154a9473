//! Volumes of plugins, and the operations that cover them and the local ones.
//!
//! The plugin owns such a volume. `records` keeps what the engine adds: its plugin, labels and options, and who has it
//! mounted. `driver` is the protocol, `verbs` serves `docker volume`, and `containers` provides the volumes for
//! containers. Mirrors moby's `daemon/volume/service` and `daemon/volume/drivers`.

mod containers;
mod driver;
mod records;
mod verbs;

pub use records::{PluginVolumes, Record};
