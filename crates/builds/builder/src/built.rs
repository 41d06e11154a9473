//! The result of a build, and the ways to export it.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use swarm_archive::transfer::Archive;
use swarm_base::error::Result;
use swarm_blocking::blocking;
use swarm_dockerfile::ImageConfig;
use swarm_engine::build::pack;
use swarm_image::{Assembly, Digest, Image, Reference};
use swarm_registry::{RegistryAuth, RegistryClient};
use tokio_util::sync::CancellationToken;

use crate::cache::Cache;
use crate::files::Stack;
use crate::frontend::Script;
use crate::inputs::{Inputs, RecentInputs};
use crate::portable::export::Lister;
use crate::portable::listing;
use crate::{CacheExport, DirectoryView, Reporter};

/// Files and an image config. The cache keeps the files as long as this exists.
pub struct Built {
    pub(crate) cache: Cache,
    pub(crate) registry: RegistryClient,
    pub(crate) stack: Stack,
    /// The stages that are no part of `stack`, if a cache is to have them.
    pub(crate) other_stages: Vec<Stack>,
    pub(crate) config: ImageConfig,
    pub(crate) inputs: Option<Inputs>,
    pub(crate) recent_inputs: RecentInputs,
    pub(crate) script: Script,
    pub(crate) lister: Lister,
    pub(crate) has_inline_cache: bool,
}

impl Built {
    /// Adds the image to the engine.
    pub async fn store(&self, names: &[Reference], reporter: &Reporter) -> Result<Arc<Image>> {
        const LAYERS: &str = "exporting layers";
        reporter.advance(LAYERS, 0, 0);
        let assembly = self.assemble(&self.stack).await?;
        reporter.complete(LAYERS, 0).await;
        let config = self.config_of(&assembly);
        let tags = tags(names);
        let named = tags.clone();
        let store = assembly.store().clone();
        let image = blocking(move || assembly.add(config, &named)).await?;
        if let Some(inputs) = &self.inputs {
            self.recent_inputs.insert(&image.id, inputs.clone());
        }
        store.await_report().await;
        reporter.complete(&format!("writing image {}", image.id), 0).await;
        for tag in tags {
            reporter.complete(&format!("naming to {tag}"), 0).await;
        }
        Ok(image)
    }

    /// The image's ID and its archive, as `docker save` writes it. The engine does not get the image.
    pub async fn save(&self, names: &[Reference]) -> Result<(Digest, Archive)> {
        let assembly = self.assemble(&self.stack).await?;
        let config = self.config_of(&assembly);
        assembly.save(config, &tags(names))
    }

    /// Writes one of the request's caches to its registry.
    pub async fn push_cache(
        &self,
        export: &CacheExport,
        auth: &RegistryAuth,
        reporter: &Reporter,
    ) -> Result<()> {
        const PREPARING: &str = "preparing build cache for export";
        const SENDING: &str = "sending cache export";
        reporter.advance(PREPARING, 0, 0);
        let others = if export.has_all_stages { &self.other_stages[..] } else { &[] };
        let mut steps = Vec::new();
        let mut assemblies = Vec::new();
        for stack in std::iter::once(&self.stack).chain(others) {
            let assembly = self.assemble(stack).await?;
            steps.extend(self.lister.steps(stack, &assembly));
            assemblies.push(assembly);
        }
        // Stages may have their first steps in common.
        let mut seen = HashSet::new();
        steps.retain(|step| seen.insert(step.clone()));
        let mut config = ImageConfig::new();
        listing::write(&mut config, &steps);
        reporter.complete(PREPARING, 0).await;

        reporter.advance(SENDING, 0, 0);
        let digest = self.registry.push_cache(&export.name, auth, config, assemblies).await?;
        reporter.complete(SENDING, 0).await;
        reporter.complete(&format!("writing cache image manifest {digest}"), 0).await;
        Ok(())
    }

    /// An archive of the files.
    pub async fn tar(&self) -> Result<Archive> {
        Ok(pack(self.mount().await?))
    }

    /// The files.
    pub async fn mount(&self) -> Result<DirectoryView> {
        let stack = self.stack.clone();
        let cache = self.cache.clone();
        blocking(move || stack.view(&cache)).await
    }

    /// The image's config. Its `rootfs` is not yet that of the image.
    pub fn config(&self) -> &ImageConfig {
        &self.config
    }

    /// The name and the text of the Dockerfile.
    pub fn dockerfile(&self) -> (&str, &Bytes) {
        (&self.script.name, &self.script.text)
    }

    /// The image's config, with its inline cache.
    fn config_of(&self, assembly: &Assembly) -> ImageConfig {
        let mut config = self.config.clone();
        if self.has_inline_cache {
            let steps = self.lister.steps(&self.stack, assembly);
            if !steps.is_empty() {
                listing::write(&mut config, &steps);
            }
        }
        config
    }

    async fn assemble(&self, stack: &Stack) -> Result<Assembly> {
        let cancel = CancellationToken::new();
        let _cancel_on_drop = cancel.clone().drop_guard();
        let stack = stack.clone();
        let cache = self.cache.clone();
        blocking(move || cache.assemble(&stack, &cancel)).await
    }
}

fn tags(names: &[Reference]) -> Vec<Reference> {
    names.iter().cloned().map(Reference::or_latest).collect()
}
