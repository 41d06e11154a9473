//! `docker load`: loads the images of an archive, which is either `docker save`'s or an OCI layout.
//!
//! The archive's entries are never unpacked under their own names: `spool` stores their contents in numbered files,
//! `docker` and `oci` parse the two formats into [`Found`], and this module loads that. All images of an archive
//! become visible together.

mod docker;
mod found;
mod oci;
mod spool;

use std::collections::HashSet;
use std::io::Read;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use swarm_archive::decompress;
use swarm_base::error::{Error, Result};
use swarm_blocking::blocking;
use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use tokio::io::AsyncRead;
use tokio_util::io::SyncIoBridge;

use self::found::Found;
use self::spool::Spool;
use super::config::Image;
use super::layers::{StagedLayer, stagings_at_once};
use super::lease::Lease;
use super::platform::Platform;
use super::progress::{Bar, Message, Progress};
use super::store::ImageStore;

/// overlayfs' own limit. Each layer costs a directory and a disk flush, and a manifest can list the same layer many
/// times.
pub const LAYERS_MAX: usize = 500;

/// Says why the image with this ID may not be loaded under these names, of which there may be none.
pub type NameCheck = Box<
    dyn Fn(&Digest, &[Reference]) -> std::result::Result<(), Box<dyn std::error::Error>> + Send,
>;

/// Which images of an archive are loaded.
#[derive(Default)]
pub struct LoadOptions {
    /// Without it, the images of all platforms are loaded.
    pub platform: Option<Platform>,
    /// If it refuses one image, none is loaded.
    pub check_names: Option<NameCheck>,
}

/// A layer that the store lacks.
struct Missing<'a> {
    parent: Option<Digest>,
    diff_id: Digest,
    /// Its name in the archive.
    name: &'a str,
}

impl ImageStore {
    /// Loads the images of an archive, plain or compressed. Sends the lines that `docker load` prints to `progress`.
    pub async fn load_for(
        &self,
        options: LoadOptions,
        archive: impl AsyncRead + Send + Unpin + 'static,
        progress: Progress,
    ) -> Result<Vec<Arc<Image>>> {
        let store = self.clone();
        let reader = SyncIoBridge::new(archive);
        blocking(move || store.load_images(&options, reader, &progress)).await
    }

    /// Like [`load_for`](Self::load_for) all platforms and names.
    pub async fn load(
        &self,
        archive: impl AsyncRead + Send + Unpin + 'static,
        progress: Progress,
    ) -> Result<Vec<Arc<Image>>> {
        self.load_for(LoadOptions::default(), archive, progress).await
    }

    /// Like [`load`](Self::load), on the calling thread.
    pub fn load_blocking(
        &self,
        archive: impl Read + Send,
        progress: &Progress,
    ) -> Result<Vec<Arc<Image>>> {
        self.load_images(&LoadOptions::default(), archive, progress)
    }

    fn load_images(
        &self,
        options: &LoadOptions,
        archive: impl Read + Send,
        progress: &Progress,
    ) -> Result<Vec<Arc<Image>>> {
        let archive = self.room().ahead_of(decompress(archive).map_err(spool::unreadable)?);
        let spool = Spool::fill(&self.scratch(), archive)?;
        let found = find(&spool, options.platform.as_ref())?;
        if let Some(check) = &options.check_names {
            for image in &found {
                check(&Digest::of(&image.config), &image.names)
                    .map_err(|refusal| Error::invalid(refusal.to_string()))?;
            }
        }
        let mut lease = Lease::new(self);
        let missing = self.missing_layers(&found, &mut lease)?;
        let staged = self.stage_all(&missing, &spool, progress)?;
        // What is removed before the flush never reaches the disk.
        drop(spool);
        self.store_layers(staged, &mut lease)?;
        let renamed = self.renamed_by(&found);
        let new: Vec<_> = found.iter().map(|image| (&*image.config, &*image.names)).collect();
        let loaded = self.add_all(&new, &lease)?;
        loaded.iter().for_each(|image| self.publish("load", image, image.id.as_str()));
        renamed.into_iter().for_each(|line| progress.send_blocking(line));
        report(&found, &loaded, progress);
        Ok(loaded)
    }

