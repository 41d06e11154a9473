//! An image that is saved or pushed: its config, and its layers as archives.
//!
//! A layer with split data becomes the very archive that it came from. A layer without is packed again. That archive
//! has the same files but another digest, so the image leaves with another config and ID.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarm_archive::layer::split;
use swarm_archive::pack::{Source, pack_directory};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_docker_values::digest::{Digest, Hasher};

use super::config::Image;
use super::lease::Lease;
use super::store::ImageStore;

/// An image whose layers stay, even if it is removed.
pub struct HeldImage {
    /// The image.
    pub image: Arc<Image>,
    /// Its config, whose digest is the image's ID.
    pub config: Vec<u8>,
    pub(crate) lease: Lease,
}

/// An image as it leaves.
pub struct OutgoingImage {
    pub config: Vec<u8>,
    /// Lowest first.
    pub layers: Vec<OutgoingLayer>,
}

/// A layer as it leaves.
#[derive(Debug, Clone)]
pub struct OutgoingLayer {
    /// The digest of its archive.
    pub diff_id: Digest,
    /// The layer's directory in the store.
    pub directory: PathBuf,
    /// The length of its archive, if it is packed again.
    repacked_bytes: Option<u64>,
}

impl ImageStore {
    /// Keeps the layers of an image, which may have been removed by force, and reads its config.
    pub fn hold_image(&self, id: &Digest) -> Result<HeldImage> {
        let missing = || Error::not_found(format!("No such image: {id}"));
        let find = || {
            let state = self.state();
            state.images.get(id).or(state.removed.get(id)).cloned().ok_or_else(missing)
        };
        let image = find()?;
        let mut lease = Lease::new(self);
        if !image.chain_ids().iter().all(|layer| self.hold_layer(layer, &mut lease)) {
            return Err(missing());
        }
        let config = fs::read(self.blob(id)).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => missing(),
            _ => io_error("read image config")(error),
        })?;
        Ok(HeldImage { image, config, lease })
    }

    /// The layer at this position, if it can become the very archive that it came from.
    pub fn original_layer(&self, held: &HeldImage, number: usize) -> Option<OutgoingLayer> {
        let directory = self.layer_directory(held.image.chain_ids().get(number)?);
        let diff_id = held.image.file.rootfs.diff_ids.get(number)?.clone();
        let has_split = directory.join(split::FILE).exists();
        has_split.then_some(OutgoingLayer { diff_id, directory, repacked_bytes: None })
    }

    /// Prepares an image to leave. This reads the layers without split data, to learn their digests.
    pub fn outgoing(&self, held: &HeldImage) -> Result<OutgoingImage> {
        let stored = &held.image.file.rootfs.diff_ids;
        let layers = held.image.chain_ids().into_iter().zip(stored);
        let layers = layers.map(|(chain, id)| OutgoingLayer::of(self.layer_directory(&chain), id));
        let layers: Vec<OutgoingLayer> = layers.collect::<Result<_>>()?;
        let diff_ids: Vec<&Digest> = layers.iter().map(|layer| &layer.diff_id).collect();
        if diff_ids.iter().copied().eq(stored) {
            return Ok(OutgoingImage { config: held.config.clone(), layers });
        }
        let mut config = held.config_json()?;
        config
            .insert("rootfs".into(), serde_json::json!({ "type": "layers", "diff_ids": diff_ids }));
        let config = serde_json::Value::Object(config).to_string().into_bytes();
        let id = &held.image.id;
        let new_id = Digest::of(&config);
        tracing::info!(image.id = %id, %new_id, "layers were packed again, so the image leaves with another ID");
        Ok(OutgoingImage { config, layers })
    }
}

