//! Runs the nodes of a plan, each as soon as its inputs are there. The first failure cancels the others.
//!
//! A stage is left out if an imported cache has all the steps that read it. It runs after all if such a step can't be
//! imported.

mod node;
mod room;

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, join_all};
use parking_lot::Mutex;
use swarm_base::error::Error;
use swarm_dockerfile::Plan;
use swarm_dockerfile::graph::{Mount, NodeId, Operation};
use swarm_image::Digest;

use self::node::{report, start_task};
use crate::files::{Files, Stack};
use crate::frontend::Planned;
use crate::job::Job;
use crate::portable::recipe::{self, Recipe};
use crate::{Failure, Outcome, run, step};

/// The result of a node; none if it or another one has failed.
type Pending = Shared<BoxFuture<'static, Option<Files>>>;

/// The results of a plan.
pub(crate) struct Solved {
    pub(crate) output: Stack,
    /// The result of each node, unless it was left out.
    pub(crate) results: Vec<Option<Files>>,
    /// The recipes of the steps that read other stages, by the IDs of their snapshots.
    pub(crate) recipes: HashMap<String, Digest>,
}

struct Solver {
    job: Arc<Job>,
    planned: Arc<Planned>,
    started: Vec<OnceLock<Pending>>,
    /// Set before the first step starts, if the build reads or writes another cache.
    recipes: OnceLock<Vec<Option<Recipe>>>,
    failure: Mutex<Option<Failure>>,
}

/// No step runs when this returns.
pub(crate) async fn solve(job: &Arc<Job>, planned: &Arc<Planned>) -> Result<Solved, Failure> {
    let plan = &planned.plan;
    forget_cache_mounts(job, plan);
    let solver = Arc::new(Solver {
        job: job.clone(),
        planned: planned.clone(),
        started: plan.nodes.iter().map(|_| OnceLock::new()).collect(),
        recipes: OnceLock::new(),
        failure: Mutex::default(),
    });
    // Recipes need all sources first, which would disturb the order of a sequential build.
    if job.request.cache.is_requested() && !job.request.is_sequential {
        let is_source: Vec<bool> =
            plan.nodes.iter().map(|node| node.operation.inputs().is_empty()).collect();
        let sources = solver.run_all(&is_source).await?;
        let _ = solver.recipes.set(recipe::of_plan(job, plan, &sources).await);
    }
    let is_needed = solver.needed_nodes();
    solver.report_left_out(&is_needed).await;
    let results = solver.run_all(&is_needed).await?;

    let mut recipes = HashMap::new();
    for (index, result) in results.iter().enumerate() {
        if let (Some(Files::Stack(stack)), Some(recipe)) = (result, solver.recipe(NodeId(index))) {
            recipes.extend(stack.top().map(|top| (top.id.clone(), recipe.digest.clone())));
        }
    }
    let output = results[plan.output.0].as_ref();
    let output = output.ok_or_else(|| Error::system("the output was left out"))?;
    Ok(Solved { output: step::as_stack(job, output).await?, results, recipes })
}

impl Solver {
    /// Runs the chosen nodes, and returns their results at their indexes.
    async fn run_all(self: &Arc<Self>, is_chosen: &[bool]) -> Result<Vec<Option<Files>>, Failure> {
        let chosen: Vec<usize> = (0..is_chosen.len()).filter(|index| is_chosen[*index]).collect();
        let mut pending = Vec::new();
        for index in &chosen {
            let node = self.start(NodeId(*index));
            pending.push(node.clone());
            if self.job.request.is_sequential && node.await.is_none() {
                break;
            }
        }
        let mut results = vec![None; is_chosen.len()];
        for (index, result) in chosen.into_iter().zip(join_all(pending).await) {
            if result.is_none() {
                let failure = self.failure.lock().take();
                return Err(
                    failure.unwrap_or_else(|| Error::system("a step was interrupted").into())
                );
            }
            results[index] = result;
        }
        Ok(results)
    }

