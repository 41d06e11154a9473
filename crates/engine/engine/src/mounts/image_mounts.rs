//! `--mount type=image`: a container gets the files of another image, read-only.
//!
//! The source of such a mount point is the image's ID. Each has an overlay of its own beside the container's root, which
//! is mounted for as long as the container's volumes are.

use std::path::PathBuf;

use swarm_base::error::Result;
use swarm_files::overlay::Overlay;

use super::{IMAGE, Mounts};
use crate::container::Record;

impl Record {
    /// The IDs of the mounted images, each with its index among the mount points.
    pub(crate) fn mounted_images(&self) -> impl Iterator<Item = (usize, &str)> {
        let points = self.mounts.iter().enumerate();
        let images = points.filter(|(_, point)| point.typ.as_deref() == Some(IMAGE));
        images.filter_map(|(index, point)| Some((index, point.source.as_deref()?)))
    }
}

impl Mounts {
    /// Mounts the image of the mount point with this index on the host, unless it is mounted already.
    pub(crate) fn mount_image(&self, record: &Record, index: usize) -> Result<PathBuf> {
        let image_id = record.mounts[index].source.as_deref().unwrap_or_default();
        let mut layers = self.images.lower_dirs(image_id)?;
        let overlay = self.image_overlay(record, index);
        if layers.is_empty() {
            layers.push(self.machine.config.base_layer());
        }
        overlay.create()?;
        overlay.mount(&layers)
    }

    /// Unmounts all images of a container. This continues after errors and returns the first one.
    pub(crate) fn unmount_images(&self, record: &Record) -> Result<()> {
        let overlays = record.mounted_images().map(|(index, _)| self.image_overlay(record, index));
        overlays.map(|overlay| overlay.unmount()).fold(Ok(()), Result::and)
    }

    fn image_overlay(&self, record: &Record, index: usize) -> Overlay {
        let own = self.machine.config.overlay_dir(record.id.as_str());
        Overlay::new(own.join(format!("image-{index}")))
            .labelled(record.selinux.as_ref().map(|labels| labels.mount_option()))
    }
}
