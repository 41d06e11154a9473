//! The Docker Engine HTTP API for a cluster and an engine.
//!
//! Every client of a Docker daemon (the `docker` CLI, Compose, SDKs) can use [`Server`]. It has two interfaces to the
//! rest of the daemon: [`Cluster`] for this node's membership in a swarm and access to the cluster's control service,
//! and [`EngineBackend`] for this node's containers, images, volumes and networks. This crate keeps no state, and
//! leaves all decisions to the control service and the engine.
//!
//! Every resource has a directory with the same layout: `routes.rs` defines its routes, and `handlers.rs` implements
//! them. `convert/` converts Docker's JSON to SwarmKit's messages and back, and `http/` has what all handlers share.
//! Mirrors moby's `daemon/server` and `daemon/cluster`, API versions 1.24 to 1.51.
//!
//! A resource's `versions.rs` has what differs between API versions. `http::completion` runs every request that changes
//! something to its end, even if the client leaves. `remote` serves requests about tasks on other nodes through tunnels.
//! `access` stands in front of all handlers, and decides what users and tasks may do.

mod access;
pub mod cluster;
pub mod engine_backend;
mod error;
mod history;
mod http;
mod listener;
mod proxy;
mod remote;
mod repository;
mod router;
mod server;
mod state;
mod stock_leader;
mod tls;

mod control;
mod convert;
mod copies;
mod wire;

mod alerts;
mod awkward_names;
mod build;
mod configs;
mod containers;
mod distribution;
mod exec;
mod images;
mod local_image;
mod networks;
mod nodes;
mod plugins;
mod releases;
mod secrets;
mod services;
mod swarm;
mod system;
mod tasks;
mod users;
mod volumes;

#[cfg(any(test, fuzzing))]
pub mod fuzzing;
#[cfg(test)]
mod testing;

pub use build::backend::{BuildBackend, BuildConnection, BuildOptions, PruneBuildCache};
pub use cluster::{
    Cluster, ClusterError, ClusterStatus, InitRequest, JoinRequest, LocalState, RemoteManager,
    RestoreRequest, TaskChanges,
};
pub use convert::event::cluster_event;
pub use engine_backend::EngineBackend;
pub use error::{ApiError, Class};
pub use exec::interruptions::ExecInterruptions;
pub use listener::Listener;
pub use networks::global::GlobalNetworks;
pub use plugins::backend::{PluginBackend, PullPlugin};
pub use server::Server;
pub use state::{ApiState, DaemonInfo};
pub use swarm_docker_values::filter::FilterArgs as Filters;
pub use tls::{ClientCertificates, TlsError, TlsFiles, server_config};

pub use crate::http::version::{ApiVersion, DOCKER_VERSION, MAX_VERSION, MIN_VERSION};
