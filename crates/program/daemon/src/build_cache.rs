//! Lets the housekeeper shrink the builder's cache.

use swarm_base::error::Result;
use swarm_builder::Builder;
use swarm_housekeeping::BuildCache;

pub(crate) struct BuilderCache(pub(crate) Builder);

#[swarm_base::boxed]
impl BuildCache for BuilderCache {
    async fn shrink(&self, kept_bytes: u64) -> Result<bool> {
        self.0.shrink(kept_bytes).await
    }
}
