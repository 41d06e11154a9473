//! Bridge networks, overlay networks and published ports.

mod bridge_modes;
pub(crate) mod bridges;
mod cluster_store;
mod firewalls;
mod macvlan;
pub(crate) mod mixed;
mod network_check;
mod overlay;
mod overlay_faults;
mod overlay_objects;
mod proxy;
mod published_ports;
mod shared_address;
pub(crate) mod traefik;
