//! The reader's side.

use std::io::{self, BufReader, Read, Write};
use std::sync::Arc;

use swarm_base::ErrorClass;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_files::footprint::Footprint;
use swarm_files::space::Space;
use swarm_image::{
    CONFIG_BYTES_MAX, Digest, Image, ImageStore, Lease, Platform, Reference, StagedLayer,
    check_runnable,
};
use swarm_proto::images::{DescribeRequest, Description, Layers, LayersRequest};
use swarm_registry::check_manifests;

use crate::frame::{self, BUFFER_BYTES, SHORT_BYTES_MAX};

/// The limit of a description: a config and the manifests.
const DESCRIPTION_BYTES_MAX: usize = CONFIG_BYTES_MAX + (2 << 20);
/// A holder's error is shown to users, so it must not be long.
const ERROR_CHARS_MAX: usize = 300;

/// The image that a reader asks a holder for.
#[derive(Debug, Clone)]
pub struct Expected {
    /// The image's ID.
    pub id: Digest,
    /// The registry's digest that is said to stand for it.
    pub digest: Option<Digest>,
    /// Whether the holder's word is enough for that.
    pub is_trusted: bool,
    /// The names that the image gets.
    pub names: Vec<Reference>,
}

/// Receives one image. It keeps the layers of a failed transfer for the next one, until it is dropped.
pub struct Receiver {
    store: ImageStore,
    lease: Lease,
}

impl Receiver {
    /// A receiver that adds to `store`.
    pub fn new(store: &ImageStore) -> Self {
        Self { store: store.clone(), lease: Lease::new(store) }
    }

    /// Reads the image from a holder. `progress` gets the bytes that have arrived, and their total. The error has the
    /// class `NotFound` if the holder says that it can't send the image.
    pub fn receive(
        &mut self,
        expected: &Expected,
        mut stream: impl Read + Write,
        progress: impl FnMut(u64, u64),
    ) -> Result<Arc<Image>> {
        let manifest_digest = expected.digest.as_ref().map_or_default(Digest::to_string);
        frame::write(&mut stream, &DescribeRequest { manifest_digest })?;
        let description: Description = frame::read(&mut stream, DESCRIPTION_BYTES_MAX)?;
        check_answer(&description.error)?;
        let (image, is_proven) = check(expected, &description)?;

        let chain = image.chain_ids();
        let lacks = |number: &usize| !self.store.hold_layer(&chain[*number], &mut self.lease);
        let missing: Vec<usize> = (0..chain.len()).filter(lacks).collect();
        let numbers = missing.iter().filter_map(|number| u32::try_from(*number).ok()).collect();
        frame::write(&mut stream, &LayersRequest { numbers })?;
        let Layers { error, lengths } = frame::read(&mut stream, SHORT_BYTES_MAX)?;
        check_answer(&error)?;
        if lengths.len() != missing.len() {
            return Err(Error::invalid("the other node offers other layers than it was asked for"));
        }
        let total = lengths.iter().fold(0, |total: u64, length| total.saturating_add(*length));
        self.check_space(total)?;

        let counted = Counted { stream, bytes: 0, total, progress };
        let mut archives = BufReader::with_capacity(BUFFER_BYTES, counted);
        let mut staged = Vec::new();
        let outcome = missing.iter().zip(lengths).try_for_each(|(number, length)| {
            staged.push(self.stage(&image, *number, archives.by_ref().take(length))?);
            Ok(())
        });
        let stored = self.store.store_layers(staged, &mut self.lease);
        outcome.and(stored)?;

        let image = self.store.add(&description.config, &expected.names, &self.lease)?;
        if let Some(digest) = expected.digest.as_ref().filter(|_| is_proven) {
            self.store.note_manifests(&image.id, digest, &description.manifests);
        }
        let name = expected.names.last().map_or_else(|| image.id.to_string(), Reference::familiar);
        self.store.publish_as("pull", &name, &image, &name);
        Ok(image)
    }

    fn stage(&self, image: &Image, number: usize, archive: impl Read) -> Result<StagedLayer> {
        let parent = image.chain_ids()[..number].last().cloned();
        let diff_id = &image.file.rootfs.diff_ids[number];
        self.store.stage_layer(parent.as_ref(), Some(diff_id), archive)
    }

    /// A layer is known to be right only at its end, so a holder must not get to fill the disk with a wrong one.
    fn check_space(&self, bytes: u64) -> Result<()> {
        self.store.room().make(Footprint { bytes, inodes: 0 });
        let free =
            Space::at(&self.store.scratch()).map_err(io_error("measuring the disk"))?.free_bytes;
        if bytes <= free {
            return Ok(());
        }
        Err(Error::system(format!(
            "no space left on device: the image needs {} MB, and {} MB are free",
            bytes.div_ceil(1_000_000),
            free / 1_000_000
        )))
    }
}

fn check_answer(error: &str) -> Result<()> {
    if error.is_empty() {
        return Ok(());
    }
    let text: String = error.chars().filter(|it| !it.is_control()).take(ERROR_CHARS_MAX).collect();
    Err(Error::new(ErrorClass::NotFound, text))
}

/// The described image, if it is the expected one, and whether the manifests prove that.
fn check(expected: &Expected, description: &Description) -> Result<(Image, bool)> {
    if Digest::of(&description.config) != expected.id {
        return Err(Error::invalid(format!("the config is not that of the image {}", expected.id)));
    }
    let image = Image::parse(&description.config)?;
    check_runnable(&image)?;
    let Some(digest) = &expected.digest else { return Ok((image, false)) };
    let host = Platform::host();
    match check_manifests(&description.manifests, digest, &host, &image) {
        Ok(()) => Ok((image, true)),
        Err(_) if expected.is_trusted && host.accepts_config(&image.platform()) => {
            Ok((image, false))
        }
        Err(error) => Err(error),
    }
}

/// Reports how much has been read.
struct Counted<R, F> {
    stream: R,
    bytes: u64,
    total: u64,
    progress: F,
}

impl<R: Read, F: FnMut(u64, u64)> Read for Counted<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(buffer)?;
        if count == 0 && self.bytes < self.total {
            return Err(io::Error::other("the other node has ended the transfer"));
        }
        self.bytes += count as u64;
        (self.progress)(self.bytes, self.total);
        Ok(count)
    }
}
