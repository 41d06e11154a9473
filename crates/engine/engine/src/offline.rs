//! The engine's data root while no daemon runs, for a program that adds containers, networks and volumes to it.
//!
//! The next daemon finds them as it finds those of its predecessor. Everything here blocks.

pub use crate::container::logs::log_config::log_plugin;
pub use crate::container::settings::validate::check as check_container;
pub use crate::container::{ContainerState, Record, Status};
pub use crate::namespaces::owner as namespace_owner;
pub use crate::network::{BRIDGE, StoredNetworks};
pub use crate::volume::copy_up::{copy_attributes, copy_content};
pub use crate::volume::plugin::{PluginVolumes, Record as PluginVolumeRecord};
