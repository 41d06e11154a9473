//! The `Control` service: how the Engine API reads and changes the cluster's objects.
//!
//! Mirrors SwarmKit's package `manager/controlapi`, including error messages and codes. Each resource has its own
//! module with the same functions: get, list, create, update and remove. The modules `*_spec` validate specs. Requests
//! only change the store, and the control loops act on the changes. Extensions are not supported.

mod ca_config;
mod cluster;
mod config;
mod container_spec;
mod defaults;
mod endpoint_spec;
mod local_image;
mod membership;
mod methods;
mod names;
mod network;
mod node;
mod payload;
mod proxy;
mod references;
mod release;
mod replacement;
mod repository;
mod secret;
mod selection;
mod service;
mod service_spec;
mod service_status;
mod task;
#[cfg(test)]
mod tests;
mod volume;

use std::sync::Arc;
use std::time::Instant;

use swarm_ca::{Identity, Role, TlsMaterials};
use swarm_dispatcher::standing;
use swarm_proto::Channel;
use swarm_proto::releases::releases_server::ReleasesServer;
use swarm_proto::v1::control_server::ControlServer;
use swarm_store::{Object, Store};
use swarm_transport::{Authorizer, local_as};
use tonic::{Request, Status};

use crate::images::Images;
use crate::timing::Measurements;
pub(crate) use ca_config::check_new_roots;
pub(crate) use ca_config::external_urls;
pub(crate) use cluster::{check_spec, manager_key};
pub(crate) use membership::{MemberReport, ONLY_MEMBERS};
pub use membership::{RaftMember, RaftMembership};
pub(crate) use node::blacklist;

/// Serves the `Control` API for a store, to managers of this cluster only.
#[derive(Clone)]
pub struct Control {
    store: Store,
    authorizer: Authorizer,
    membership: Option<Arc<dyn RaftMembership>>,
    /// This node's certificate for external CAs.
    materials: Option<TlsMaterials>,
    measurements: Option<Measurements>,
    images: Option<Images>,
    /// When the term began in which this instance carries out releases.
    term_began: Option<Instant>,
}

impl Control {
    /// Serves the cluster with this ID. `membership` provides the managers and their status.
    pub fn new(
        store: Store,
        cluster_id: &str,
        membership: Option<Arc<dyn RaftMembership>>,
    ) -> Self {
        let tables = store.clone();
        let authorizer =
            Authorizer::new(cluster_id).judging_by(move |id| standing(&tables.view(), id));
        Self {
            store,
            authorizer,
            membership,
            materials: None,
            measurements: None,
            images: None,
            term_began: None,
        }
    }

    /// Uses this node's certificate to check that external CAs are reachable before the cluster depends on them.
    #[must_use]
    pub fn asking_external_cas_as(self, materials: TlsMaterials) -> Self {
        Self { materials: Some(materials), ..self }
    }

    /// Adds these measurements to lists of nodes.
    pub(crate) fn reporting(self, measurements: Measurements) -> Self {
        Self { measurements: Some(measurements), ..self }
    }

    /// Looks for the images of services among the builds that the managers have reported.
    pub(crate) fn finding_builds_in(self, images: Images) -> Self {
        Self { images: Some(images), ..self }
    }

    /// A channel for callers in this process, with the manager's identity.
    pub fn local(&self, manager: Identity) -> Channel {
        local_as(manager, ControlServer::new(self.clone()))
    }

    /// Like [`Control::local`], for the service `Releases`.
    pub fn local_releases(&self, manager: Identity) -> Channel {
        local_as(manager, ReleasesServer::new(self.clone()))
    }

    /// The request's message, if the caller is a manager.
    fn admit<T>(&self, request: Request<T>) -> Result<T, Status> {
        self.authorizer.require_caller(&request, &[Role::Manager])?;
        Ok(request.into_inner())
    }
}

/// SwarmKit's error for a request that lacks a required field.
fn invalid_argument() -> Status {
    Status::invalid_argument("invalid argument")
}

/// The request's ID, or an error if it is missing.
fn required(id: &str) -> Result<&str, Status> {
    if id.is_empty() { Err(invalid_argument()) } else { Ok(id) }
}

fn not_found(what: &str, id: &str) -> Status {
    Status::not_found(format!("{what} {id} not found"))
}

/// A copy of a stored object with the version that the caller knows. The store uses it to detect conflicts.
fn at_version<T: Object>(stored: &T, version: u64) -> T {
    let mut object = stored.clone();
    object.meta_mut().version.get_or_insert_default().index = version;
    object
}