    /// Starts a node, unless it has started.
    fn start(self: &Arc<Self>, id: NodeId) -> Pending {
        let pending = self.started[id.0].get_or_init(|| {
            let task = tokio::spawn(self.clone().run(id));
            task.map(|result| result.ok().flatten()).boxed().shared()
        });
        pending.clone()
    }

    async fn run(self: Arc<Self>, id: NodeId) -> Option<Files> {
        let node = &self.planned.plan.nodes[id.0];
        let inputs = node.operation.inputs();
        if let Some(recipe) = self.imported_recipe(id)
            && let Files::Stack(base) = self.start(inputs[0]).await?
            && let Some(stack) = self.import(id, base, recipe).await
        {
            return Some(Files::Stack(stack));
        }
        let inputs: Vec<Pending> = inputs.into_iter().map(|input| self.start(input)).collect();
        let inputs: Vec<Files> = join_all(inputs).await.into_iter().collect::<Option<_>>()?;
        match report(&self.job, &self.planned, id, inputs).await {
            Ok(files) => Some(files),
            Err(error) => {
                let error = self.planned.script.at(&node.lines, error);
                self.failure.lock().get_or_insert(error);
                self.job.cancel.cancel();
                None
            }
        }
    }

    /// Takes a step from an imported cache, without the stages that it reads.
    async fn import(&self, id: NodeId, base: Stack, recipe: &Digest) -> Option<Stack> {
        let job = &self.job;
        let found = job.imports.get()?.find(&base, recipe)?;
        let key = step::key(&("imported", &base.key, found.step)).ok()?;
        let _turn = job.cancel.run_until_cancelled(job.cache.turn(&key)).await?;
        let reporter = start_task(job, &self.planned, id).await;
        let snapshot = if job.has_newer(&found, &base, &reporter) {
            None
        } else {
            job.import(found, &base, key, &reporter).await
        };
        reporter.end(if snapshot.is_some() { Outcome::Cached } else { Outcome::Done }).await;
        Some(base.with(snapshot?))
    }

    /// The recipe of a step that reads other stages.
    fn recipe(&self, id: NodeId) -> Option<&Recipe> {
        self.recipes.get()?[id.0].as_ref().filter(|recipe| recipe.reads_stage)
    }

    /// The same, if an imported cache has it and may be used.
    fn imported_recipe(&self, id: NodeId) -> Option<&Digest> {
        let recipe = self.recipe(id).filter(|recipe| !recipe.ignores_cache)?;
        self.job.imports.get()?.has_recipe(&recipe.digest).then_some(&recipe.digest)
    }

    /// Which nodes the output needs if the imported caches have what they list.
    fn needed_nodes(&self) -> Vec<bool> {
        let plan = &self.planned.plan;
        let mut is_needed = vec![self.job.request.cache.needs_all_stages(); plan.nodes.len()];
        is_needed[plan.output.0] = true;
        for (index, node) in plan.nodes.iter().enumerate().rev() {
            if !is_needed[index] {
                continue;
            }
            let mut inputs = node.operation.inputs();
            if self.imported_recipe(NodeId(index)).is_some() {
                inputs.truncate(1);
            }
            for input in inputs {
                is_needed[input.0] = true;
            }
        }
        is_needed
    }

    /// Shows the steps that are left out as cached, as BuildKit does.
    async fn report_left_out(&self, is_needed: &[bool]) {
        for (index, is_needed) in is_needed.iter().enumerate() {
            if !is_needed && self.started[index].get().is_none() {
                let reporter = start_task(&self.job, &self.planned, NodeId(index)).await;
                reporter.end(Outcome::Cached).await;
            }
        }
    }
}

/// As in BuildKit, a step that ignores the cache also starts with empty cache mounts.
fn forget_cache_mounts(job: &Job, plan: &Plan) {
    for node in plan.nodes.iter().filter(|node| node.ignores_cache) {
        let Operation::Run(_, run) = &node.operation else { continue };
        for mount in &run.mounts {
            if let Mount::Cache { id, access, .. } = mount {
                job.cache.forget(&run::cache_mount_key(id, *access));
            }
        }
    }
}
