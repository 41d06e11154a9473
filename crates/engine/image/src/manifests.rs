//! The manifests that lead from a registry's digest to an image. With them a node proves to another one that the image
//! is the right one, even while the registry is down.
//!
//! Each file holds the manifests of one digest, as a JSON array of strings. Whoever reads them checks their digests, so
//! a lost or damaged file only means that the image must come from elsewhere.

use std::fs;
use std::path::PathBuf;

use swarm_docker_values::digest::Digest;

use super::store::ImageStore;

/// Real manifests have a few kilobytes, and a registry must not fill the disk with larger ones.
const MANIFESTS_BYTES_MAX: usize = 1 << 20;

impl ImageStore {
    /// Stores the manifests that lead from `digest` to the image.
    pub fn note_manifests(&self, image: &Digest, digest: &Digest, manifests: &[Vec<u8>]) {
        let texts: Result<Vec<&str>, _> = manifests.iter().map(|it| str::from_utf8(it)).collect();
        let json = texts.ok().and_then(|texts| serde_json::to_vec(&texts).ok());
        let Some(json) = json.filter(|json| json.len() <= MANIFESTS_BYTES_MAX) else { return };
        let directory = self.manifests_directory(image);
        let written = fs::create_dir_all(&directory)
            .and_then(|()| fs::write(directory.join(digest.hex()), json));
        match written {
            Ok(()) => self.note_change(),
            Err(error) => tracing::debug!(%image, %error, "manifests of an image not stored"),
        }
    }

    /// The manifests that lead from `digest` to the image; none if they are not stored.
    pub fn manifests(&self, image: &Digest, digest: &Digest) -> Vec<Vec<u8>> {
        let json = fs::read(self.manifests_directory(image).join(digest.hex())).unwrap_or_default();
        let texts: Vec<String> = serde_json::from_slice(&json).unwrap_or_default();
        texts.into_iter().map(String::into_bytes).collect()
    }

    /// Whether the manifests that lead from `digest` to the image are stored.
    pub fn has_manifests(&self, image: &Digest, digest: &Digest) -> bool {
        self.manifests_directory(image).join(digest.hex()).exists()
    }

    pub(crate) fn remove_manifests(&self, image: &Digest) {
        // Most images have none, and the next start tries again.
        let _ = fs::remove_dir_all(self.manifests_directory(image));
    }

    /// Removes the manifests of images that are gone.
    pub(crate) fn clean_manifests(&self) {
        for image in self.stored("manifests").unwrap_or_default() {
            if self.state().record(&image).is_none() {
                self.remove_manifests(&image);
            }
        }
    }

    fn manifests_directory(&self, image: &Digest) -> PathBuf {
        self.root().join("manifests").join(image.hex())
    }
}
