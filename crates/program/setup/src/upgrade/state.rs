//! The parts of a swarm's state that an upgrade depends on.

use std::collections::BTreeMap;

use swarm_base::log::shown;
use swarm_client::objects::{Node, NodeId, NodeState, Service, ServiceId, Task, UpdateState};
use swarm_proto::Phrase;
use swarm_status::{Kind, Lists, Report, Severity, Snapshot};

use super::build::Version;

const NAME_CHARS_MAX: usize = 100;

#[derive(Debug, Clone, Default)]
pub(super) struct Swarm {
    pub(super) members: Vec<Member>,
    /// All services but jobs, whose tasks end by themselves.
    pub(super) workloads: BTreeMap<ServiceId, Workload>,
    pub(super) problems: Vec<Problem>,
    /// Whether a node has a suspicion that it will confirm or drop within seconds.
    pub(super) is_provisional: bool,
}

#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) id: NodeId,
    pub(super) name: String,
    pub(super) address: String,
    pub(super) role: Role,
    pub(super) presence: Presence,
    /// Whether it is a manager that the leader can reach.
    pub(super) votes: bool,
    /// `None` for Docker Engine.
    pub(super) version: Option<Version>,
}

/// In the order of an upgrade. A new manager understands old workers, and the leader changes only once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Follower,
    Leader,
    Worker,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    Ready,
    /// It restarts, or has yet to find a new leader.
    Awaited,
    /// It is a manager that the leader can't reach, and not down yet. It may be restarting.
    Unreachable,
    Down,
}

#[derive(Debug, Clone)]
pub(super) struct Workload {
    pub(super) name: String,
    pub(super) running: usize,
    pub(super) wanted: usize,
    pub(super) is_updating: bool,
}

/// A finding of `swarm status`.
#[derive(Debug, Clone)]
pub(super) struct Problem {
    pub(super) kind: Kind,
    pub(super) subject: String,
    pub(super) is_critical: bool,
    pub(super) text: String,
}

impl Swarm {
    /// Fails with the reason if the daemon has lost its swarm.
    pub(super) fn of(snapshot: &Snapshot) -> Result<Self, String> {
        let report = Report::of(snapshot);
        let Some(Lists { nodes, services, tasks, .. }) = &snapshot.lists else {
            let reason = report.findings.first().map_or("it has no leader", |it| &it.problem);
            return Err(reason.to_owned());
        };
        let problems = report.findings.into_iter().map(|finding| Problem {
            kind: finding.kind,
            subject: finding.subject,
            is_critical: finding.severity == Severity::Critical,
            text: finding.problem,
        });
        Ok(Self {
            members: nodes.iter().map(Member::of).collect(),
            workloads: workloads(services, tasks),
            problems: problems.collect(),
            is_provisional: report.is_provisional,
        })
    }

    pub(super) fn member(&self, id: &NodeId) -> Option<&Member> {
        self.members.iter().find(|it| it.id == *id)
    }

    pub(super) fn managers(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|it| it.role != Role::Worker)
    }

    /// Whether each node is known to be either ready or down.
    pub(super) fn is_settled(&self) -> bool {
        self.members.iter().all(|it| matches!(it.presence, Presence::Ready | Presence::Down))
    }
}

fn workloads(services: &[Service], tasks: &[Task]) -> BTreeMap<ServiceId, Workload> {
    let mut workloads = BTreeMap::new();
    for Service { id, spec, update_status, .. } in services {
        if spec.mode.global_job.is_none() && spec.mode.replicated_job.is_none() {
            let is_updating =
                matches!(update_status.state, UpdateState::Updating | UpdateState::RollbackStarted);
            let workload = Workload { name: spec.name.clone(), running: 0, wanted: 0, is_updating };
            workloads.insert(id.clone(), workload);
        }
    }
    for task in tasks.iter().filter(|task| task.is_wanted()) {
        if let Some(workload) = workloads.get_mut(&task.service_id) {
            workload.wanted += 1;
            workload.running += usize::from(task.runs());
        }
    }
    workloads
}

