//! Where images came from: the manifests that led to them, so that a registry need not send those again.

use std::sync::Arc;

use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;

use super::config::Image;
use super::platform::Platform;
use super::store::ImageStore;
use crate::index::Origin;

/// An index gets a new digest whenever one of its other platforms is rebuilt. The latest ones are enough.
const ORIGINS_MAX: usize = 8;

impl ImageStore {
    /// The image that an earlier pull found in this manifest for this platform.
    pub fn pulled_from(&self, manifest: &Digest, platform: &Platform) -> Option<Arc<Image>> {
        let is_wanted = |origin: &Origin| {
            origin.manifest == *manifest && origin.platform.as_ref().is_none_or(|it| it == platform)
        };
        let state = self.state();
        let (id, _) = state.index.images.iter().find(|(_, it)| it.origins.iter().any(is_wanted))?;
        state.images.get(id).cloned()
    }

    /// Records how a pull found an image. If that fails, the next pull reads the manifest again.
    pub fn note_origin(&self, image: &Image, origin: Origin) {
        let mut state = self.state_mut();
        let record = state.index.images.get(&image.id);
        if record.is_none_or(|record| record.origins.contains(&origin)) {
            return;
        }
        let noted = self.update(&mut state, |index| {
            if let Some(record) = index.images.get_mut(&image.id) {
                record.origins.insert(0, origin);
                record.origins.truncate(ORIGINS_MAX);
            }
        });
        if let Err(error) = noted {
            tracing::debug!(image = %image.id, %error, "manifest of an image not noted");
        }
    }

    /// The digests under which the image with this name was pulled from the name's repository, or pushed to it.
    pub fn registry_digests(&self, name: &Reference) -> Vec<Digest> {
        let state = self.state();
        let Some(image) = state.index.get(name) else { return Vec::new() };
        let mut names = state.index.names(image);
        names.retain(|other| other.name_only() == name.name_only());
        names.iter().filter_map(|name| name.digest().cloned()).collect()
    }
}
