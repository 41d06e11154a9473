//! The image builder: carries out the graph of a Dockerfile with the engine, and caches the result of each step.
//!
//! [`Builder`] is the entry point. A build is a `job`: `frontend` reads the Dockerfile and has it planned, and `solver`
//! runs the steps, which are in `run`, `copy` and `source`. Each step yields `files`. The outcome is a [`Built`], which
//! can be exported, and whose [`Inputs`] are the same on every node. This crate knows no protocol: a [`Client`] and
//! [`Progress`] stand for the other side.
//!
//! # The cache
//!
//! A step yields a *snapshot*: the upper directory of an overlay. An image with snapshots on top is a `Stack`.
//!
//! - A step's key is the digest of the stack below it, its operation, and the content of the files that it reads. A stack
//!   is identified by the random IDs of its snapshots, since a command that runs again may produce other files.
//! - Only exported snapshots become layers. Their directories move into the image store, which *pins* them for the cache.
//!   Hard links would be simpler, but programs see the number of links, and `gzip` refuses files with several.
//! - `portable` is the cache that travels: a list of steps and layers in the field `swarm.cache.v1` of an image's config.
//!   An imported layer is pinned like an exported one, and is used only on top of the very layers that it was made on.
//! - `cache::maintenance` runs a second after a build. It applies the limits and flushes the disk, so no build waits for
//!   the disk except to store an image. After a reboot, the entries that were not flushed are dropped.

mod builder;
mod built;
mod cache;
mod changes;
mod client;
mod copy;
mod failure;
mod files;
mod frontend;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod history;
mod inputs;
mod job;
mod portable;
mod progress;
mod request;
mod run;
mod settings;
mod solver;
mod source;
mod step;
mod tree;

pub use builder::Builder;
pub use built::Built;
pub use cache::prune::Prune;
pub use cache::usage::Usage;
pub use changes::apply_changes;
pub use client::{Client, Selection};
pub use failure::{Failure, Location};
pub use files::DirectoryView;
pub use inputs::Inputs;
pub use portable::import::IMPORTING;
pub use portable::{CacheExport, CacheOptions, InlineCache};
pub use progress::{Event, Outcome, Progress, Reporter, Task, TaskId, Transfer};
pub use request::{Context, Entitlement, Request};
pub use settings::Settings;
pub use source::upload::Upload;
pub use swarm_dockerfile::graph::{Lines, NodeId};
pub use swarm_dockerfile::{ImageConfig, Instruction, Warning};
pub use tree::digest::remember_digest;
