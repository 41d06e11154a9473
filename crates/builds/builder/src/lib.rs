//! The image builder: carries out the graph of a Dockerfile with the engine, and caches the result of each step.
//!
//! [`Builder`] is the entry point. A build is a `job`: `frontend` reads the Dockerfile and has it planned, and `solver`
//! runs the steps, which are in `run`, `copy` and `source`. Each step yields `files`. The outcome is a [`Built`], which
//! can be exported. This crate knows no protocol: a [`Client`] and [`Progress`] stand for the other side.

mod builder;
mod built;
mod cache;
mod client;
mod copy;
mod failure;
mod files;
mod frontend;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod history;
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
pub use client::{Client, Selection};
pub use failure::{Failure, Location};
pub use files::DirectoryView;
pub use portable::import::IMPORTING;
pub use portable::{CacheExport, CacheOptions, InlineCache};
pub use progress::{Event, Outcome, Progress, Reporter, Task, TaskId, Transfer};
pub use request::{Context, Entitlement, Request};
pub use settings::Settings;
pub use source::upload::Upload;
pub use swarm_dockerfile::graph::{Lines, NodeId};
pub use swarm_dockerfile::{ImageConfig, Instruction, Warning};
pub use tree::digest::remember_digest;
