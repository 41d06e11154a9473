//! Registries: pulls, pushes and inspects images over the OCI distribution protocol.
//!
//! [`RegistryClient`] is the entry point. `endpoint` decides where to send requests (mirrors, plain HTTP where it is
//! allowed). `remote` talks to one endpoint about one repository, over `http`, which gets its TLS settings from `trust`
//! and its proxies from `proxy`. `session` reads from a repository, and `pull` adds an image to the store; `task`
//! does so for a swarm. `upload` writes to a repository, and `push` sends an image. `failure` turns errors into
//! dockerd's.

mod address;
mod auth;
mod authorizations;
mod build_cache;
mod challenge;
mod connection_error;
mod download;
mod endpoint;
mod extraction;
mod failure;
mod gzip;
mod helper;
mod http;
mod inspect;
mod known;
mod login;
mod manifest;
mod plugin;
mod proxy;
mod publisher;
mod pull;
mod push;
mod remote;
mod retry;
mod search;
mod session;
mod tags;
mod task;
mod token;
mod trust;
mod tuning;
mod upload;
pub mod web;

use std::sync::Arc;

pub use auth::{AuthConfig, RegistryAuth, parse_auth, parse_registry_config};
pub use build_cache::RemoteCache;
pub use endpoint::RegistryConfig;
pub use helper::CredentialHelper;
use parking_lot::Mutex;
pub use proxy::Proxies;
pub use pull::PullRequest;
pub use push::PushRequest;
pub use search::SearchResult;
use swarm_image::ImageStore;
pub use tuning::Transfers;

/// Moves images between registries and a store.
#[derive(Clone)]
pub struct RegistryClient {
    images: ImageStore,
    config: Arc<Mutex<Arc<RegistryConfig>>>,
}

impl RegistryClient {
    /// A client for the store `images`.
    pub fn new(images: ImageStore, config: RegistryConfig) -> Self {
        Self { images, config: Arc::new(Mutex::new(Arc::new(config))) }
    }

    /// Replaces the settings of this client and of its clones.
    pub fn reload(&self, config: RegistryConfig) {
        *self.config.lock() = Arc::new(config);
    }

    fn config(&self) -> Arc<RegistryConfig> {
        self.config.lock().clone()
    }
}

#[cfg(test)]
mod tests;
