//! The holder's side.

use std::io::{BufWriter, Read, Write};

use swarm_base::error::{Error, Result, io};
use swarm_image::{Digest, HeldImage, ImageStore, OutgoingLayer};
use swarm_proto::images::{DescribeRequest, Description, Layers, LayersRequest};

use crate::frame::{self, BUFFER_BYTES, SHORT_BYTES_MAX};

/// Serves one reader, which can get nothing but the image `id`.
pub fn send(store: &ImageStore, id: &Digest, mut stream: impl Read + Write) -> Result<()> {
    let request: DescribeRequest = frame::read(&mut stream, SHORT_BYTES_MAX)?;
    let held = match store.hold_image(id) {
        Ok(held) => held,
        Err(error) => {
            let refusal = Description { error: error.to_string(), ..Description::default() };
            return frame::write(&mut stream, &refusal);
        }
    };
    let digest = Digest::parse(&request.manifest_digest).ok();
    let manifests = digest.map_or_default(|digest| store.manifests(id, &digest));
    let config = held.config.clone();
    frame::write(&mut stream, &Description { error: String::new(), config, manifests })?;

    let request: LayersRequest = frame::read(&mut stream, SHORT_BYTES_MAX)?;
    let (layers, lengths): (Vec<_>, _) = match measure(store, &held, &request.numbers) {
        Ok(measured) => measured.into_iter().unzip(),
        Err(error) => {
            let refusal = Layers { error: error.to_string(), lengths: Vec::new() };
            return frame::write(&mut stream, &refusal);
        }
    };
    frame::write(&mut stream, &Layers { error: String::new(), lengths })?;
    let mut output = BufWriter::with_capacity(BUFFER_BYTES, stream);
    layers.iter().try_for_each(|layer| layer.write_unchecked(&mut output))?;
    output.flush().map_err(io("sending"))
}

/// The layers at these positions, with the lengths of their archives.
fn measure(
    store: &ImageStore,
    held: &HeldImage,
    numbers: &[u32],
) -> Result<Vec<(OutgoingLayer, u64)>> {
    let count = held.image.file.rootfs.diff_ids.len();
    let is_in_range = numbers.last().is_none_or(|last| (*last as usize) < count);
    if !is_in_range || !numbers.is_sorted_by(|a, b| a < b) {
        return Err(Error::invalid("the request names a layer twice, or one that the image lacks"));
    }
    let mut layers = Vec::new();
    for number in numbers {
        let layer = store.original_layer(held, *number as usize).ok_or_else(|| {
            Error::system(format!(
                "layer {} of the image can't be packed with its original digest: remove the image and its base, and build or load it again",
                number + 1
            ))
        })?;
        let length = layer.length()?;
        layers.push((layer, length));
    }
    Ok(layers)
}
