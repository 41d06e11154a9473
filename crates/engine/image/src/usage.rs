//! `docker system df`: the disk space that images take, and how much of it they share.

use std::collections::HashMap;

use bollard_stubs::models::{ImageSummary, ImagesDiskUsage};
use swarm_base::error::{Error, Result};
use swarm_docker_values::digest::Digest;

use super::list::ListOptions;
use super::remove::ImageUsers;
use super::store::{ImageStore, StoreState};

/// The disk usage of all images.
#[derive(Debug, Clone, Default)]
pub struct ImageUsage {
    /// Every image with its shared size and number of containers.
    pub images: Vec<ImageSummary>,
    /// The total size of all layers, each counted once.
    pub layers_size_bytes: u64,
}

impl ImageStore {
    /// Returns the disk usage of all images.
    pub fn disk_usage(&self, users: ImageUsers<'_>) -> Result<ImageUsage> {
        let mut images = self.list(&ListOptions { all: true, ..ListOptions::default() })?;
        for summary in &mut images {
            let users = users(&Digest::parse(&summary.id)?);
            summary.containers = i64::try_from(users.len()).unwrap_or(i64::MAX);
        }
        self.add_shared_sizes(&mut images);
        let state = self.state();
        let sharers = sharers(&state);
        // What only the builder's cache has is counted there.
        let is_counted = |chain| sharers.contains_key(chain) || !state.pinned.contains(chain);
        let counted = state.layers.iter().filter(|(chain, _)| is_counted(*chain));
        let layers_size_bytes = counted.map(|(_, layer)| layer.size_bytes).sum();
        Ok(ImageUsage { images, layers_size_bytes })
    }

    /// Fills in the size of the layers that each image shares with others.
    pub fn add_shared_sizes(&self, images: &mut [ImageSummary]) {
        let state = self.state();
        let sharers = sharers(&state);
        for summary in images {
            let Some(image) = Digest::parse(&summary.id).ok().and_then(|id| state.images.get(&id))
            else {
                continue;
            };
            let chain = image.chain_ids();
            let shared =
                chain.iter().filter(|layer| sharers.get(layer).is_some_and(|count| *count > 1));
            let shared: u64 = shared
                .filter_map(|layer| state.layers.get(layer))
                .map(|layer| layer.size_bytes)
                .sum();
            summary.shared_size = i64::try_from(shared).unwrap_or(i64::MAX);
        }
    }
}

/// The number of images that have each layer.
fn sharers(state: &StoreState) -> HashMap<Digest, u32> {
    let mut sharers = HashMap::new();
    for layer in state.images.values().flat_map(|image| image.chain_ids()) {
        *sharers.entry(layer).or_default() += 1;
    }
    sharers
}

impl ImageUsage {
    /// Converts it to the form of API 1.52.
    pub fn summary(&self) -> Result<ImagesDiskUsage> {
        let number = |value: usize| Some(i64::try_from(value).unwrap_or(i64::MAX));
        let in_use = self.images.iter().filter(|image| image.containers > 0);
        let unused = self.images.iter().filter(|image| image.containers == 0);
        let items = self
            .images
            .iter()
            .map(serde_json::to_value)
            .collect::<std::result::Result<Vec<_>, _>>();
        Ok(ImagesDiskUsage {
            active_count: number(in_use.count()),
            total_count: number(self.images.len()),
            reclaimable: Some(unused.map(|image| image.size - image.shared_size.max(0)).sum()),
            total_size: Some(i64::try_from(self.layers_size_bytes).unwrap_or(i64::MAX)),
            items: Some(items.map_err(|e| Error::system("encode image summary").with_source(e))?),
        })
    }
}
