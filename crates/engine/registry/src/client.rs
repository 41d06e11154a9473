//! [`RegistryClient`]: the state that pulls, pushes and the other operations share.

use std::sync::Arc;

use parking_lot::Mutex;
use swarm_image::ImageStore;

use crate::endpoint::RegistryConfig;

/// Moves images between registries and a store.
#[derive(Clone)]
pub struct RegistryClient {
    pub(crate) images: ImageStore,
    pub(crate) config: Arc<Mutex<Arc<RegistryConfig>>>,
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

    pub(crate) fn config(&self) -> Arc<RegistryConfig> {
        self.config.lock().clone()
    }
}
