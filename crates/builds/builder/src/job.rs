//! One build, from its request to its result.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use swarm_base::error::{Error, Result};
use swarm_dockerfile::Plan;
use swarm_dockerfile::graph::{Network, Node, Operation};
use swarm_engine::Engine;
use swarm_registry::RegistryClient;
use tokio_util::sync::CancellationToken;

use crate::cache::Cache;
use crate::failure::cancelled;
use crate::files::{Files, Stack};
use crate::inputs::{Inputs, RecentInputs};
use crate::portable::export::Lister;
use crate::portable::import::Imports;
use crate::solver::Solved;
use crate::{
    Built, Client, Entitlement, Event, Failure, InlineCache, Progress, Request, history, solver,
};

/// What the parts of a build share.
pub(crate) struct Job {
    pub(crate) engine: Engine,
    pub(crate) registry: RegistryClient,
    pub(crate) cache: Cache,
    pub(crate) recent_inputs: RecentInputs,
    /// The caches of `--cache-from`, if the build has any.
    pub(crate) imports: OnceLock<Imports>,
    /// What the daemon allows.
    pub(crate) granted: BTreeSet<Entitlement>,
    pub(crate) request: Request,
    /// In nanoseconds since 1970.
    pub(crate) started: u64,
    pub(crate) client: Arc<dyn Client>,
    pub(crate) progress: Progress,
    /// Cancelled when the client goes away, the daemon stops, or a step fails.
    pub(crate) cancel: CancellationToken,
}

impl Job {
    pub(crate) async fn run(self: Arc<Self>) -> std::result::Result<Arc<Built>, Failure> {
        if self.request.host.network_mode.as_deref() == Some("host") {
            self.check_granted(Entitlement::NetworkHost)?;
        }
        let planned =
            self.cancel.run_until_cancelled(self.plan()).await.ok_or_else(cancelled)??;
        for node in &planned.plan.nodes {
            self.check_entitlements(node).map_err(|error| planned.script.at(&node.lines, error))?;
        }
        let ignores_cache = self.request.no_cache.as_ref().is_some_and(Vec::is_empty);
        if !self.request.cache.imports.is_empty() && !ignores_cache {
            let imports = self.cancel.run_until_cancelled(Imports::read(&self)).await;
            let _ = self.imports.set(imports.ok_or_else(cancelled)?);
        }
        self.progress.send(Event::Planned(planned.plan.instructions.clone())).await;
        let planned = Arc::new(planned);
        let Solved { output: stack, results, recipes } = solver::solve(&self, &planned).await?;

        let plan = &planned.plan;
        let inputs = Inputs::of(&self, plan, &results).await;
        let steps = plan.history.iter().map(|entry| history::Step {
            created_by: &entry.created_by,
            snapshot: entry.node.and_then(|node| results[node.0].as_ref()?.last_snapshot()),
        });
        let epoch = self.request.arguments.get("SOURCE_DATE_EPOCH");
        let epoch = epoch.and_then(|seconds| seconds.parse().ok());
        let config = history::complete(plan.config.clone(), steps.collect(), stack.depth(), epoch);
        let needs_stages = self.request.cache.needs_all_stages();
        Ok(Arc::new(Built {
            cache: self.cache.clone(),
            registry: self.registry.clone(),
            stack,
            other_stages: if needs_stages { other_stages(plan, results) } else { Vec::new() },
            config,
            inputs,
            recent_inputs: self.recent_inputs.clone(),
            script: planned.script.clone(),
            lister: Lister { recipes, epoch },
            has_inline_cache: self.request.cache.inline != InlineCache::None,
        }))
    }

    /// Waits for `work`, unless the build ends first. Dropping `work` must leave nothing behind.
    pub(crate) async fn unless_cancelled<T>(
        &self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        self.cancel.run_until_cancelled(work).await.ok_or_else(cancelled)?
    }

    fn check_entitlements(&self, node: &Node) -> Result<()> {
        let Operation::Run(_, run) = &node.operation else { return Ok(()) };
        let needs = [
            (Entitlement::NetworkHost, run.network == Network::Host),
            (Entitlement::SecurityInsecure, run.is_insecure),
            (Entitlement::Device, !run.devices.is_empty()),
        ];
        for (entitlement, _) in needs.into_iter().filter(|(_, is_needed)| *is_needed) {
            let is_implied = entitlement == Entitlement::NetworkHost
                && self.request.host.network_mode.as_deref() == Some("host");
            if !is_implied && !self.request.entitlements.contains(&entitlement) {
                let name = entitlement.name();
                return Err(Error::forbidden(format!(
                    "{name} is not allowed: it needs --allow {name}"
                )));
            }
            self.check_granted(entitlement)?;
        }
        Ok(())
    }

    fn check_granted(&self, entitlement: Entitlement) -> Result<()> {
        if self.granted.contains(&entitlement) {
            return Ok(());
        }
        Err(Error::forbidden(format!(
            "granting entitlement {} is not allowed by build daemon configuration",
            entitlement.name()
        )))
    }
}

/// The results of the steps that nothing builds on, except for the output.
fn other_stages(plan: &Plan, mut results: Vec<Option<Files>>) -> Vec<Stack> {
    results[plan.output.0] = None;
    for (index, node) in plan.nodes.iter().enumerate() {
        // A node without inputs is no step.
        let covered = node.operation.inputs().first().map_or(index, |base| base.0);
        results[covered] = None;
    }
    let stacks = results.into_iter().filter_map(|result| match result? {
        Files::Stack(stack) => Some(stack),
        Files::Directory(_) => None,
    });
    stacks.collect()
}
