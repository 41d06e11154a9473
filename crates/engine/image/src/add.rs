//! Adds images to the store once their layers are there.

use std::fs;
use std::sync::Arc;

use swarm_base::error::{Error, Result, io};
use swarm_docker_values::reference::Reference;
use swarm_docker_values::timestamp;
use swarm_files::durable;

use super::config::Image;
use super::lease::Lease;
use super::state_guard::StateGuard;
use super::store::{ImageStore, StoreState};

/// An image's config and its names.
type NewImage<'a> = (&'a [u8], &'a [Reference]);

impl ImageStore {
    /// Adds an image with its names. `lease` holds its layers, which must be in the store.
    pub fn add(&self, config: &[u8], names: &[Reference], lease: &Lease) -> Result<Arc<Image>> {
        Ok(self.add_all(&[(config, names)], lease)?.remove(0))
    }

    /// Like [`add`](Self::add) for several images: all of them, or none.
    pub(crate) fn add_all(&self, new: &[NewImage<'_>], _lease: &Lease) -> Result<Vec<Arc<Image>>> {
        let images = new.iter().map(|(config, _)| Image::parse(config).map(Arc::new));
        let images: Vec<Arc<Image>> = images.collect::<Result<_>>()?;
        let mut state = self.state_mut();
        let written = self.write_images(&mut state, &images, new);
        for image in &images {
            if written.is_ok() {
                state.removed.remove(&image.id);
                state.images.insert(image.id.clone(), image.clone());
            } else if !state.images.contains_key(&image.id)
                && !state.removed.contains_key(&image.id)
            {
                let _ = fs::remove_file(self.blob(&image.id));
            }
        }
        written.map(|()| images)
    }

    fn write_images(
        &self,
        state: &mut StateGuard<'_>,
        images: &[Arc<Image>],
        new: &[NewImage<'_>],
    ) -> Result<()> {
        for (image, (config, _)) in images.iter().zip(new) {
            check_layers(image, state)?;
            state
                .wait_for_disk(|| durable::write(&self.scratch(), &self.blob(&image.id), config))
                .map_err(io("write image config"))?;
        }
        self.update(state, |index| {
            for (image, (_, names)) in images.iter().zip(new) {
                let is_users =
                    index.images.get(&image.id).is_some_and(|it| !it.is_fetched && !it.is_removed);
                let record = index.images.entry(image.id.clone()).or_default();
                record.is_fetched = self.is_for_swarm && !is_users;
                record.is_removed = false;
                if !names.is_empty() {
                    record.last_tagged = Some(timestamp::now());
                }
                for name in *names {
                    index.set(name, &image.id);
                }
            }
        })
    }
}

fn check_layers(image: &Image, state: &StoreState) -> Result<()> {
    for (layer, diff_id) in image.chain_ids().iter().zip(&image.file.rootfs.diff_ids) {
        let id = &image.id;
        let missing = || Error::system(format!("layer {layer} of image {id} is not in the store"));
        // The chain ID of a first layer is its diff ID. So a config could name an upper layer of another image as its
        // first, and share that image's build cache without having its files.
        if state.layers.get(layer).ok_or_else(missing)?.diff_id != *diff_id {
            return Err(Error::invalid(format!(
                "invalid image {id}: {diff_id} is not the digest of a layer's content"
            )));
        }
    }
    Ok(())
}
