//! Leases protect layers in use from garbage collection.
//!
//! A pull or a load holds each layer from before it looks the layer up until the image that needs it is in the index.
//! When a lease ends, layers that no image needs are removed, such as those of a failed pull.

use swarm_docker_values::digest::Digest;

use super::store::ImageStore;

/// Holds layers until it is dropped.
pub struct Lease {
    store: ImageStore,
    held: Vec<Digest>,
}

impl Lease {
    /// A lease that holds nothing yet.
    pub fn new(store: &ImageStore) -> Self {
        Self { store: store.clone(), held: Vec::new() }
    }

    /// Holds a layer, whether or not it exists yet.
    pub(crate) fn hold(&mut self, layer: &Digest) {
        *self.store.state_mut().leases.entry(layer.clone()).or_default() += 1;
        self.held.push(layer.clone());
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut state = self.store.state_mut();
        for layer in self.held.drain(..) {
            if let Some(count) = state.leases.get_mut(&layer) {
                *count -= 1;
                if *count == 0 {
                    state.leases.remove(&layer);
                }
            }
        }
        self.store.collect(&mut state);
    }
}
