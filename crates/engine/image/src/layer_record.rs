//! A layer's record, which is stored beside its files as `layer.json`.

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result, io};
use swarm_docker_values::digest::Digest;

/// Version of the file's format.
pub(super) const LAYER_VERSION: u32 = 1;

/// The record of a layer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LayerRecord {
    pub(super) version: u32,
    pub(crate) diff_id: Digest,
    pub(crate) parent: Option<Digest>,
    pub(crate) size_bytes: u64,
}

/// Reads a stored layer's record.
pub(super) fn read_layer(directory: &Path) -> Result<LayerRecord> {
    let bytes = fs::read(directory.join("layer.json")).map_err(io("read layer record"))?;
    let record: LayerRecord = serde_json::from_slice(&bytes)
        .map_err(|e| Error::system(format!("layer record: {e}")).with_source(e))?;
    if record.version != LAYER_VERSION {
        return Err(Error::system(format!("layer record has version {}", record.version)));
    }
    Ok(record)
}
