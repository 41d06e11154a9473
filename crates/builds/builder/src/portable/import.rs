//! `--cache-from`: reads the lists of other builds, and turns their layers into snapshots.
//!
//! A cache only saves time. If it is missing or damaged, the build says so and runs the steps.

use std::collections::{HashMap, HashSet};

use futures::future::join_all;
use swarm_base::error::{Error, Result};
use swarm_blocking::blocking;
use swarm_dockerfile::ImageConfig;
use swarm_image::{Assembly, BaseImage, Digest, Platform, Progress, Reference};
use swarm_registry::{PullRequest, RemoteCache};

use super::listing::{self, Lineage, ListedStep};
use crate::cache::Held;
use crate::cache::record::Record;
use crate::failure::prefixed;
use crate::files::Stack;
use crate::job::Job;
use crate::source::image::with_downloads;
use crate::{Reporter, step};

/// The start of the title of the task that reads a cache.
pub const IMPORTING: &str = "importing cache manifest from ";

/// The caches of one build.
#[derive(Default)]
pub(crate) struct Imports {
    caches: Vec<ImportedCache>,
    /// The indexes of a cache and of a step in it, by the step's lineage and its content or its recipe.
    steps: HashMap<(Digest, Digest), (usize, usize)>,
    recipes: HashSet<Digest>,
}

struct ImportedCache {
    layers: Layers,
    steps: Vec<ListedStep>,
}

/// Where the layers of a cache are.
enum Layers {
    Local { _image: BaseImage },
    Remote(Box<RemoteCache>),
}

/// A listed step that fits onto a stack.
pub(crate) struct Match<'a> {
    pub(crate) step: &'a ListedStep,
    layers: &'a Layers,
    /// The layers of the stack, lowest first.
    below: Vec<Digest>,
}

impl Imports {
    pub(crate) async fn read(job: &Job) -> Self {
        let opened =
            job.request.cache.imports.iter().map(|name| {
                job.progress.task(format!("{IMPORTING}{name}"), |_| job.open_cache(name))
            });
        let mut imports = Self::default();
        for (number, cache) in join_all(opened).await.into_iter().flatten().enumerate() {
            for (index, step) in cache.steps.iter().enumerate() {
                for digest in std::iter::once(&step.content).chain(&step.recipe) {
                    let key = (step.below.clone(), digest.clone());
                    imports.steps.entry(key).or_insert((number, index));
                }
                imports.recipes.extend(step.recipe.clone());
            }
            imports.caches.push(cache);
        }
        imports
    }

    pub(crate) fn has_recipe(&self, recipe: &Digest) -> bool {
        self.recipes.contains(recipe)
    }

    /// The step with this content or recipe that was made on top of the very layers of `base`.
    pub(crate) fn find(&self, base: &Stack, digest: &Digest) -> Option<Match<'_>> {
        let mut below = base.base_layers().to_vec();
        let mut lineage = Lineage::of_base(&below);
        for snapshot in base.snapshots() {
            let layer = if snapshot.is_empty { None } else { Some(snapshot.diff_id()?) };
            lineage = lineage.with(&snapshot.content()?, layer.as_ref());
            below.extend(layer);
        }
        let (number, index) = *self.steps.get(&(lineage.0, digest.clone()))?;
        let cache = &self.caches[number];
        Some(Match { step: &cache.steps[index], layers: &cache.layers, below })
    }
}

impl Job {
    /// Whether this node seems to have run the step after the cache's build did. Its stages may then be newer too.
    pub(crate) fn has_newer(&self, found: &Match<'_>, base: &Stack, reporter: &Reporter) -> bool {
        let parent = base.top().map(|parent| parent.id.as_str());
        self.cache.has_step_after(parent, step::description(reporter), found.step.created)
    }

    /// The snapshot of a listed step. If it is new, it gets `key`. A failure is reported as a warning.
    pub(crate) async fn import(
        &self,
        found: Match<'_>,
        base: &Stack,
        key: Digest,
        reporter: &Reporter,
    ) -> Option<Held> {
        let content = found.step.content.clone();
        let record =
            Record { created: found.step.created, ..step::record(key, content, base, reporter) };
        if let Some(snapshot) = self.cache.find_imported(&record, found.step.layer.as_ref()) {
            return Some(snapshot);
        }
        let imported = async {
            let layers = self.unless_cancelled(self.fetch_layer(found, reporter)).await?;
            let cache = self.cache.clone();
            blocking(move || cache.import(record, layers.as_ref())).await
        };
        match imported.await {
            Ok(snapshot) => Some(snapshot),
            Err(error) => {
                let warning =
                    format!("WARNING: the cached layer of this step can't be used: {error}\n");
                reporter.output(true, warning.into()).await;
                None
            }
        }
    }

    /// Makes sure that the image store has the step's layer, if the step has one.
    async fn fetch_layer(&self, found: Match<'_>, reporter: &Reporter) -> Result<Option<Assembly>> {
        let Some(layer) = &found.step.layer else { return Ok(None) };
        let mut diff_ids = found.below;
        diff_ids.push(layer.clone());
        if let Some(stored) = Assembly::of_stored(self.engine.images(), &diff_ids) {
            return Ok(Some(stored));
        }
        let Layers::Remote(cache) = found.layers else {
            return Err(Error::not_found("the image lacks the layer"));
        };
        let (progress, messages) = Progress::channel();
        let pull = self.registry.pull_cached_layer(cache, &diff_ids, &progress);
        with_downloads(pull, messages, reporter).await.map(Some)
    }

    /// As in dockerd, an image of this node hides the one in the registry. A pulled cache does not, since a pull stacks
    /// its layers in another way than they were made.
    async fn open_cache(&self, name: &str) -> Result<ImportedCache> {
        let platform = self.request.platform.as_deref().map(Platform::parse).transpose()?;
        let images = self.engine.images();
        if let Ok(image) = images.find(name, platform.as_ref()) {
            let image = BaseImage::hold(images, &image.id)?;
            let config = image.config()?;
            if !listing::is_cache_only(&config) {
                let steps = listing::read(&config).map_err(prefixed("the image on this node"))?;
                return Ok(ImportedCache { layers: Layers::Local { _image: image }, steps });
            }
        }
        let reference = Reference::parse(name)?;
        let auth = self.client.credentials(reference.domain()).await?;
        let request = PullRequest { reference, platform, auth };
        let (cache, config) = self.registry.open_cache(request).await?;
        let config: ImageConfig = serde_json::from_slice(&config).unwrap_or_default();
        Ok(ImportedCache {
            layers: Layers::Remote(Box::new(cache)),
            steps: listing::read(&config)?,
        })
    }
}
