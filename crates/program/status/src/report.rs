//! The findings with a summary of the swarm. Its JSON form is that of `swarm status --format json`.

use serde::Serialize;
use swarm_client::objects::NodeState;

use crate::finding::{Finding, Severity};
use crate::findings::findings;
use crate::snapshot::{Lists, Snapshot};

/// How a swarm is doing. `Display` formats it for a terminal.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Report {
    /// The severity of the worst finding.
    pub health: Health,
    /// `None` if the daemon has lost its swarm.
    pub summary: Option<Summary>,
    /// The worst first.
    pub findings: Vec<Finding>,
}

/// The state of a whole swarm.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Health {
    /// There are no findings.
    Healthy,
    /// All findings are warnings.
    Warning,
    /// A finding is critical.
    Critical,
}

/// How many objects a swarm has.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
#[expect(missing_docs, reason = "the names say what is counted")]
pub struct Summary {
    pub nodes: usize,
    pub ready_nodes: usize,
    pub managers: usize,
    pub reachable_managers: usize,
    pub leader: Option<String>,
    pub services: usize,
    pub running_tasks: usize,
    pub waiting_tasks: usize,
}

impl Report {
    /// Examines a snapshot.
    pub fn of(snapshot: &Snapshot) -> Self {
        let findings = findings(snapshot);
        let health = match findings.first().map(|worst| worst.severity) {
            None => Health::Healthy,
            Some(Severity::Warning) => Health::Warning,
            Some(Severity::Critical) => Health::Critical,
        };
        Self { health, summary: snapshot.lists.as_ref().map(Summary::of), findings }
    }
}

impl Summary {
    fn of(Lists { nodes, services, tasks, .. }: &Lists) -> Self {
        let managers = || nodes.iter().filter(|node| node.manager_status.is_some());
        let leader =
            nodes.iter().find(|node| node.manager_status.as_ref().is_some_and(|it| it.leader));
        let wanted =
            || tasks.iter().filter(|task| task.is_wanted() && !task.service_id.0.is_empty());
        Self {
            nodes: nodes.len(),
            ready_nodes: nodes.iter().filter(|node| node.status.state == NodeState::Ready).count(),
            managers: managers().count(),
            reachable_managers: managers().filter(|node| !node.is_unreachable_manager()).count(),
            leader: leader.map(|node| node.name().to_owned()),
            services: services.len(),
            running_tasks: wanted().filter(|task| task.runs()).count(),
            waiting_tasks: wanted().filter(|task| !task.runs()).count(),
        }
    }
}
