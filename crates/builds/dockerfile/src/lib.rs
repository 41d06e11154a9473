//! Dockerfiles: from their text to a graph of steps and an image config. This crate does no I/O.
//!
//! ```text
//! bytes → text → statement → command → Dockerfile → planner → Plan
//! ```
//!
//! Mirrors BuildKit's Dockerfile front end, with its messages, titles and history entries.
//!
//! `planner::survey` finds the stages that the target needs, and `planner::stage` turns their instructions into the nodes
//! of `graph`. `expand` replaces variables. `settings` applies the instructions that change the config, and `change`
//! offers those instructions to `docker commit` and `docker import`. `patterns`, `wildcard` and the modifiers of
//! variables share the matcher in `glob`.
//!
//! # Invariants
//!
//! - A plan has no variables and no relative paths. A node refers to earlier nodes only, and the output needs every node.
//! - Each layer of the result has exactly one entry in the history.
//! - Everything that can grow faster than the file is charged to one `Budget`. Only nested `${…}` recurses, to a fixed
//!   depth.

mod budget;
mod change;
mod command;
mod error;
mod expand;
mod file;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod git;
mod glob;
pub mod graph;
mod mode;
mod path;
mod patterns;
mod plan;
mod planner;
mod ports;
mod settings;
mod statement;
#[cfg(test)]
mod tests;
mod text;
mod variables;
pub mod wildcard;
mod words;

pub use change::change;
pub use error::Error;
pub use file::Dockerfile;
pub use graph::Git;
pub use mode::Mode;
pub use patterns::Patterns;
pub use plan::{HistoryEntry, ImageConfig, Instruction, Options, Plan, Planning, Warning};
pub use text::DOCKERFILE_BYTES_MAX;
