//! The index: all images and their names, in one versioned JSON file.
//!
//! Blobs and layers are written before the index names them. When the store opens, it removes those that the index does
//! not reach, and forgets images that lack one of theirs. So an interruption never leaves a partial image.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use swarm_docker_values::timestamp;
use swarm_files::record_file;

use super::platform::Platform;

const VERSION: u32 = 1;

/// The file's content.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Index {
    version: u32,
    pub(crate) images: BTreeMap<Digest, Record>,
    /// Canonical names with a tag or a digest.
    references: BTreeMap<String, Digest>,
}

/// What the store records about an image besides its config.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    /// When it was last tagged here (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_tagged: Option<String>,
    /// When it got each of its tags, in nanoseconds since 1970. For a tag that is missing, `last_tagged` counts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) named_at: BTreeMap<String, u64>,
    /// Platforms that registries offered it for, although its config names another one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) platforms: Vec<Platform>,
    /// The manifests from which it was pulled, latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) origins: Vec<Origin>,
    /// The image of the container that it was committed from. That image may be gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent: Option<Digest>,
    /// Whether it was removed while containers still need its layers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_removed: bool,
    /// Whether the node got it for its swarm, and no user has asked for it here.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_fetched: bool,
    /// Whether the swarm counts on this copy, since no registry has the image.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_kept: bool,
    /// Fingerprints of the credentials with which registries gave it out, latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) grants: Vec<String>,
}

/// A manifest that led to an image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The digest of that manifest.
    pub manifest: Digest,
    /// The platform that was selected, if the manifest is an index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<Platform>,
}

impl Default for Index {
    fn default() -> Self {
        Self { version: VERSION, images: BTreeMap::new(), references: BTreeMap::new() }
    }
}

impl Index {
    /// Reads the index; a new store has none.
    pub(crate) fn read(path: &Path) -> Result<Option<Self>> {
        if !path.exists() {
            return Ok(None);
        }
        record_file::read(path, VERSION).map(Some)
    }

    /// Replaces the file. After an error the previous version is still in place.
    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        let bytes = serde_json::to_vec_pretty(self)
            .map_err(|e| Error::system("encode image index").with_source(e))?;
        record_file::replace(path, &bytes, true).map_err(io_error("write image index"))
    }

    pub(crate) fn get(&self, reference: &Reference) -> Option<&Digest> {
        self.references.get(&reference.key())
    }

    /// Gives an image a name; returns the image that had the name before.
    pub(crate) fn set(&mut self, reference: &Reference, image: &Digest) -> Option<Digest> {
        let before = self.unset(reference);
        if reference.digest().is_none()
            && let Some(record) = self.images.get_mut(image)
        {
            let now = timestamp::parse(&timestamp::now()).unwrap_or(0);
            record.named_at.insert(reference.key(), now);
        }
        self.references.insert(reference.key(), image.clone());
        before
    }

    /// When the image that has this name got it, since 1970; 0 if that is not known.
    pub(crate) fn named_at_nanos(&self, key: &str) -> u64 {
        let Some(record) = self.references.get(key).and_then(|id| self.images.get(id)) else {
            return 0;
        };
        let last_tagged = || record.last_tagged.as_deref().and_then(timestamp::parse);
        record.named_at.get(key).copied().or_else(last_tagged).unwrap_or(0)
    }

    pub(crate) fn unset(&mut self, reference: &Reference) -> Option<Digest> {
        let key = reference.key();
        let image = self.references.remove(&key)?;
        if let Some(record) = self.images.get_mut(&image) {
            record.named_at.remove(&key);
        }
        Some(image)
    }

    /// The names of an image, in order.
    pub(crate) fn names(&self, image: &Digest) -> Vec<Reference> {
        let names = self.references.iter().filter(|(_, id)| *id == image);
        names.filter_map(|(key, _)| Reference::parse(key).ok()).collect()
    }

    /// All names as text, each with its image.
    pub(crate) fn references(&self) -> impl Iterator<Item = (&String, &Digest)> {
        self.references.iter()
    }

    /// The tags of the repository that `name` belongs to, in order, with their images.
    pub(crate) fn tags_of(&self, name: &Reference) -> Vec<(Reference, Digest)> {
        let prefix = format!("{}:", name.name_only());
        let tags = self.references.range(prefix.clone()..);
        let tags = tags.take_while(|(key, _)| key.starts_with(&prefix));
        tags.filter_map(|(key, id)| Some((Reference::parse(key).ok()?, id.clone()))).collect()
    }

    /// Marks an image as removed whose layers containers still need.
    pub(crate) fn remove(&mut self, image: &Digest) {
        self.forget(image);
        self.images.insert(image.clone(), Record { is_removed: true, ..Record::default() });
    }

    /// Forgets an image and its names.
    pub(crate) fn forget(&mut self, image: &Digest) {
        self.images.remove(image);
        self.references.retain(|_, id| id != image);
    }
}
