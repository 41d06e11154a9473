//! The recipe of a step: the digest of all instructions, images and files of the context that lead to it.
//!
//! It is known before any step runs. So a cache that has only the last stage still spares the stages that it copies from.

use std::sync::Arc;

use swarm_base::error::Result;
use swarm_dockerfile::Plan;
use swarm_dockerfile::graph::{Node, NodeId};
use swarm_image::Digest;

use crate::files::Files;
use crate::job::Job;
use crate::step::{self, Work};

#[derive(Clone)]
pub(crate) struct Recipe {
    pub(crate) digest: Digest,
    /// Whether the step reads files that other steps make. Any other step is found by its content.
    pub(crate) reads_stage: bool,
    /// Whether this step or one that leads to it must run again.
    pub(crate) ignores_cache: bool,
}

/// The recipe of each step. `sources` has the files of each node that is no step.
pub(crate) async fn of_plan(
    job: &Arc<Job>,
    plan: &Plan,
    sources: &[Option<Files>],
) -> Vec<Option<Recipe>> {
    let mut recipes = Vec::new();
    for node in &plan.nodes {
        // A step whose files are missing has no recipe. It reports the error when its turn comes.
        let recipe = of_node(job, node, sources, &recipes).await;
        recipes.push(recipe.ok().flatten());
    }
    recipes
}

async fn of_node(
    job: &Arc<Job>,
    node: &Node,
    sources: &[Option<Files>],
    earlier: &[Option<Recipe>],
) -> Result<Option<Recipe>> {
    let Some(work) = Work::of(&node.operation) else { return Ok(None) };
    let inputs = node.operation.inputs();
    let read: Option<Vec<Files>> = inputs[1..].iter().map(|id| sources[id.0].clone()).collect();
    let reads_stage = read.is_none();

    let mut parts: Vec<(NodeId, &str)> = vec![(inputs[0], "/")];
    let mut digests = Vec::new();
    match read {
        Some(files) => digests = step::read_sources(job, &work, &files).await?.1,
        None => parts.extend(node.operation.sources().iter().map(|it| (it.node, it.path.as_str()))),
    }
    let mut ignores_cache = node.ignores_cache;
    for (id, path) in parts {
        match (&sources[id.0], &earlier[id.0]) {
            (Some(files), _) => digests.push(step::read_path(job, files, path).await?),
            (None, Some(recipe)) => {
                digests.push(recipe.digest.clone());
                ignores_cache |= recipe.ignores_cache;
            }
            (None, None) => return Ok(None),
        }
    }
    let digest = work.key(job, "recipe", None, &digests)?;
    Ok(Some(Recipe { digest, reads_stage, ignores_cache }))
}
