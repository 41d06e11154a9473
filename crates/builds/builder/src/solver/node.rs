//! Carries out one node whose inputs are there, and tells the client about it.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_base::error::Error;
use swarm_dockerfile::Plan;
use swarm_dockerfile::graph::{NodeId, Operation};

use super::room::with_room;
use crate::failure::cancelled;
use crate::files::{Files, Stack};
use crate::frontend::Planned;
use crate::job::Job;
use crate::source::Origin;
use crate::step::{self, Work};
use crate::{Failure, Outcome, Reporter};

pub(super) async fn start_task(job: &Job, planned: &Planned, id: NodeId) -> Reporter {
    match &planned.plan.nodes[id.0].title {
        Some(title) => job.progress.start(title, Some(id)).await,
        None => Reporter::silent(),
    }
}

/// Carries out a node, and tells the client about it.
pub(super) async fn report(
    job: &Arc<Job>,
    planned: &Planned,
    id: NodeId,
    inputs: Vec<Files>,
) -> Result<Files, Failure> {
    if job.cancel.is_cancelled() {
        return Err(cancelled().into());
    }
    let reporter = start_task(job, planned, id).await;
    let result =
        with_room(job, &reporter, || evaluate(job, planned, id, inputs.clone(), &reporter)).await;
    match &result {
        Ok((_, outcome)) => reporter.end(outcome.clone()).await,
        Err(_) if job.cancel.is_cancelled() => {}
        Err(failure) => reporter.end(Outcome::Failed(failure.to_string())).await,
    }
    result.map(|(files, _)| files)
}

async fn evaluate(
    job: &Arc<Job>,
    planned: &Planned,
    id: NodeId,
    inputs: Vec<Files>,
    reporter: &Reporter,
) -> Result<(Files, Outcome), Failure> {
    let node = &planned.plan.nodes[id.0];
    let load = async |origin: &Origin, ignore| match origin {
        Origin::Files(files) => Ok(files.clone()),
        Origin::Client(name) => {
            let paths = needed_paths(&planned.plan, id);
            job.unless_cancelled(job.sync_context(name, paths, ignore)).await
        }
    };
    let Some(work) = Work::of(&node.operation) else {
        let files = match &node.operation {
            Operation::Context => load(&planned.context, planned.ignore.clone()).await?,
            Operation::Base(base) => {
                let missing = || Error::system("the plan has a base that it did not ask for");
                load(planned.bases.get(base).ok_or_else(missing)?, None).await?
            }
            Operation::Download(file) => job.unless_cancelled(job.download(file, reporter)).await?,
            Operation::Git(git) => job.unless_cancelled(job.check_out(git)).await?,
            Operation::Files(files) => job.write_inline(files)?,
            _ => Files::Stack(Stack::new(None)),
        };
        return Ok((files, Outcome::Done));
    };
    let (base, sources) =
        inputs.split_first().ok_or_else(|| Error::system("a step lacks its base"))?;
    let base = step::as_stack(job, base).await?;
    let (stack, outcome) =
        step::take(job, work, base, sources, node.ignores_cache, reporter).await?;
    Ok((Files::Stack(stack), outcome))
}

/// The paths of a node that other nodes read; empty for all of them.
fn needed_paths(plan: &Plan, id: NodeId) -> Vec<String> {
    let mut paths = BTreeSet::new();
    for operation in plan.nodes.iter().map(|node| &node.operation) {
        if let Operation::Run(base, _) | Operation::Copy(base, _) | Operation::Directory(base, _) =
            operation
            && *base == id
        {
            return Vec::new();
        }
        for source in operation.sources().into_iter().filter(|source| source.node == id) {
            let parts = source.path.split('/').filter(|part| !["", "."].contains(part));
            // Clients match one component at a time.
            paths.insert(
                parts.take_while(|part| !part.contains("**")).collect::<Vec<_>>().join("/"),
            );
        }
    }
    if paths.contains("") || plan.output == id { Vec::new() } else { paths.into_iter().collect() }
}
