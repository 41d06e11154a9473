//! A container's networks. Mirrors moby's `daemon/container_operations.go`.
//!
//! `Record::networks` says which networks a container is on, and `Record::sandbox` what it has there while it runs. The
//! record decides: after a crash, `restore` removes the endpoints that no record has.

mod attach;
mod connect;
mod dependencies;
mod describe;
mod endpoint_sysctls;
pub(crate) mod files;
mod gateway;
pub(super) mod ipv6;
pub(super) mod lease;
mod link_env;
mod links;
mod plan;
mod port_requests;
pub(crate) mod ports;
mod proxy;
mod resolver;
mod restore;
pub(crate) mod sandbox;
pub(super) mod settings;
