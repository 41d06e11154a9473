//! The findings with a summary of the swarm. Its JSON form is that of `swarm status --format json`.

use std::time::Duration;

use serde::{Serialize, Serializer};
use swarm_client::objects::{NodeState, Timing};

use crate::finding::{Finding, Kind, Severity};
use crate::findings::links::readable_links_note;
use crate::findings::{complaints, findings};
use crate::snapshot::{Lists, Snapshot};
use crate::unbacked::unbacked_data;
use crate::{coverage, misplaced_labels};

/// How a swarm is doing. `Display` formats it for a terminal.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Report {
    /// The severity of the worst finding.
    pub health: Health,
    /// `None` if the daemon has lost its swarm.
    pub summary: Option<Summary>,
    /// `None` without a leader, and if the leader does not measure.
    pub delays: Option<Delays>,
    /// The worst first.
    pub findings: Vec<Finding>,
    /// What is worth knowing, and no problem: data without a backup, labels without effect, and readable links and
    /// complaints of jobs that are no finding.
    pub notes: Vec<String>,
    /// What could not be checked, and why.
    pub unchecked: Vec<String>,
    /// The kinds of findings whose absence says nothing.
    #[serde(skip)]
    pub unchecked_kinds: &'static [Kind],
    /// Whether findings may be missing only for the moment, as after an election or a restart.
    #[serde(rename = "Provisional")]
    pub is_provisional: bool,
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
    /// The nodes that have not yet registered with the leader, and are not yet down.
    pub unknown_nodes: usize,
    pub managers: usize,
    pub reachable_managers: usize,
    pub leader: Option<String>,
    pub services: usize,
    pub running_tasks: usize,
    pub waiting_tasks: usize,
}

/// The longest delays that the leader has measured, and the time limits that follow from them. The JSON has seconds.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Delays {
    /// The round trip to the farthest manager.
    #[serde(serialize_with = "seconds")]
    pub manager_round_trip: Duration,
    /// The round trip to the farthest node.
    #[serde(serialize_with = "seconds")]
    pub node_round_trip: Duration,
    /// The flush time of the manager with the slowest disk.
    #[serde(serialize_with = "seconds")]
    pub flush_time: Duration,
    /// The silence of the leader after which an election may begin.
    #[serde(serialize_with = "seconds")]
    pub election_timeout: Duration,
    /// The silence after which the farthest node is down. Zero until a node has registered with the leader.
    #[serde(serialize_with = "seconds")]
    pub node_timeout: Duration,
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
        let summary = snapshot.lists.as_ref().map(Summary::of);
        let delays = snapshot.info.swarm.timing.as_ref().map(Delays::of);
        let unchecked = snapshot
            .lists
            .iter()
            .flat_map(|lists| coverage::unchecked(&snapshot.info, lists))
            .collect();
        let unchecked_kinds = snapshot.lists.as_ref().map_or_default(coverage::unchecked_kinds);
        let is_provisional = summary.as_ref().is_some_and(|summary| summary.unknown_nodes > 0)
            || snapshot.lists.iter().any(coverage::is_provisional);
        let unbacked = snapshot.lists.iter().flat_map(|lists| unbacked_data(lists, |_| true));
        let of_links = snapshot.lists.iter().filter_map(readable_links_note);
        let of_jobs = snapshot.lists.iter().flat_map(|lists| complaints::notes(lists, &findings));
        let of_labels = snapshot.lists.iter().filter_map(misplaced_labels::note);
        let notes = unbacked.chain(of_links).chain(of_jobs).chain(of_labels).collect();
        Self {
            health,
            summary,
            delays,
            findings,
            notes,
            unchecked,
            unchecked_kinds,
            is_provisional,
        }
    }
}

impl Summary {
    fn of(Lists { nodes, services, tasks, .. }: &Lists) -> Self {
        let managers = || nodes.iter().filter(|node| node.manager_status.is_some());
        let leader = nodes
            .iter()
            .find(|node| node.manager_status.as_ref().is_some_and(|status| status.leader));
        let wanted =
            || tasks.iter().filter(|task| task.is_wanted() && !task.service_id.0.is_empty());
        Self {
            nodes: nodes.len(),
            ready_nodes: nodes.iter().filter(|node| node.status.state == NodeState::Ready).count(),
            unknown_nodes: nodes
                .iter()
                .filter(|node| node.status.state != NodeState::Ready && !node.is_down())
                .count(),
            managers: managers().count(),
            reachable_managers: managers().filter(|node| !node.is_unreachable_manager()).count(),
            leader: leader.map(|node| node.name().to_owned()),
            services: services.len(),
            running_tasks: wanted().filter(|task| task.runs()).count(),
            waiting_tasks: wanted().filter(|task| !task.runs()).count(),
        }
    }
}

impl Delays {
    fn of(Timing { election_timeout, managers, farthest_node }: &Timing) -> Self {
        let round_trip = managers.iter().map(|manager| manager.round_trip).max();
        let flush_time = managers.iter().map(|manager| manager.flush_time).max();
        Self {
            manager_round_trip: round_trip.unwrap_or_default().duration(),
            node_round_trip: farthest_node.round_trip.duration(),
            flush_time: flush_time.unwrap_or_default().duration(),
            election_timeout: election_timeout.duration(),
            node_timeout: farthest_node.timeout.duration(),
        }
    }
}

fn seconds<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(time.as_secs_f64())
}
