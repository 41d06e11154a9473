//! Makes an image of a base image and the directories of a build's steps.
//!
//! A directory becomes a layer without a copy: it is read once for its digest and split data, and then moved into the
//! store. The layer is *pinned*, so that it stays for the builder's cache when no image has it.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, PipeReader, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Map, Value, json};
use swarm_archive::pack::{Source, pack_directory};
use swarm_archive::tarball::COPY_BYTES;
use swarm_archive::transfer::{Archive, produce};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::Cancellable;
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use swarm_files::durable;
use tokio_util::sync::CancellationToken;

use crate::archive::check_runnable;
use crate::config::{CONFIG_BYTES_MAX, Image, chain_ids};
use crate::layers::StagedLayer;
use crate::lease::Lease;
use crate::outgoing::{HeldImage, OutgoingLayer};
use crate::store::ImageStore;

/// An image to build on. Its layers stay as long as this does.
pub struct BaseImage {
    store: ImageStore,
    held: HeldImage,
}

/// An image that grows layer by layer. All methods block.
pub struct Assembly {
    store: ImageStore,
    lease: Lease,
    diff_ids: Vec<Digest>,
    /// How many of the layers are those of the base.
    base_layers: usize,
    /// The chain ID of the top layer.
    top: Option<Digest>,
    /// The layers that the store lacks, each with the directory to move into it.
    staged: Vec<(StagedLayer, Option<PathBuf>)>,
}

impl BaseImage {
    /// Holds an image of the store.
    pub fn hold(store: &ImageStore, id: &Digest) -> Result<Self> {
        Ok(Self { store: store.clone(), held: store.hold_image(id)? })
    }

    /// The image.
    pub fn image(&self) -> &Image {
        &self.held.image
    }

    /// Its config with all fields.
    pub fn config(&self) -> Result<Map<String, Value>> {
        self.held.config_json()
    }

    /// The directories of its layers, lowest first.
    pub fn directories(&self) -> Vec<PathBuf> {
        self.image().chain_ids().iter().map(|chain| self.store.layer_files(chain)).collect()
    }
}

impl Assembly {
    /// The store that gets the image.
    pub fn store(&self) -> &ImageStore {
        &self.store
    }

    /// Starts with the layers of `base`.
    pub fn new(store: &ImageStore, base: Option<&BaseImage>) -> Self {
        let diff_ids = base.map_or_else(Vec::new, |it| it.image().file.rootfs.diff_ids.clone());
        let top = chain_ids(&diff_ids).pop();
        let mut lease = Lease::new(store);
        top.iter().for_each(|chain| lease.hold(chain));
        let base_layers = diff_ids.len();
        Self { store: store.clone(), lease, diff_ids, base_layers, top, staged: Vec::new() }
    }

    /// Holds these layers, lowest first, if the store has them all.
    pub fn of_stored(store: &ImageStore, diff_ids: &[Digest]) -> Option<Self> {
        let mut assembly = Self::new(store, None);
        diff_ids.iter().all(|diff_id| assembly.push_stored(diff_id)).then_some(assembly)
    }

    /// The layers on top of the base, lowest first.
    pub fn added_layers(&self) -> &[Digest] {
        &self.diff_ids[self.base_layers..]
    }

    /// Pins the top layer, which must be stored. Returns its chain ID and its size.
    pub fn pin_top(&self) -> Result<(Digest, u64)> {
        let chain = self.top.clone().ok_or_else(|| Error::system("there is no layer to pin"))?;
        let size_bytes = self.store.pin(&chain)?;
        Ok((chain, size_bytes))
    }

    /// The [added layers](Self::added_layers) as a registry gets them. They must be stored.
    pub fn outgoing_layers(&self) -> Result<Vec<OutgoingLayer>> {
        let layers = chain_ids(&self.diff_ids).into_iter().zip(&self.diff_ids);
        layers
            .skip(self.base_layers)
            .map(|(chain, diff_id)| OutgoingLayer::of(self.store.layer_directory(&chain), diff_id))
            .collect()
    }

    /// Adds a layer if the store has it on top of the present ones; returns whether it has.
    pub fn push_stored(&mut self, diff_id: &Digest) -> bool {
        let chain = Digest::chain(self.top.as_ref(), diff_id);
        let is_stored = self.store.hold_layer(&chain, &mut self.lease);
        if is_stored {
            self.diff_ids.push(diff_id.clone());
            self.top = Some(chain);
        }
        is_stored
    }