impl Member {
    fn of(node: &Node) -> Self {
        let role = match &node.manager_status {
            Some(status) if status.leader => Role::Leader,
            Some(_) => Role::Follower,
            None => Role::Worker,
        };
        let presence = match node.status.state {
            _ if node.is_down() => Presence::Down,
            _ if node.is_unreachable_manager() => Presence::Unreachable,
            NodeState::Ready if !Phrase::ExpectedBack.is_in(&node.status.message) => {
                Presence::Ready
            }
            _ => Presence::Awaited,
        };
        let version = node.description.engine.engine_version.split_once("+swarm.");
        Self {
            id: node.id.clone(),
            name: shown(node.name(), NAME_CHARS_MAX),
            address: node.status.addr.clone(),
            role,
            presence,
            votes: role != Role::Worker && !node.is_unreachable_manager(),
            version: version.map(|(_, version)| Version::new(version)),
        }
    }

    pub(super) fn is_ours(&self) -> bool {
        self.version.is_some()
    }

    /// Whether the upgrade needs a login on it.
    pub(super) fn takes_part(&self) -> bool {
        self.is_ours() && self.is_present()
    }

    pub(super) fn is_present(&self) -> bool {
        matches!(self.presence, Presence::Ready | Presence::Awaited)
    }
}

impl Role {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Follower => "manager",
            Self::Leader => "leader",
            Self::Worker => "worker",
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// Makes a swarm from words such as `a:leader` and `b:manager:down`, by way of the API's objects.
    pub(in crate::upgrade) fn swarm(nodes: &str) -> Swarm {
        let member = |word: &str| {
            let parts: Vec<&str> = word.split(':').collect();
            let has = |part| parts[1..].contains(&part);
            let pick = |part, yes, no| if has(part) { yes } else { no };
            let reachability = pick("unreachable", "unreachable", "reachable");
            let manager = json!({ "Leader": has("leader"), "Reachability": reachability });
            let ours = pick("old", "28.0.0+swarm.0.3.0", "28.0.0+swarm.0.4.0");
            let node = json!({
                "ID": parts[0],
                "Description": { "Engine": { "EngineVersion": pick("stock", "28.5.2", ours) } },
                "Status": {
                    "State": pick("down", "down", pick("unknown", "unknown", "ready")),
                    "Message": pick("restarting", "the daemon has stopped and is expected back", ""),
                },
                "ManagerStatus": (has("leader") || has("manager")).then_some(manager),
            });
            Member::of(&serde_json::from_str(&node.to_string()).expect("a node"))
        };
        Swarm { members: nodes.split(' ').map(member).collect(), ..Swarm::default() }
    }

    pub(in crate::upgrade) fn problem(kind: Kind, subject: &str, is_critical: bool) -> Problem {
        Problem { kind, subject: subject.into(), is_critical, text: format!("{kind} {subject}") }
    }

    #[test]
    fn a_swarm_is_unsettled_while_a_node_may_be_restarting() {
        assert!(swarm("a:leader b:manager:unreachable:down c:down").is_settled());
        for nodes in ["a:manager:unreachable", "a:restarting", "a:unknown"] {
            assert!(!swarm(nodes).is_settled(), "{nodes}");
        }
    }

    #[test]
    fn jobs_and_ended_tasks_are_not_counted() {
        let services = r#"[{ "ID": "web", "Spec": { "Mode": { "Global": {} } } },
            { "ID": "job", "Spec": { "Mode": { "ReplicatedJob": {} } } }]"#;
        let task = |service, desired, state| json!({ "ServiceID": service, "DesiredState": desired, "Status": { "State": state } });
        let tasks = json!([
            task("web", "running", "running"),
            task("web", "ready", "ready"),
            task("web", "shutdown", "running"),
            task("job", "complete", "running"),
        ]);
        let services: Vec<Service> = serde_json::from_str(services).expect("services");
        let tasks: Vec<Task> = serde_json::from_str(&tasks.to_string()).expect("tasks");
        let counts = workloads(&services, &tasks).into_values().map(|it| (it.running, it.wanted));
        assert_eq!(Vec::from_iter(counts), [(1, 2)]);
    }
}
