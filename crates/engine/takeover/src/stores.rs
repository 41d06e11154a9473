//! What dockerd's image stores contain, whichever kind they are.

use std::collections::HashMap;
use std::path::PathBuf;

use swarm_base::error::Error;
use swarm_image::{Digest, Reference};

/// The content of all image stores. dockerd shows only that of its current driver, and keeps the others.
#[derive(Default)]
pub(super) struct Stores {
    pub(super) images: Vec<DockerImage>,
    /// What each container has changed, by its ID.
    pub(super) changes: HashMap<String, Changes>,
    /// Images and stores that can't be read.
    pub(super) failures: Vec<(&'static str, String, Error)>,
}

pub(super) struct DockerImage {
    /// Our ID for it, the digest of its config.
    pub(super) id: Digest,
    /// The ID that dockerd shows.
    pub(super) docker_id: Digest,
    pub(super) config: Vec<u8>,
    pub(super) names: Vec<Reference>,
    /// Bottom first.
    pub(super) layers: Vec<Layer>,
    /// Whether it is only a step of a build.
    pub(super) is_intermediate: bool,
}

/// Where a layer's files are.
#[derive(Clone)]
pub(super) enum Layer {
    /// In a directory for overlayfs. `split` has the headers of its archive.
    Overlay { directory: PathBuf, split: PathBuf, bytes: u64 },
    /// In a directory, together with those of the layers below.
    Whole { directory: PathBuf, split: PathBuf, bytes: u64 },
    /// In an archive.
    Archive { file: PathBuf, bytes: u64 },
}

/// A container's files.
#[derive(Clone)]
pub(super) struct Changes {
    pub(super) directory: PathBuf,
    /// What the container began with, if `directory` has the unchanged files too.
    pub(super) base: Option<PathBuf>,
}
