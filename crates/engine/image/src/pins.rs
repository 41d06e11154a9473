//! Pinned layers: those that the builder's cache has handed to the store, and still needs.
//!
//! An empty file in the layer's directory keeps it from being collected.

use std::collections::{BTreeSet, HashSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use swarm_base::error::{Result, io as io_error};
use swarm_docker_values::digest::Digest;

use super::layers::StagedLayer;
use super::store::ImageStore;

/// The file's name.
const PIN: &str = "pinned";

impl ImageStore {
    /// The directory with a layer's files.
    pub fn layer_files(&self, chain: &Digest) -> PathBuf {
        self.layer_directory(chain).join("diff")
    }

    /// The chain IDs of the pinned layers.
    pub fn pinned_layers(&self) -> BTreeSet<Digest> {
        self.state().pinned.clone()
    }

    /// The chain IDs of the layers that images have.
    pub fn layers_of_images(&self) -> HashSet<Digest> {
        self.state().images.values().flat_map(|image| image.chain_ids()).collect()
    }

    /// Pins a layer that the caller's lease holds; returns its size.
    pub(crate) fn pin(&self, chain: &Digest) -> Result<u64> {
        let mut state = self.state_mut();
        File::create(self.layer_directory(chain).join(PIN)).map_err(io_error("pin layer"))?;
        state.pinned.insert(chain.clone());
        Ok(state.layers.get(chain).map_or(0, |layer| layer.size_bytes))
    }

    /// Releases layers. Those that no image has are removed.
    pub fn unpin(&self, chains: &[Digest]) {
        let mut state = self.state_mut();
        for chain in chains {
            state.pinned.remove(chain);
            let _ = fs::remove_file(self.layer_directory(chain).join(PIN));
        }
        self.collect(&mut state);
    }

    pub(super) fn is_pinned(&self, chain: &Digest) -> bool {
        self.layer_directory(chain).join(PIN).exists()
    }

    /// Stores a layer whose flushed `files` are elsewhere, and pins it. The files stay where they are if this fails, or
    /// if the store has the layer. The caller's lease must hold it.
    pub(crate) fn store_pinned(&self, layer: StagedLayer, files: &Path) -> Result<()> {
        let chain = layer.chain();
        let staged = layer.directory().to_owned();
        let publish = || -> io::Result<()> {
            File::create_new(staged.join(PIN))?;
            File::open(&staged)?.sync_all()?;
            // This fails if the layer exists, since its directory is not empty.
            fs::rename(&staged, self.layer_directory(&chain))
        };
        fs::rename(files, staged.join("diff")).map_err(io_error("store layer"))?;
        if let Err(error) = publish() {
            fs::rename(staged.join("diff"), files).map_err(io_error("store layer"))?;
            return if self.state().layers.contains_key(&chain) {
                Ok(())
            } else {
                Err(io_error("store layer")(error))
            };
        }
        let mut state = self.state_mut();
        state.pinned.insert(chain.clone());
        state.layers.insert(chain.clone(), layer.record.clone());
        drop(state);
        swarm_base::file::sync_parent(&self.layer_directory(&chain))
            .map_err(io_error("store layer"))
    }
}
