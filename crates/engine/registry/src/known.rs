//! The blobs that registries have of a layer, stored beside its files as `blobs.json`.
//!
//! A push can't know a blob's digest without compressing the layer. With this list it can ask whether the registry has
//! the blob, or mount it from another repository. The list is only a hint, so it is not flushed, and a list that can't
//! be read or written costs an upload and nothing else. It only has blobs whose content this engine has seen.

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_files::durable::scratch_path;
use swarm_image::{Digest, Reference};

const FILE: &str = "blobs.json";
/// Version of the file's format.
const VERSION: u32 = 1;
/// A base layer may be in thousands of repositories; the latest ones are enough.
const BLOBS_MAX: usize = 16;

/// A layer's archive, compressed with gzip, in a repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownBlob {
    pub(super) domain: String,
    pub(super) path: String,
    pub(super) digest: Digest,
    pub(super) size: u64,
    /// The digest of the archive, which is not the layer's own if the layer was packed again.
    pub(super) diff_id: Digest,
}

#[derive(Serialize, Deserialize)]
struct List {
    version: u32,
    blobs: Vec<KnownBlob>,
}

impl KnownBlob {
    pub(super) fn new(
        repository: &Reference,
        (digest, size): (Digest, u64),
        diff_id: &Digest,
    ) -> Self {
        let domain = repository.domain().to_owned();
        let path = repository.path().to_owned();
        Self { domain, path, digest, size, diff_id: diff_id.clone() }
    }

    /// The blobs of the layer in `directory`, latest first.
    pub(super) fn all(directory: &Path) -> Vec<Self> {
        let list = fs::read(directory.join(FILE)).ok();
        let list = list.and_then(|bytes| serde_json::from_slice::<List>(&bytes).ok());
        list.filter(|list| list.version == VERSION).map_or_default(|list| list.blobs)
    }

    /// Adds the blob to the layer in `directory`; `scratch` is a directory on the same file system.
    pub(super) fn note(&self, directory: &Path, scratch: &Path) {
        let mut blobs = Self::all(directory);
        if blobs.first() == Some(self) {
            return;
        }
        blobs.retain(|blob| blob != self);
        blobs.insert(0, self.clone());
        blobs.truncate(BLOBS_MAX);
        let temporary = scratch_path(scratch);
        let written = serde_json::to_vec(&List { version: VERSION, blobs })
            .map_err(std::io::Error::from)
            .and_then(|bytes| fs::write(&temporary, bytes))
            .and_then(|()| fs::rename(&temporary, directory.join(FILE)));
        if let Err(error) = written {
            let _ = fs::remove_file(temporary);
            tracing::debug!(blob = %self.digest, %error, "blob of a layer not noted");
        }
    }
}
