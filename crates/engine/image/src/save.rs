//! `docker save`: writes images to an archive while the client reads it, without a copy on disk.
//!
//! This module decides which images the names mean, as moby's `tarexport` does; `layout` writes the archive.

mod layout;

use std::io::Write;

use swarm_archive::transfer::{Archive, produce};
use swarm_base::error::{Error, Result, io};
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::{AnyReference, Reference};

use self::layout::Layout;
use super::outgoing::HeldImage;
use super::platform::Platform;
use super::store::{ImageStore, StoreState};

/// An image to save, with the tags that it gets in the archive.
type Selected = (HeldImage, Vec<Reference>);

impl ImageStore {
    /// Saves images. A name without a tag means all tags of its repository. If `platform` is given, all images must be
    /// for it.
    pub fn save(&self, names: &[String], platform: Option<&Platform>) -> Result<Archive> {
        let selected = self.select(names, platform)?;
        let store = self.clone();
        Ok(produce(move |output| {
            store.write_archive(&selected, output)?;
            for (held, _) in &selected {
                store.publish("save", &held.image, held.image.id.as_str());
            }
            Ok(())
        }))
    }

    /// The tags of a repository, with their images.
    pub fn tags_of(&self, repository: &Reference) -> Vec<(Reference, Digest)> {
        self.state().index.tags_of(repository)
    }

    fn select(&self, names: &[String], platform: Option<&Platform>) -> Result<Vec<Selected>> {
        let mut selected: Vec<Selected> = Vec::new();
        for name in names {
            let meant = self.state().meant_by(name)?;
            for (id, tag) in meant {
                if let Some(platform) = platform
                    && self.find(id.as_str(), Some(platform)).is_err()
                {
                    let message =
                        format!("no suitable export target found for platform {platform}");
                    return Err(Error::not_found(message));
                }
                let known = selected.iter().position(|(held, _)| held.image.id == id);
                if known.is_none() {
                    selected.push((self.hold_image(&id)?, Vec::new()));
                }
                let place = known.unwrap_or(selected.len() - 1);
                let tags = &mut selected[place].1;
                tags.extend(tag.filter(|tag| !tags.contains(tag)));
            }
        }
        Ok(selected)
    }

    pub(crate) fn write_archive(
        &self,
        selected: &[Selected],
        mut output: impl Write,
    ) -> Result<()> {
        let mut layout = Layout::begin(&mut output)?;
        for (held, tags) in selected {
            layout.add(&self.outgoing(held)?, tags)?;
        }
        layout.finish()?;
        output.flush().map_err(io("sending the archive"))
    }
}

impl StoreState {
    /// The images that a name means, each with its tag if the name gives it one.
    fn meant_by(&self, name: &str) -> Result<Vec<(Digest, Option<Reference>)>> {
        if let AnyReference::Named(named) = AnyReference::parse(name)?
            && named.digest().is_none()
        {
            let mut tags = self.index.tags_of(&named);
            tags.retain(|(tag, _)| named.tag().is_none() || *tag == named);
            if !tags.is_empty() {
                return Ok(tags.into_iter().map(|(tag, id)| (id, Some(tag))).collect());
            }
        }
        let image =
            self.resolve(name).map_err(|_| Error::not_found(format!("No such image: {name}")))?;
        Ok(vec![(image.id.clone(), None)])
    }
}
