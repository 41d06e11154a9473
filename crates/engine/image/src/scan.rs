//! Scans the files of a store that is being opened: removes those that no image uses, and sets damaged ones aside.
//!
//! Layers and configs that lost their image through damage are set aside too, since containers may still run on them.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use swarm_base::ErrorClass;
use swarm_base::error::Result;
use swarm_docker_values::digest::Digest;
use swarm_files::set_aside::set_aside;
use swarm_files::{durable, record_file};

use super::index::Index;
use super::layer_record::read_layer;
use super::store::{ImageStore, StoreState};

impl ImageStore {
    /// Fills the state from what is on disk.
    pub(super) fn scan(&self) -> Result<()> {
        let mut state = self.state_mut();
        let mut damaged = Vec::new();
        for chain in self.stored("layers")? {
            match read_layer(&self.layer_directory(&chain)) {
                Ok(record) => drop(state.layers.insert(chain, record)),
                Err(error) => {
                    tracing::error!(layer = %chain, %error, "layer is damaged");
                    damaged.push(chain);
                }
            }
        }
        state.pinned = state.layers.keys().filter(|chain| self.is_pinned(chain)).cloned().collect();
        let is_whole = self.read_index(&mut state)?;
        let mut lost = self.read_images(&mut state);
        if !is_whole {
            self.find_images(&mut state)?;
        }
        if !lost.is_empty() || !is_whole {
            self.forget(&mut state, &lost);
        }
        // An interrupted removal has already deleted the config.
        lost.retain(|id| self.blob(id).exists());
        self.clean(&mut state, damaged, !is_whole || !lost.is_empty())
    }

    /// Reads the index, or its previous version if it is damaged; returns whether it was intact. An index of a newer
    /// version is an error, since this version would drop what it can't read.
    fn read_index(&self, state: &mut StoreState) -> Result<bool> {
        let path = self.index_path();
        let before = Index::read(&record_file::spare(&path)).ok().flatten();
        match Index::read(&path) {
            Err(error) if error.class() == ErrorClass::NotImplemented => return Err(error),
            Err(damage) => self.set_aside(&path, &format!("{damage}; images may lack names")),
            Ok(None) if before.is_some() => {
                tracing::error!(path = %path.display(), "the image index is missing; images may lack names");
            }
            Ok(index) => {
                if let Ok(status) = path.metadata()
                    && !record_file::spare(&path).exists()
                {
                    // An older version, which kept no spare file, wrote the index. Without space reserved for one, a
                    // full disk would block the next change.
                    let length = usize::try_from(status.len()).unwrap_or(0);
                    let _ = record_file::reserve(&path, length);
                }
                state.index = index.unwrap_or_default();
                return Ok(true);
            }
        }
        state.index = before.unwrap_or_default();
        Ok(false)
    }

    /// Reads the images of the index; returns the incomplete ones.
    fn read_images(&self, state: &mut StoreState) -> Vec<Digest> {
        let mut lost = Vec::new();
        for (id, record) in state.index.images.clone() {
            match self.read_image(&id, state) {
                Ok(image) if record.is_removed => drop(state.removed.insert(id, Arc::new(image))),
                Ok(image) => drop(state.images.insert(id, Arc::new(image))),
                Err(error) => {
                    tracing::error!(image.id = %id, %error, "image is incomplete; removing it from the index");
                    lost.push(id);
                }
            }
        }
        lost
    }

    /// Adds images that the index does not list, which happens if it is an older version.
    fn find_images(&self, state: &mut StoreState) -> Result<()> {
        for id in self.stored("blobs/sha256")? {
            if !state.images.contains_key(&id)
                && !state.removed.contains_key(&id)
                && let Ok(image) = self.read_image(&id, state)
            {
                state.index.images.entry(id.clone()).or_default();
                state.images.insert(id, Arc::new(image));
            }
        }
        Ok(())
    }

    /// Removes layers and configs that no image uses. If an image was lost, sets them aside instead.
    fn clean(&self, state: &mut StoreState, damaged: Vec<Digest>, is_lost: bool) -> Result<()> {
        let unused = state.take_unused_layers().into_iter().map(|(id, _)| id);
        let layers = damaged.into_iter().chain(unused).map(|id| self.layer_directory(&id));
        let blobs = self.stored("blobs/sha256")?.into_iter();
        let blobs = blobs
            .filter(|id| !state.images.contains_key(id) && !state.removed.contains_key(id))
            .map(|id| self.blob(&id));
        for path in layers.chain(blobs) {
            if is_lost {
                self.set_aside(&path, "no image uses it any more");
                continue;
            }
            let removed = if path.is_dir() {
                durable::remove_directory(&self.scratch(), &path)
            } else {
                fs::remove_file(&path)
            };
            if let Err(error) = removed {
                tracing::warn!(path = %path.display(), %error, "can't remove unused file before the next start");
            }
        }
        Ok(())
    }

    fn set_aside(&self, path: &Path, why: &str) {
        let path_shown = path.display();
        match set_aside(self.root(), path) {
            Ok(place) => {
                let set_aside = place.display();
                tracing::error!(path = %path_shown, %set_aside, why, "set aside");
            }
            Err(error) => tracing::error!(path = %path_shown, %error, why, "can't be set aside"),
        }
    }
}
