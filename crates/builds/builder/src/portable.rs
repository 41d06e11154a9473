//! The cache that travels between nodes: `--cache-from`, `--cache-to` and inline caches.
//!
//! A field in an image's config lists steps with their layers (`listing`). `export` writes that list, and `import` takes
//! a listed layer in place of running its step. A `recipe` finds a step without building the stages that it reads.

pub(crate) mod export;
pub(crate) mod import;
pub(crate) mod listing;
pub(crate) mod recipe;

use swarm_image::Reference;

/// The caches that a build reads and writes, besides the node's own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CacheOptions {
    /// The names of images with a cache, on this node or in registries. Earlier ones are preferred.
    pub imports: Vec<String>,
    /// Whether the image lists its steps.
    pub inline: InlineCache,
    /// The caches that the caller will [push](crate::Built::push_cache).
    pub exports: Vec<CacheExport>,
}

/// Whether an image lists its steps, so that it can serve as a cache.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum InlineCache {
    /// It does not.
    #[default]
    None,
    /// It does without being asked, since every image of Docker's classic builder can serve as a cache.
    Implied,
    /// The client has asked for it.
    Requested,
}

/// A cache to write to a registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheExport {
    /// Its name, with a tag.
    pub name: Reference,
    /// `mode=max`: it has the steps of all stages, and not only those of the result.
    pub has_all_stages: bool,
    /// Whether the build succeeds even if the cache can't be written.
    pub ignores_errors: bool,
}

impl CacheOptions {
    /// Whether the client has asked to read or write a cache.
    pub(crate) fn is_requested(&self) -> bool {
        !self.imports.is_empty()
            || !self.exports.is_empty()
            || self.inline == InlineCache::Requested
    }

    /// Whether every stage must be there, even if the result could do without it.
    pub(crate) fn needs_all_stages(&self) -> bool {
        self.exports.iter().any(|export| export.has_all_stages)
    }
}
