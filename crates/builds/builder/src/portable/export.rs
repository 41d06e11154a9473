//! Lists the steps of a finished build, for an inline cache or for one in a registry.

use std::collections::HashMap;

use swarm_image::{Assembly, Digest};

use super::listing::{Lineage, ListedStep};
use crate::files::Stack;

/// What a result keeps of its build in order to describe its steps.
pub(crate) struct Lister {
    /// The recipes of the steps that read other stages, by the IDs of their snapshots.
    pub(crate) recipes: HashMap<String, Digest>,
    /// `SOURCE_DATE_EPOCH`, in seconds. It replaces the times of the steps.
    pub(crate) epoch: Option<u64>,
}

impl Lister {
    /// The steps of a stack, whose layers `assembly` has.
    pub(crate) fn steps(&self, stack: &Stack, assembly: &Assembly) -> Vec<ListedStep> {
        let mut layers = assembly.added_layers().iter();
        let mut lineage = Lineage::of_base(stack.base_layers());
        let mut steps = Vec::new();
        for snapshot in stack.snapshots() {
            // An older daemon has made this snapshot, and nothing on top of it could be found.
            let Some(content) = snapshot.content() else { break };
            let layer = if snapshot.is_empty { None } else { layers.next() };
            let next = lineage.with(&content, layer);
            let fixed = self.epoch.map(|seconds| seconds.saturating_mul(1_000_000_000));
            steps.push(ListedStep {
                below: lineage.0,
                content,
                recipe: self.recipes.get(&snapshot.id).cloned(),
                layer: layer.cloned(),
                created: fixed.unwrap_or(snapshot.created),
            });
            lineage = next;
        }
        steps
    }
}
