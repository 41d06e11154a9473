//! Volumes, plugins and disk usage.

pub(crate) mod cluster_volumes;
mod disk_usage;
mod local_volumes;
pub(crate) mod plugin_layers;
pub(crate) mod plugins;
