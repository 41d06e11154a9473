//! Finds an image for a platform. A name stands for a single image, which may be another platform's.

use std::sync::Arc;

use swarm_base::error::{Error, Result};
use swarm_docker_values::reference::Reference;

use super::config::Image;
use super::platform::Platform;
use super::store::{ImageStore, StoreState};

impl ImageStore {
    /// Like [`resolve`](Self::resolve), but for callers that want the image for a platform. An image for another
    /// platform counts as absent, so that clients pull the right one.
    pub fn find(&self, name: &str, platform: Option<&Platform>) -> Result<Arc<Image>> {
        self.state().find(name, platform)
    }

    /// Records that an index offered an image for a platform that the image's config does not name. Some builders write
    /// their own machine's platform into it.
    pub fn note_platform(&self, image: &Image, platform: &Platform) -> Result<()> {
        let mut state = self.state_mut();
        let is_known = state.is_for(image, platform);
        if is_known || !state.index.images.contains_key(&image.id) {
            return Ok(());
        }
        self.update(&mut state, |index| {
            if let Some(record) = index.images.get_mut(&image.id) {
                record.platforms.push(platform.clone());
            }
        })
    }
}

impl StoreState {
    /// See [`ImageStore::find`].
    pub(crate) fn find(&self, name: &str, platform: Option<&Platform>) -> Result<Arc<Image>> {
        let image = self.resolve(name)?;
        let Some(wanted) = platform.filter(|wanted| !self.is_for(&image, wanted)) else {
            return Ok(image);
        };
        let canonical = Reference::parse(name).ok().filter(|named| named.to_string() == name);
        let name = canonical.map_or_else(|| name.to_owned(), |named| named.familiar());
        let actual = image.platform();
        Err(Error::not_found(format!(
            "image with reference {name} was found but its platform ({actual}) does not match the specified platform ({wanted})"
        )))
    }

    /// Whether an image is for a platform, according to its config or to the index that it came from.
    fn is_for(&self, image: &Image, platform: &Platform) -> bool {
        let offered = self.index.images.get(&image.id).map(|record| &record.platforms);
        platform.accepts_config(&image.platform())
            || offered.into_iter().flatten().any(|offered| platform.accepts(offered).is_some())
    }
}
