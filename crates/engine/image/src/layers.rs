//! The store's layers: adding them, keeping those in use, removing the rest.
//!
//! A layer is a directory named after its chain ID, so images share common layers. It is staged in the scratch
//! directory, which needs no other layer, so several can be staged at once. Complete and verified layers are flushed
//! together and renamed into place.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use swarm_archive::layer;
use swarm_archive::layer::{Unpacked, split};
use swarm_archive::tarball::COPY_BYTES;
use swarm_base::error::{Error, Result, io};
use swarm_docker_values::digest::{Digest, HashingReader};
use swarm_files::durable;
use swarm_files::durable::ScratchDirectory;

use super::layer_record::{LAYER_VERSION, LayerRecord};
use super::lease::Lease;
use super::store::{ImageStore, StoreState};

/// More layers at once would not make a disk faster, and each may need the memory of a decompressor.
const STAGINGS_MAX: usize = 8;

/// A layer that is unpacked but not yet in the store. Dropping it removes it.
pub struct StagedLayer {
    directory: ScratchDirectory,
    pub(super) record: LayerRecord,
}

impl StagedLayer {
    pub(crate) fn diff_id(&self) -> &Digest {
        &self.record.diff_id
    }

    /// The directory in which it is staged.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn chain(&self) -> Digest {
        Digest::chain(self.record.parent.as_ref(), &self.record.diff_id)
    }
}

/// How many layers of one image are staged at once.
pub fn stagings_at_once() -> usize {
    // One more than there are cores, since a thread may wait for the disk.
    std::thread::available_parallelism().map_or(1, |cores| (cores.get() + 1).min(STAGINGS_MAX))
}

impl ImageStore {
    /// Unpacks an uncompressed layer on top of `parent` and stores it, unless the store has it. `expected` is the
    /// digest that it must have.
    pub fn add_layer(
        &self,
        parent: Option<&Digest>,
        expected: Option<&Digest>,
        tar: impl Read,
        lease: &mut Lease,
    ) -> Result<Digest> {
        let staged = self.stage_layer(parent, expected, tar)?;
        let chain = staged.chain();
        self.store_layers(vec![staged], lease)?;
        Ok(chain)
    }

    /// Unpacks an uncompressed layer for [`store_layers`](Self::store_layers). `parent` need not exist yet.
    pub fn stage_layer(
        &self,
        parent: Option<&Digest>,
        expected: Option<&Digest>,
        tar: impl Read,
    ) -> Result<StagedLayer> {
        self.stage(parent, expected, self.room().ahead_of(tar), |tar, diff, split| {
            fs::create_dir(diff)?;
            // If the archive has no entry for the root directory, the directory gets the usual mode, whatever the
            // daemon's umask is.
            fs::set_permissions(diff, fs::Permissions::from_mode(0o755))?;
            layer::unpack(tar, diff, split)
        })
    }

    /// Like [`stage_layer`](Self::stage_layer), for [`store_pinned`](Self::store_pinned), which brings the files.
    pub(crate) fn stage_without_files(
        &self,
        parent: Option<&Digest>,
        tar: impl Read,
    ) -> Result<StagedLayer> {
        self.stage(parent, None, tar, |tar, _, split| layer::describe(tar, split))
    }

