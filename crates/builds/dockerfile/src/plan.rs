//! What goes into the planning of a build, and what comes out.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::graph::{Base, Lines, Node, NodeId};

/// An image's config with all its fields.
pub type ImageConfig = Map<String, Value>;

/// The options of a build that affect its plan.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The stage to build; the last one by default.
    pub target: Option<String>,
    /// The values of `--build-arg`.
    pub arguments: BTreeMap<String, String>,
    /// The values of `--label`.
    pub labels: BTreeMap<String, String>,
    /// The stages that ignore the cache. An empty list means all of them.
    pub no_cache: Option<Vec<String>>,
    /// The platform to build for, as `os/architecture[/variant]`.
    pub target_platform: String,
    /// The platform of this machine, in the same form.
    pub build_platform: String,
    /// The names of `--build-context`. They replace images and stages.
    pub contexts: BTreeSet<String>,
}

/// The outcome of one attempt to plan.
#[derive(Debug)]
pub enum Planning {
    /// The configs of these bases are needed for the next attempt.
    Needs(Vec<(Base, Lines)>),
    /// The plan is complete.
    Done(Plan),
}

/// Everything that a build does.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The steps. The output needs each of them.
    pub nodes: Vec<Node>,
    /// The node whose files are the result.
    pub output: NodeId,
    /// The result's config. Its `history`, `rootfs` and `created` are still those of the base.
    pub config: ImageConfig,
    /// The entries to add to that history. Each `Run`, `Copy` and `Directory` between base and output has exactly one.
    pub history: Vec<HistoryEntry>,
    /// The instructions of the stages that are built, in the order of the file.
    pub instructions: Vec<Instruction>,
    /// What is questionable but allowed.
    pub warnings: Vec<Warning>,
}

/// A line of `docker history`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryEntry {
    /// The instruction, as BuildKit words it.
    pub created_by: String,
    /// The node that makes its layer, if it has one.
    pub node: Option<NodeId>,
}

/// An instruction, for the `Step 1/2` lines of the classic API.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instruction {
    /// Its text on one line.
    pub text: String,
    /// The node that carries it out, unless it only changes the config.
    pub node: Option<NodeId>,
}

/// A remark about the Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// The text.
    pub message: String,
    /// The lines that it is about.
    pub lines: Option<Lines>,
}
