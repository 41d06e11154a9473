//! Dockerfiles: from their text to a graph of steps and an image config. This crate does no I/O.
//!
//! ```text
//! bytes → text → statement → command → Dockerfile → planner → Plan
//! ```
//!
//! Mirrors BuildKit's Dockerfile front end, with its messages, titles and history entries.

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
