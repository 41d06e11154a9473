//! The sizes of a container, for `docker ps --size` and `docker inspect --size`.

use std::path::Path;

use swarm_base::error::Result;

use super::Listing;
use crate::container::Container;

impl Listing {
    /// The size of a container's own files in bytes, and the size including its image.
    pub fn sizes(&self, reference: &str) -> Result<(i64, i64)> {
        self.containers.get(reference).map(|container| self.sizes_of(&container))
    }

    pub(super) fn sizes_of(&self, container: &Container) -> (i64, i64) {
        let own = i64::try_from(directory_size(&container.overlay.upper())).unwrap_or(i64::MAX);
        let image_id = container.read(|record| record.image_id.clone());
        let image = self.images.inspect(&image_id, None).ok();
        let image = image.and_then(|image| image.size).unwrap_or(0);
        (own, own.saturating_add(image))
    }
}

/// The total size of the files below a directory in bytes.
pub(crate) fn directory_size(directory: &Path) -> u64 {
    let mut total = 0_u64;
    let mut directories = vec![directory.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in directory.read_dir().into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => directories.push(entry.path()),
                Ok(metadata) => total = total.saturating_add(metadata.len()),
                Err(_) => {}
            }
        }
    }
    total
}
