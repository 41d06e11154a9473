//! The image store: content-addressed configs and layers on disk, and their names. An image's ID is the digest of its
//! config, as in Docker's own store.
//!
//! [`ImageStore`] has the operations of `docker image`: it lists, inspects, tags, loads, imports, saves and removes.
//! It knows nothing about containers; a callback ([`ImageUsers`]) returns those that use an image.
//!
//! Whoever adds an image takes a [`Lease`], stages the missing layers ([`StagedLayer`]), and adds the config last. A
//! commit does that through [`Child`], and a build through [`Assembly`]. [`OutgoingLayer`] turns a stored layer back
//! into its archive, for a push. Long operations report to a [`Progress`].

mod add;
mod adopt;
mod archive;
mod assembly;
mod child;
mod config;
mod find;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod import;
mod index;
mod inspect;
mod layer_record;
mod layers;
mod lease;
mod list;
mod manifests;
mod origin;
mod outgoing;
mod pins;
mod platform;
mod progress;
mod remove;
mod reports;
mod retention;
mod save;
mod scan;
mod sharing;
mod state_guard;
mod store;
mod usage;

pub use archive::{LAYERS_MAX, check_runnable};
pub use archive::{LoadOptions, NameCheck};
pub use assembly::{Assembly, BaseImage};
pub use child::Child;
pub use config::{CONFIG_BYTES_MAX, Image, chain_ids};
pub use import::ImportOptions;
pub use index::Origin;
pub use layers::{StagedLayer, stagings_at_once};
pub use lease::Lease;
pub use list::ListOptions;
pub use outgoing::{Hashing, HeldImage, OutgoingLayer};
pub use platform::Platform;
pub use progress::{Bar, Message, Progress};
pub use remove::{ImageUser, ImageUsers, RemoveOptions};
pub use sharing::Listed;
pub use store::ImageStore;
pub use swarm_docker_values::digest::Digest;
pub use swarm_docker_values::reference::Reference;
pub use usage::ImageUsage;
