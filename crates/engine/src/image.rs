//! Images: content-addressed blobs and layers on disk, their names, and the ways to add them.
//!
//! [`reference`](mod@reference) and [`digest`](mod@digest) define the names; [`store`](mod@store) keeps the images
//! (configs as blobs, layers as folders for overlayfs, names in one index file). `archive` and `import` add images from
//! tar streams, which `tarball` reads, and [`crate::registry`] adds them from registries. `child` adds those of
//! commits. `outgoing` turns layers back into archives, for `save` and for pushes. `list`, `inspect` and `remove` serve
//! the API. An image's ID is the digest of its config, as in Docker's own store. This module knows
//! nothing about containers: a callback returns those that use an image.

mod add;
mod adopt;
mod archive;
pub(crate) mod changes;
pub(crate) mod child;
pub mod config;
mod decompress;
pub(crate) mod durable;
mod find;
mod import;
mod index;
mod inspect;
pub(crate) mod layer;
mod layer_record;
pub(crate) mod layers;
pub(crate) mod lease;
mod list;
pub(crate) mod origin;
pub(crate) mod outgoing;
pub(crate) mod pack;
mod pins;
pub mod platform;
pub mod progress;
mod remove;
mod save;
mod scan;
pub mod store;
pub(crate) mod tarball;
mod usage;

pub use config::Image;
pub use digest::Digest;
pub use filter::Filters;
pub use import::ImportOptions;
pub use list::ListOptions;
pub use pattern::Pattern;
pub use platform::Platform;
pub use progress::{Message, Progress};
pub use reference::Reference;
pub use remove::{ImageUser, ImageUsers, RemoveOptions};
pub use store::ImageStore;
pub use swarm_syntax::{digest, filter, pattern, reference};
pub use usage::ImageUsage;

pub(crate) use archive::{LAYERS_MAX, check_runnable};
pub(crate) use decompress::{GZIP, decompress};