impl HeldImage {
    /// The config with all its fields, including those that the engine does not read.
    pub(crate) fn config_json(&self) -> Result<serde_json::Map<String, serde_json::Value>> {
        let failed = |error: serde_json::Error| {
            Error::system(format!("image config {}: {error}", self.image.id)).with_source(error)
        };
        let mut fields: serde_json::Map<_, _> =
            serde_json::from_str(&super::config::text(&self.config)).map_err(failed)?;
        // The fields that the engine reads may be spelled in any way that Go accepts. Callers expect the usual one.
        let read = serde_json::to_value(&self.image.file).map_err(failed)?;
        for (name, value) in read.as_object().into_iter().flatten() {
            let is_usual = fields.get(name).is_some_and(|own| includes(own, value));
            if !is_usual && *value != "" {
                fields.retain(|own, _| !own.eq_ignore_ascii_case(name));
                fields.insert(name.clone(), value.clone());
            }
        }
        Ok(fields)
    }
}

/// Whether `whole` has everything that `part` has, in the same form.
fn includes(whole: &serde_json::Value, part: &serde_json::Value) -> bool {
    use serde_json::Value::{Array, Object};
    match (whole, part) {
        (Object(whole), Object(part)) => {
            part.iter().all(|(name, part)| whole.get(name).is_some_and(|own| includes(own, part)))
        }
        (Array(whole), Array(part)) => {
            whole.len() == part.len()
                && whole.iter().zip(part).all(|(own, part)| includes(own, part))
        }
        _ => whole == part,
    }
}

impl OutgoingLayer {
    pub(crate) fn of(directory: PathBuf, diff_id: &Digest) -> Result<Self> {
        if directory.join(split::FILE).try_exists().map_err(unreadable(diff_id))? {
            return Ok(Self { diff_id: diff_id.clone(), directory, repacked_bytes: None });
        }
        let mut output = Hashing::new(io::sink());
        repack(&directory, &mut output)?;
        let (diff_id, length) = output.finish();
        Ok(Self { diff_id, directory, repacked_bytes: Some(length) })
    }

    /// The length of the archive.
    pub fn length(&self) -> Result<u64> {
        let measure = || self.split().and_then(split::length).map_err(unreadable(&self.diff_id));
        self.repacked_bytes.map_or_else(measure, Ok)
    }

    /// Writes the archive. After an error, what was written must not be used.
    pub fn write(&self, output: impl Write) -> Result<()> {
        let mut output = Hashing::new(output);
        self.write_unchecked(&mut output)?;
        match output.finish() {
            (digest, _) if digest == self.diff_id => Ok(()),
            _ => Err(Error::system(format!(
                "layer {} is damaged: the files in {} have changed",
                self.diff_id,
                self.directory.display()
            ))),
        }
    }

    /// Writes the archive for a reader that checks its digest.
    pub fn write_unchecked(&self, mut output: impl Write) -> Result<()> {
        if self.repacked_bytes.is_some() {
            return repack(&self.directory, output);
        }
        let join = |split| split::join(split, &self.directory.join("diff"), &mut output);
        self.split().and_then(join).map_err(unreadable(&self.diff_id))
    }

    fn split(&self) -> io::Result<File> {
        File::open(self.directory.join(split::FILE))
    }
}

fn repack(directory: &Path, output: impl Write) -> Result<()> {
    let diff = directory.join("diff");
    pack_directory(&File::open(&diff).map_err(io_error(diff.display()))?, Source::Layer, output)
}

fn unreadable(diff_id: &Digest) -> impl FnOnce(io::Error) -> Error {
    io_error(format!("packing layer {diff_id}"))
}

/// Passes bytes on, counts them and computes their digest.
pub struct Hashing<W> {
    output: W,
    hash: Hasher,
    length: u64,
}

impl<W> Hashing<W> {
    /// Passes what is written on to `output`.
    pub fn new(output: W) -> Self {
        Self { output, hash: Hasher::default(), length: 0 }
    }

    /// The digest and the length of what was written.
    pub fn finish(self) -> (Digest, u64) {
        (self.hash.finish(), self.length)
    }
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.output.write(bytes)?;
        self.hash.update(&bytes[..count]);
        self.length += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
