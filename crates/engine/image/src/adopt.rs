//! Adds a layer whose files another engine has unpacked for overlayfs.

use std::fs;
use std::path::Path;

use swarm_base::error::{Result, io};
use swarm_docker_values::digest::Digest;
use swarm_files::durable;
use swarm_files::durable::ScratchDirectory;

use super::layer_record::{LAYER_VERSION, LayerRecord};
use super::store::ImageStore;

impl ImageStore {
    /// Stores the layer that `fill` puts into a directory, as `diff` and the headers of its archive. The caller's lease
    /// must hold the layer.
    pub fn adopt_layer(
        &self,
        parent: Option<&Digest>,
        diff_id: &Digest,
        size_bytes: u64,
        fill: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<()> {
        let scratch = ScratchDirectory::new(&self.scratch()).map_err(io("create layer folder"))?;
        fill(scratch.path())?;
        let chain = Digest::chain(parent, diff_id);
        let parent = parent.cloned();
        let diff_id = diff_id.clone();
        let record = LayerRecord { version: LAYER_VERSION, diff_id, parent, size_bytes };
        let publish = || {
            fs::write(scratch.path().join("layer.json"), serde_json::to_vec(&record)?)?;
            durable::publish_directory(scratch.path(), &self.layer_directory(&chain))
        };
        publish().map_err(io("store layer"))?;
        self.state_mut().layers.insert(chain, record);
        Ok(())
    }
}
