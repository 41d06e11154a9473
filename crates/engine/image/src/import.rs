//! `docker import`: turns a root file system's tar stream into an image with one layer.

use std::io::Read;
use std::sync::Arc;

use bollard_stubs::models::ImageConfig;
use swarm_archive::decompress;
use swarm_base::error::{Error, Result};
use swarm_blocking::blocking;
use swarm_docker_values::reference::Reference;
use swarm_docker_values::timestamp;
use tokio::io::AsyncRead;
use tokio_util::io::SyncIoBridge;

use super::config::{ConfigFile, History, Image, RootFs};
use super::lease::Lease;
use super::platform::Platform;
use super::store::ImageStore;

/// Options of an import.
#[derive(Debug, Clone, Default)]
pub struct ImportOptions {
    /// The image's name, if it gets one.
    pub name: Option<Reference>,
    /// The settings of the image's containers.
    pub config: ImageConfig,
    /// The commit message.
    pub message: Option<String>,
    /// The platform that the content was built for; by default this machine's.
    pub platform: Option<Platform>,
}

impl ImageStore {
    /// Creates an image from a tar stream, plain or compressed.
    pub async fn import(
        &self,
        tar: impl AsyncRead + Send + Unpin + 'static,
        options: ImportOptions,
    ) -> Result<Arc<Image>> {
        let store = self.clone();
        let reader = SyncIoBridge::new(tar);
        blocking(move || store.import_blocking(reader, options)).await
    }

    /// Like [`import`](Self::import), on the calling thread.
    pub fn import_blocking(
        &self,
        tar: impl Read + Send,
        options: ImportOptions,
    ) -> Result<Arc<Image>> {
        if options.name.as_ref().is_some_and(|name| name.digest().is_some()) {
            return Err(Error::invalid("cannot import digest reference"));
        }

        let mut lease = Lease::new(self);
        let tar = decompress(tar).map_err(|e| Error::invalid(e.to_string()).with_source(e))?;
        let diff_id = self.add_layer(None, None, tar, &mut lease)?;

        let platform = options.platform.unwrap_or_else(Platform::host);
        let created = Some(timestamp::now());
        let comment = options.message.unwrap_or_default();
        let history =
            History { created: created.clone(), comment: comment.clone(), ..History::default() };
        let file = ConfigFile {
            architecture: platform.architecture,
            variant: platform.variant.unwrap_or_default(),
            os: platform.os,
            created,
            author: String::new(),
            comment,
            config: Some(options.config),
            rootfs: RootFs { kind: "layers".to_owned(), diff_ids: vec![diff_id] },
            history: Some(vec![history]),
        };
        let json = serde_json::to_vec(&file)
            .map_err(|e| Error::system("encode image config").with_source(e))?;

        let names: Vec<Reference> = options.name.map(Reference::or_latest).into_iter().collect();
        let image = self.add(&json, &names, &lease)?;
        names.iter().for_each(|name| self.publish("tag", &image, &name.familiar()));
        self.publish("import", &image, image.id.as_str());
        Ok(image)
    }
}