    /// Adds the layer with the files of `directory`. If it `may_move`, [`store_layers`](Self::store_layers) moves the
    /// directory; else the files are copied. Returns the layer's diff ID and chain ID.
    pub fn push_directory(
        &mut self,
        directory: &Path,
        may_move: bool,
        cancel: &CancellationToken,
    ) -> Result<(Digest, Digest)> {
        let staged = with_archive(directory, |archive| {
            let archive = Cancellable::new(cancel.clone(), archive);
            if may_move {
                self.store.stage_without_files(self.top.as_ref(), archive)
            } else {
                self.store.stage_layer(self.top.as_ref(), None, archive)
            }
        })?;
        let diff_id = staged.diff_id().clone();
        let chain = staged.chain();
        if !self.push_stored(&diff_id) {
            self.diff_ids.push(diff_id.clone());
            self.top = Some(chain.clone());
            self.staged.push((staged, may_move.then(|| directory.to_owned())));
        }
        Ok((diff_id, chain))
    }

    /// Waits until the new layers have reached the disk.
    pub fn flush(&self) -> Result<()> {
        if self.staged.is_empty() {
            return Ok(());
        }
        durable::flush_file_system(&self.store.scratch()).map_err(io_error("store layer"))
    }

    /// Moves the [flushed](Self::flush) layers into the store. A directory stays if its layer has arrived otherwise.
    pub fn store_layers(&mut self) -> Result<()> {
        for (layer, directory) in std::mem::take(&mut self.staged) {
            match directory {
                Some(directory) => self.store.store_pinned(layer, &directory)?,
                None => self.store.store_flushed(layer)?,
            }
        }
        Ok(())
    }

    /// Adds the image to the store. `config` gets the layers.
    pub fn add(self, config: Map<String, Value>, names: &[Reference]) -> Result<Arc<Image>> {
        let (config, image) = self.complete(config)?;
        let image = match self.store.resolve(image.id.as_str()) {
            Ok(known) => self.store.name_again(&known, names).map(|()| known)?,
            Err(_) => self.store.add(&config, names, &self.lease)?,
        };
        self.store.publish("create", &image, image.id.as_str());
        names.iter().for_each(|name| self.store.publish("tag", &image, &name.familiar()));
        Ok(image)
    }

    /// The image's ID and its archive, as `docker save` writes it. The store does not get the image.
    pub fn save(
        self,
        config: Map<String, Value>,
        names: &[Reference],
    ) -> Result<(Digest, Archive)> {
        let (config, image) = self.complete(config)?;
        let id = image.id.clone();
        let held = HeldImage { image: Arc::new(image), config, lease: self.lease };
        let store = self.store;
        let images = [(held, names.to_vec())];
        Ok((id, produce(move |output| store.write_archive(&images, output))))
    }

    fn complete(&self, mut config: Map<String, Value>) -> Result<(Vec<u8>, Image)> {
        config.insert("rootfs".into(), json!({ "type": "layers", "diff_ids": self.diff_ids }));
        let config = Value::Object(config).to_string().into_bytes();
        if config.len() > CONFIG_BYTES_MAX {
            let message = format!("the image's config has more than {CONFIG_BYTES_MAX} bytes");
            return Err(Error::invalid(message));
        }
        let image = Image::parse(&config)?;
        check_runnable(&image)?;
        Ok((config, image))
    }
}

/// Lets `read` read the archive of a layer's directory while another thread packs it.
fn with_archive<T>(
    directory: &Path,
    read: impl FnOnce(BufReader<PipeReader>) -> Result<T>,
) -> Result<T> {
    let failed = |error: io::Error| io_error("packing the layer")(error);
    let directory = fs::File::open(directory).map_err(failed)?;
    let (reader, writer) = io::pipe().map_err(failed)?;
    // With a larger pipe the two threads seldom wait for each other. The usual size works too.
    let _ = nix::fcntl::fcntl(&writer, nix::fcntl::FcntlArg::F_SETPIPE_SZ(1 << 20));
    let pack = move |directory: &File| {
        let mut output = BufWriter::with_capacity(COPY_BYTES, writer);
        pack_directory(directory, Source::Layer, &mut output)?;
        output.flush().map_err(failed)
    };
    std::thread::scope(|scope| {
        let packing = std::thread::Builder::new().spawn_scoped(scope, || pack(&directory));
        let packing = packing.map_err(failed)?;
        let result = read(BufReader::with_capacity(COPY_BYTES, reader));
        match packing.join().map_err(|_| Error::system("packing was interrupted"))? {
            Err(error) if !error.is_broken_pipe() => Err(error),
            _ => result,
        }
    })
}