    /// Checks the images, adds their layers to `lease`, and returns those that the store lacks, each once.
    fn missing_layers<'a>(
        &self,
        found: &'a [Found],
        lease: &mut Lease,
    ) -> Result<Vec<Missing<'a>>> {
        let mut missing = Vec::new();
        let mut seen = HashSet::new();
        for found in found {
            let image = Image::parse(&found.config)?;
            check_runnable(&image)?;
            let diff_ids = &image.file.rootfs.diff_ids;
            if found.layers.len() != diff_ids.len() {
                let expected = found.layers.len();
                let got = diff_ids.len();
                return Err(Error::invalid(format!(
                    "invalid manifest, layers length mismatch: expected {expected}, got {got}"
                )));
            }

            let mut parent: Option<Digest> = None;
            for ((chain, diff_id), name) in
                image.chain_ids().into_iter().zip(diff_ids).zip(&found.layers)
            {
                if seen.insert(chain.clone()) && !self.hold_layer(&chain, lease) {
                    missing.push(Missing { parent, diff_id: diff_id.clone(), name });
                }
                parent = Some(chain);
            }
        }
        Ok(missing)
    }

    /// Stages layers, several at once. None begins after one has failed.
    fn stage_all(
        &self,
        layers: &[Missing<'_>],
        spool: &Spool,
        progress: &Progress,
    ) -> Result<Vec<StagedLayer>> {
        let results: Vec<OnceLock<_>> = layers.iter().map(|_| OnceLock::new()).collect();
        let next = AtomicUsize::new(0);
        let work = || {
            let mut number = next.fetch_add(1, Ordering::Relaxed);
            while let Some(layer) = layers.get(number) {
                let stage = || self.stage_missing(layer, spool, progress);
                if results[number].get_or_init(stage).is_err() {
                    next.store(layers.len(), Ordering::Relaxed);
                }
                number = next.fetch_add(1, Ordering::Relaxed);
            }
        };

        std::thread::scope(|scope| {
            for _ in 1..stagings_at_once().min(layers.len()) {
                // The other threads do the work of one that does not start.
                let _ = std::thread::Builder::new().name("load".into()).spawn_scoped(scope, work);
            }
            work();
        });

        // Layers are begun in order, so a layer without a result comes after the error that is returned.
        results.into_iter().filter_map(OnceLock::into_inner).collect()
    }

    /// Unpacks one layer from the spool, with a progress bar.
    fn stage_missing(
        &self,
        layer: &Missing<'_>,
        spool: &Spool,
        progress: &Progress,
    ) -> Result<StagedLayer> {
        let file = spool.open(layer.name)?;
        let total = file.metadata().map_err(spool::unreadable)?.len();
        let bar = Bar::new(layer.diff_id.short(), "Loading layer", total, progress);
        let tar = decompress(bar.watch(file)).map_err(spool::unreadable)?;
        self.stage_layer(layer.parent.as_ref(), Some(&layer.diff_id), tar)
    }

    /// Docker's lines about the images that lose a name.
    fn renamed_by(&self, found: &[Found]) -> Vec<Message> {
        let state = self.state();
        let mut lines = Vec::new();
        for image in found {
            let id = Digest::of(&image.config);
            for name in &image.names {
                if let Some(old) = state.index.get(name).filter(|old| **old != id) {
                    let name = name.familiar();
                    lines.push(Message::stream(format!(
                        "The image {name} already exists, renaming the old one with ID {old} to empty string\n"
                    )));
                }
            }
        }
        lines
    }
}

/// The images of an archive: all of them, or those for `platform`.
fn find(spool: &Spool, platform: Option<&Platform>) -> Result<Vec<Found>> {
    let mut found = if spool.has(docker::MANIFEST) {
        docker::read(spool)?
    } else {
        oci::read(spool, &platform.cloned().unwrap_or_else(Platform::host))?
    };
    let Some(platform) = platform else { return Ok(found) };
    // An invalid config stays, to be reported.
    let is_other = |image: Image| !platform.accepts_config(&image.platform());
    found.retain(|image| !Image::parse(&image.config).is_ok_and(is_other));
    if found.is_empty() {
        Err(Error::not_found(format!("no image for {platform} in the archive")))
    } else {
        Ok(found)
    }
}

/// Refuses images that containers can't run here: those for other operating systems and those with too many layers.
pub fn check_runnable(image: &Image) -> Result<()> {
    let layers = image.file.rootfs.diff_ids.len();
    if layers > LAYERS_MAX {
        return Err(Error::invalid(format!(
            "max depth exceeded: the image has {layers} layers, and the kernel stacks {LAYERS_MAX}"
        )));
    }
    match image.file.os.as_str() {
        "" | "linux" => Ok(()),
        os => Err(Error::invalid(format!("cannot load {os} image on linux"))),
    }
}

fn report(found: &[Found], loaded: &[Arc<Image>], progress: &Progress) {
    for (found, image) in found.iter().zip(loaded) {
        for name in &found.names {
            progress.send_blocking(Message::stream(format!("Loaded image: {}\n", name.familiar())));
        }
        if found.names.is_empty() {
            progress.send_blocking(Message::stream(format!("Loaded image ID: {}\n", image.id)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_for_windows_is_refused() {
        let check = |os: &str| {
            let rootfs = serde_json::json!({ "type": "layers", "diff_ids": [] });
            let config = serde_json::json!({ "os": os, "architecture": "amd64", "rootfs": rootfs });
            let image = Image::parse(config.to_string().as_bytes()).expect("a config");
            check_runnable(&image).map_err(|error| error.to_string())
        };
        assert_eq!(check("linux"), Ok(()));
        assert_eq!(check("windows"), Err("cannot load windows image on linux".to_owned()));
    }
}
