//! What dockerd's stores have. Nothing is locked or written, so dockerd may run.

use std::path::PathBuf;

use swarm_base::error::{Error, Result};
use swarm_engine::offline::check_container;
use swarm_engine::{ContainerId, EngineConfig};
use swarm_image::Reference;

use crate::options::Options;
use crate::record::DockerContainer;
use crate::side::Side;
use crate::stores::Stores;

/// dockerd's images at one moment.
pub struct Preview(Stores);

impl Preview {
    /// Reads the stores. What can't be read counts as missing.
    pub fn read(options: &Options) -> Self {
        Self(Stores::read(options))
    }

    /// The ID that an image has on one side, given its ID on either. They differ with the containerd store.
    pub fn id_on(&self, side: Side, id: &str) -> Option<&str> {
        let images = || self.0.images.iter();
        let image = images()
            .find(|it| it.docker_id.as_str() == id)
            .or_else(|| images().find(|it| it.id.as_str() == id))?;
        Some(if side == Side::Ours { image.id.as_str() } else { image.docker_id.as_str() })
    }

    /// Whether dockerd knows the image with this ID under this name.
    pub fn is_named(&self, id: &str, name: &str) -> bool {
        let Ok(name) = Reference::parse(name).map(Reference::or_latest) else { return false };
        let images =
            self.0.images.iter().filter(|it| it.id.as_str() == id || it.docker_id.as_str() == id);
        images.flat_map(|image| &image.names).any(|own| own.key() == name.key())
    }

    /// Fails if our daemon could not run one of dockerd's containers.
    pub fn check_container(&self, options: &Options, id: &str) -> Result<()> {
        let directory = options.from.join("containers").join(id);
        let Some(id) = ContainerId::of_directory(&directory).filter(|_| directory.exists()) else {
            return Ok(());
        };
        let container = DockerContainer::read(&directory)?;
        if self.id_on(Side::Ours, &container.image).is_none() {
            let failure = self.0.failures.iter().find(|(kind, ..)| *kind == "store");
            let cause = failure.map_or_default(|(_, name, error)| format!(" ({name}: {error})"));
            return Err(Error::invalid(format!(
                "its image can't be read from the store of dockerd or containerd{cause}"
            )));
        }
        let mut record = container.record(&id, &options.data_root);
        // Runtimes come with the daemon's settings, and links are converted.
        record.host.runtime = None;
        record.host.links = None;
        let config = EngineConfig::new(options.data_root.clone(), PathBuf::new(), PathBuf::new());
        check_container(&record.config, &record.host, &config).map(drop)
    }
}
