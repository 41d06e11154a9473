//! Whether the tasks of a service listen where its ports lead, according to the reports of their nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_proto::reports::{DeadPort, NodeReport};
use swarm_proto::v1::Task;

use super::scene::Scene;

/// A node reports a silent port within this time, so a longer doubt is about another service.
const REPORT_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Ports {
    /// At least one port answers, or the service has none. One silent port among others is often that of a debugger.
    Open,
    /// A node has a suspicion that is too young to be reported, or has not reported to this leader yet.
    InDoubt,
    /// The program listens on no port, so it may still be starting.
    Silent(String),
    /// The program listens, but not where the ports lead.
    Misdirected(String),
}

pub(super) fn examine(scene: Scene<'_>, tasks: &[&Task]) -> Ports {
    let endpoint = scene.service.endpoint_spec();
    let published = endpoint.into_iter().flat_map(|endpoint| &endpoint.ports);
    let targets: BTreeSet<u32> = published.map(|port| port.target_port).collect();
    let routed = endpoint.and_then(|endpoint| endpoint.http.as_ref());
    if (targets.is_empty() && routed.is_none()) || scene.ignores("dead-port") {
        return Ports::Open;
    }
    let nodes: BTreeSet<&str> = tasks.iter().map(|task| task.node_id.as_str()).collect();
    let reports: BTreeMap<&str, NodeReport> =
        nodes.into_iter().filter_map(|id| Some((id, scene.leader.report(id)?))).collect();
    let mut dead: BTreeMap<u32, &DeadPort> = BTreeMap::new();
    for task in tasks {
        let reported =
            reports.get(task.node_id.as_str()).into_iter().flat_map(|report| &report.dead_ports);
        dead.extend(
            reported.filter(|port| port.task_id == task.id).map(|port| (port.target_port, port)),
        );
    }
    let is_shut = !targets.is_empty() && targets.iter().all(|port| dead.contains_key(port));
    let of_route = routed.and_then(|target| target.ports().find_map(|port| dead.get(&port)));
    if let Some(port) = of_route.or(dead.values().next().filter(|_| is_shut)) {
        return describe(port);
    }
    let is_in_doubt = |task: &&Task| {
        let is_young = scene.is_recent(task, REPORT_MAX);
        // Stock engines send no reports, and a new leader has none at first.
        let would_report = scene.node(task).is_some_and(|node| node.is_ours());
        match reports.get(task.node_id.as_str()) {
            Some(report) => is_young && report.is_provisional,
            None => would_report && (is_young || scene.leader.time_in_office() < REPORT_MAX),
        }
    };
    if tasks.iter().any(is_in_doubt) { Ports::InDoubt } else { Ports::Open }
}

fn describe(DeadPort { target_port, protocol, listeners, .. }: &DeadPort) -> Ports {
    let problem = format!("its port {target_port}/{protocol} does not answer");
    if listeners.is_empty() {
        Ports::Silent(format!("{problem}, and the program listens on no port"))
    } else {
        Ports::Misdirected(format!(
            "{problem}; the program listens only on {}",
            listeners.join(", ")
        ))
    }
}
