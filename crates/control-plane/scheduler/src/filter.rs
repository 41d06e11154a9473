//! Filters: check whether a node can take a task, and explain why if no node can.
//!
//! The filters run in a fixed order, and a node counts for the first filter that refuses it. The explanation lists the
//! filters by the number of nodes that they refused. The order and texts are those of SwarmKit's
//! `manager/scheduler/filter.go` and `pipeline.go`; overlay networks come before plugins, and affinity
//! to other services and cluster volumes come last.

use std::collections::BTreeMap;

use swarm_proto::v1::VolumeAttachment;
use swarm_store::Tables;

use crate::demand::Demand;
use crate::image;
use crate::neighbours::ResolvedAffinity;
use crate::node::NodeInfo;
use crate::node_filter::{has_platform, has_plugins, is_ready};
use crate::refusal::Refusal;
use crate::volumes::{self, Uses};
use swarm_task_rules::placement::constraint;

/// Runs all filters but that for cluster volumes: those whose result can change while tasks are being placed, and the others.
pub(crate) fn check(
    demand: &Demand,
    affinity: &ResolvedAffinity,
    node: &NodeInfo,
) -> Result<(), Refusal> {
    let demand_met = [
        (is_ready(&demand.policy, &node.node), Refusal::NotReady),
        (has_resources(demand, node), Refusal::Resources),
    ];
    for (met, refusal) in demand_met {
        if !met {
            return Err(refusal);
        }
    }
    demand.overlay.check(&node.node)?;
    demand.policy.check(&node.node)?;
    if !has_plugins(&demand.plugins, &node.node) {
        return Err(Refusal::Plugin);
    }
    if !constraint::matches(&demand.constraints, &node.node) {
        return Err(Refusal::Constraint);
    }
    if !has_platform(&demand.platforms, &node.node) {
        return Err(Refusal::Platform);
    }
    image::check(demand, node)?;
    if node.node.disk_level() >= demand.disk_limit {
        return Err(Refusal::DiskFull);
    }
    if demand.host_ports.iter().any(|port| node.uses_port(*port)) {
        return Err(Refusal::HostPort);
    }
    if demand.max_replicas > 0 && demand.rivals_on(node) >= demand.max_replicas {
        return Err(Refusal::MaxReplicas);
    }
    affinity.refusal(demand, node).map_or(Ok(()), Err)
}

/// Repeats the checks whose result can change when tasks with the same demand are placed, and those that
/// `node_filter::suits` does not make. The node must have passed [`check`] or `node_filter::suits` before.
pub(crate) fn check_again(demand: &Demand, affinity: &ResolvedAffinity, node: &NodeInfo) -> bool {
    has_resources(demand, node)
        && image::check(demand, node).is_ok()
        && node.node.disk_level() < demand.disk_limit
        && !demand.host_ports.iter().any(|port| node.uses_port(*port))
        && (demand.max_replicas == 0 || demand.rivals_on(node) < demand.max_replicas)
        && affinity.refusal(demand, node).is_none()
}

/// Runs all filters, and returns the cluster volumes that the task gets on the node.
pub(crate) fn admit(
    tables: &Tables,
    uses: &Uses,
    demand: &Demand,
    affinity: &ResolvedAffinity,
    node: &NodeInfo,
) -> Result<Vec<VolumeAttachment>, Refusal> {
    check(demand, affinity, node)?;
    volumes::choose(tables, uses, &demand.volumes, &node.node)
}

/// Explains why no node can take a task, from the refusal of each; empty if there are no nodes.
pub(crate) fn explain(refusals: impl IntoIterator<Item = Refusal>) -> String {
    let mut counts: BTreeMap<Refusal, usize> = BTreeMap::new();
    for refusal in refusals {
        *counts.entry(refusal).or_default() += 1;
    }
    let mut counts: Vec<_> = counts.into_iter().collect();
    // The sort is stable: filters that refused the same number of nodes stay in the order of the checks.
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let texts: Vec<_> = counts.iter().map(|(refusal, count)| refusal.text(*count)).collect();
    texts.join("; ")
}

fn has_resources(demand: &Demand, node: &NodeInfo) -> bool {
    (demand.nano_cpus == 0 && demand.memory_bytes == 0 && demand.generic.is_empty())
        || (demand.nano_cpus <= node.nano_cpus
            && demand.memory_bytes <= node.memory_bytes
            && demand.generic.iter().all(|(kind, value)| node.generic.has(kind, *value)))
}
