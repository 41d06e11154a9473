//! Volumes, plugins and disk usage.

pub(crate) mod cluster_volumes;
mod copies;
mod disk_usage;
mod drills;
mod leases;
mod local_volumes;
mod lost_machines;
mod moved_data_root;
pub(crate) mod plugin_layers;
pub(crate) mod plugins;
mod repository;
mod silent_servers;
