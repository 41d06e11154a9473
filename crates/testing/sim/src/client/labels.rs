//! Adds the labels for features that Docker doesn't have, if a run uses them.

use swarm_orchestrator::options::STACK_LABEL;
use swarm_proto::v1::ServiceSpec;
use swarm_proto::v1::service_spec::Mode;

use super::configs::{self, CONFIG_LABEL};
use super::services::{FLAKY, GLOBAL, GLOBAL_JOB, JOB, SCALED};
use crate::random::Random;

/// Gives most jobs of the first two clients a schedule, and some services a hold, a return preference, a config, or
/// a target for their load.
pub(super) fn add(spec: &mut ServiceSpec, client: usize, number: usize, random: &mut Random) {
    let mut labels: Vec<(&str, &str)> = Vec::new();
    match number {
        JOB | GLOBAL_JOB if client < 2 => {
            labels.push(("swarm.cron", "*/5 * * * * *"));
            let policy = ["forbid", "allow", "replace"][random.below(3)];
            labels.push(("swarm.cron.concurrency", policy));
            if let (Some(Mode::ReplicatedJob(job)), "allow") = (&mut spec.mode, policy) {
                job.max_concurrent = job.total_completions;
            }
        }
        0 | 1 | GLOBAL => labels.push(("swarm.hold", ["0s", "2s", "10s"][random.below(3)])),
        _ => {}
    }
    if number == 0 {
        labels.push(("swarm.return", ["newest", "original", "original"][random.below(3)]));
    }
    let config = configs::name(client);
    if [0, GLOBAL, JOB, FLAKY, SCALED].contains(&number) {
        labels.push((CONFIG_LABEL, &config));
    }
    if number == SCALED {
        labels.extend(crate::load::LABELS);
    }
    let annotations = spec.annotations.get_or_insert_default();
    annotations.labels.extend(stack(client));
    annotations
        .labels
        .extend(labels.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
}

/// The label of the objects of the first client, which form a stack.
pub(super) fn stack(client: usize) -> Option<(String, String)> {
    (client == 0).then(|| (STACK_LABEL.to_owned(), "app".to_owned()))
}