    /// `unpack` gets the archive, the path for the files, and the file for the split data.
    fn stage<R: Read>(
        &self,
        parent: Option<&Digest>,
        expected: Option<&Digest>,
        tar: R,
        unpack: impl FnOnce(BufReader<&mut HashingReader<R>>, &Path, File) -> std::io::Result<Unpacked>,
    ) -> Result<StagedLayer> {
        let directory =
            ScratchDirectory::new(&self.scratch()).map_err(io("create layer folder"))?;
        let diff = directory.path().join("diff");
        let split_path = directory.path().join(split::FILE);
        let split = File::create_new(&split_path).map_err(io("create layer folder"))?;

        let mut reader = HashingReader::new(tar);
        let buffered = BufReader::with_capacity(COPY_BYTES, &mut reader);
        let unpacked = unpack(buffered, &diff, split).map_err(layer_error)?;
        let (diff_id, _) = reader.finish().map_err(layer_error)?;
        if let Some(expected) = expected.filter(|expected| **expected != diff_id) {
            return Err(Error::invalid(format!(
                "invalid layer digest: expected \"{expected}\", got \"{diff_id}\""
            )));
        }

        // If a member has replaced another, the split data can't reproduce the archive.
        if unpacked.has_overwritten {
            fs::remove_file(split_path).map_err(io("write layer record"))?;
        }

        let record = LayerRecord {
            version: LAYER_VERSION,
            diff_id,
            parent: parent.cloned(),
            size_bytes: unpacked.size_bytes,
        };
        let json = serde_json::to_vec(&record)
            .map_err(|e| Error::system("encode layer record").with_source(e))?;
        fs::write(directory.path().join("layer.json"), json).map_err(io("write layer record"))?;
        Ok(StagedLayer { directory, record })
    }

    /// Moves staged layers into the store, with one flush for all, and adds them to `lease`.
    pub fn store_layers(&self, layers: Vec<StagedLayer>, lease: &mut Lease) -> Result<()> {
        if layers.is_empty() {
            return Ok(());
        }
        durable::flush_file_system(&self.scratch()).map_err(io("store layer"))?;
        for layer in layers {
            lease.hold(&layer.chain());
            self.store_flushed(layer)?;
        }
        Ok(())
    }

    /// Moves a staged layer that has reached the disk into the store. The caller's lease must hold it.
    pub(crate) fn store_flushed(&self, layer: StagedLayer) -> Result<()> {
        let chain = layer.chain();
        durable::move_directory(layer.directory(), &self.layer_directory(&chain))
            .map_err(io("store layer"))?;
        self.state_mut().layers.insert(chain, layer.record);
        Ok(())
    }

    /// Adds the layer to `lease` and returns whether the store has it.
    pub fn hold_layer(&self, chain: &Digest, lease: &mut Lease) -> bool {
        lease.hold(chain);
        self.state().layers.contains_key(chain)
    }

    /// Removes layers that no image or lease needs; returns them with their sizes, topmost first.
    pub(crate) fn collect(&self, state: &mut StoreState) -> Vec<(Digest, u64)> {
        let removed = state.take_unused_layers();
        for (layer, _) in &removed {
            match durable::move_to_scratch(&self.scratch(), &self.layer_directory(layer)) {
                Ok(files) => state.discarded.extend(files),
                Err(error) => tracing::warn!(%layer, %error, "layer not removed"),
            }
        }
        removed
    }
}

impl StoreState {
    /// Drops the layers that no image, lease or pin needs from the state; returns them with their sizes, topmost first.
    pub(super) fn take_unused_layers(&mut self) -> Vec<(Digest, u64)> {
        let mut unused = self.layers.clone();
        let mut keep: Vec<Digest> = self.leases.keys().chain(&self.pinned).cloned().collect();
        let images = self.images.values().chain(self.removed.values());
        keep.extend(images.flat_map(|image| image.chain_ids()));
        for layer in keep {
            let mut layer = Some(layer);
            while let Some(record) = layer.and_then(|layer| unused.remove(&layer)) {
                layer = record.parent;
            }
        }
        let mut taken: Vec<(Digest, u64)> = Vec::new();
        while let Some(layer) = top_of(&unused) {
            let record = unused.remove(&layer);
            self.layers.remove(&layer);
            taken.push((layer, record.map_or(0, |record| record.size_bytes)));
        }
        taken
    }
}

fn layer_error(error: std::io::Error) -> Error {
    let message = format!("failed to register layer: {error}");
    let wrapped = if durable::is_host_error(&error) {
        Error::system(message)
    } else {
        Error::invalid(message)
    };
    wrapped.with_source(error)
}

/// A layer that is not the parent of another one.
fn top_of(layers: &BTreeMap<Digest, LayerRecord>) -> Option<Digest> {
    let is_parent = |id: &Digest| layers.values().any(|other| other.parent.as_ref() == Some(id));
    layers.keys().find(|id| !is_parent(id)).cloned()
}
