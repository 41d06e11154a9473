//! A container's networks. Mirrors moby's `daemon/container_operations.go`.
//!
//! `Record::networks` says which networks a container is on, and `Record::sandbox` what it has there while it runs. The
//! record decides: after a crash, `restore` removes the endpoints that no record has.

mod attach;
mod connect;
mod dependencies;
mod describe;
mod endpoint_sysctls;
mod gateway;
pub(super) mod ipv6;
pub(super) mod lease;
mod link_env;
mod links;
mod plan;
mod port_requests;
mod resolver;
mod restore;
pub(super) mod settings;
