//! Decides what a change of the daemon means for a swarm, and what must be done for each service. Pure.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use swarm_client::objects::{Availability, Node, NodeId, Service, ServiceId, UpdateState};
use swarm_takeover::Side;

use crate::survey::{Survey, side_of};

/// What will happen.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// The nodes that have yet to change, in the best order.
    pub(crate) order: Vec<String>,
    /// What the user should know first.
    pub(crate) warnings: Vec<String>,
    /// Why this node can't change now.
    pub(crate) obstacles: Vec<String>,
    /// The services that have a task on this node.
    pub(crate) tenants: Vec<Tenant>,
    /// The TCP ports of ingress that lead to tasks, if clients can turn to another node.
    pub(crate) ports: BTreeSet<u32>,
}

/// A service with a task on this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tenant {
    pub(crate) id: ServiceId,
    pub(crate) name: String,
    /// The number of its running tasks, in the whole swarm.
    pub(crate) running: usize,
    pub(crate) care: Care,
}

impl Tenant {
    /// Whether it has lost our constraint, and has a task on another node than the one with its data.
    pub(crate) fn has_strayed(&self, survey: &Survey, home: &NodeId) -> bool {
        let mut nodes = survey.tasks_of(&self.id).iter().map(|task| &task.node_id);
        self.care == Care::Pinned && nodes.any(|node| !node.0.is_empty() && node != home)
    }
}

/// What keeps a drain from harming a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Care {
    /// Its tasks move as in any drain.
    Moves,
    /// It is global, so its task here stops until the node is back.
    Waits,
    /// Its only task has data here. A constraint keeps it from starting elsewhere without the data.
    Pinned,
    /// All of its replicas are here. One more starts elsewhere before they stop.
    Raised { replicas: usize },
}

impl Care {
    /// Whether the service's spec is changed, and must be changed back.
    pub(crate) fn changes_spec(self) -> bool {
        matches!(self, Self::Pinned | Self::Raised { .. })
    }
}

/// Brings the tenants of an earlier plan up to date. A change of a spec that it has planned may have been made.
pub(crate) fn merge(earlier: &mut Vec<Tenant>, present: Vec<Tenant>) {
    for tenant in present {
        match earlier.iter_mut().find(|it| it.id == tenant.id) {
            Some(known) if known.care.changes_spec() => {}
            Some(known) => *known = tenant,
            None => earlier.push(tenant),
        }
    }
}

impl Plan {
    pub(crate) fn of(survey: &Survey, own: &NodeId, to: Side) -> Self {
        let mut plan = Self { order: order(survey, to), ..Self::default() };
        if survey.nodes.iter().any(|node| node.manager_status.is_some() && must_change(node, to)) {
            plan.check_managers(survey, own);
        }
        for node in &survey.nodes {
            plan.check_node(node, to);
        }
        for network in survey.networks.iter().filter(|network| network["Scope"] == "swarm") {
            plan.check_network(network, to);
        }
        for service in &survey.services {
            plan.check_service(survey, service, own, to);
        }
        let is_paused =
            |node: &Node| node.id == *own && node.spec.availability == Availability::Pause;
        if !plan.tenants.is_empty() && survey.nodes.iter().any(is_paused) {
            plan.obstacles.push(
                "this node is paused, so its tasks could not return; make it active, or drain it"
                    .to_owned(),
            );
        }
        if survey.nodes.len() > 1 {
            let serving =
                survey.services.iter().filter(|it| survey.running(&it.id).next().is_some());
            let ports = serving.flat_map(|service| &service.endpoint.ports);
            let ingress = ports.filter(|port| port.protocol == "tcp" && port.mode != "host");
            plan.ports = ingress.map(|port| port.published).filter(|port| *port != 0).collect();
        }
        plan
    }

    fn check_managers(&mut self, survey: &Survey, own: &NodeId) {
        let managers @ Managers { all, reachable } = Managers::of(survey);
        if let Some(obstacle) = threat_to_quorum(survey, own) {
            self.obstacles.push(obstacle);
        } else if !managers.can_spare_one() {
            self.warnings.push(format!(
                "the swarm has no quorum while a manager changes its daemon ({reachable} of {all} reachable): tasks on other nodes keep running, but nothing can be changed"
            ));
        }
    }

    fn check_node(&mut self, node: &Node, to: Side) {
        let name = node.name();
        let labels = &node.description.engine.labels;
        if !must_change(node, to) {
            return;
        }
        if !is_linux(node) {
            self.warnings.push(format!("node {name} does not run Linux, and keeps dockerd"));
        } else if node.is_down() {
            self.warnings.push(format!("node {name} is down"));
        } else if !labels.is_empty() {
            let labels: Vec<String> =
                labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
            let file =
                if to == Side::Ours { "/etc/swarm/daemon.json" } else { "/etc/docker/daemon.json" };
            self.warnings.push(format!(
                "node {name} has the engine labels {}: its {file} needs them too",
                labels.join(", ")
            ));
        }
    }

    fn check_network(&mut self, network: &Value, to: Side) {
        let name = text(&network["Name"]);
        let driver = text(&network["Driver"]);
        let ipam = text(&network["IPAM"]["Driver"]);
        if driver == "overlay" && network["EnableIPv6"] == true {
            self.warnings.push(format!("network {name} has IPv6: its tasks on different daemons can't reach each other until all nodes have changed"));
        }
        if network["Options"].get("encrypted").is_some() {
            self.warnings.push(format!("network {name} is encrypted: while the swarm has both daemons, its tasks need ESP in each node's kernel and firewall"));
        }
        let is_known = ["overlay", "bridge", "host", "null", "macvlan", "ipvlan"].contains(&driver)
            && ["", "default"].contains(&ipam);
        if to == Side::Ours && !is_known {
            self.warnings.push(format!("network {name} needs a network plugin, which is not supported: its tasks run on dockerd only"));
        }
    }

    fn check_service(&mut self, survey: &Survey, service: &Service, own: &NodeId, to: Side) {
        let name = &service.spec.name;
        let template = &service.spec.json()["TaskTemplate"];
        let mut warn = |what: &str| self.warnings.push(format!("service {name} {what}"));
        match (to, own_features(service, template).join(", ")) {
            (Side::Dockerd, features) if !features.is_empty() => {
                warn(&format!("uses what Docker lacks: {features}"))
            }
            (Side::Ours, _) if template["Runtime"] == "plugin" => {
                warn("installs a plugin, which is not supported")
            }
            _ => {}
        }
        let nodes: Vec<&NodeId> = survey
            .tasks_of(&service.id)
            .iter()
            .map(|task| &task.node_id)
            .filter(|id| !id.0.is_empty())
            .collect();
        let changes = |id: &&NodeId| {
            *id == own || survey.nodes.iter().any(|node| node.id == **id && must_change(node, to))
        };
        if service.job_status.is_some() || !nodes.iter().any(changes) {
            return;
        }
        let home = survey.nodes.iter().find(|node| node.id == *nodes[0]).map_or("", Node::name);
        let has_data = has_local_data(template);
        let is_tied = service.spec.labels.contains_key("swarm.volumes") || names_its_node(template);
        let care = match service.spec.mode.replicated.as_ref().map(|mode| mode.replicas) {
            None => Care::Waits,
            Some(1) if has_data => {
                warn(&format!("has one replica with local data, and pauses while {home} changes"));
                if is_tied { Care::Moves } else { Care::Pinned }
            }
            Some(1) if !is_tied => {
                warn("has one replica, and pauses while it moves");
                Care::Moves
            }
            Some(_) if is_tied && nodes.iter().all(|node| *node == nodes[0]) => {
                warn(&format!("runs on one node only, and pauses while {home} changes"));
                Care::Moves
            }
            Some(replicas) => {
                if has_data {
                    warn("has local data, which stays behind if a replica moves to another node");
                }
                if nodes.iter().all(|node| *node == own) {
                    Care::Raised { replicas }
                } else {
                    Care::Moves
                }
            }
        };
        if nodes.contains(&own) {
            if matches!(
                service.update_status.state,
                UpdateState::Updating | UpdateState::RollbackStarted
            ) {
                self.obstacles
                    .push(format!("service {name} is being updated; wait until that has ended"));
            }
            if care != Care::Waits && template["RestartPolicy"]["Condition"] == "none" {
                self.obstacles.push(format!("service {name} would not start again; change its restart condition, or remove it"));
            }
            self.tenants.push(Tenant {
                id: service.id.clone(),
                name: name.clone(),
                running: survey.running(&service.id).count(),
                care,
            });
        }
    }
}

/// The numbers of a swarm's managers.
#[derive(Clone, Copy)]
struct Managers {
    all: usize,
    reachable: usize,
}

impl Managers {
    fn of(survey: &Survey) -> Self {
        let managers = || survey.nodes.iter().filter(|node| node.manager_status.is_some());
        let reachable = managers().filter(|node| !node.is_unreachable_manager()).count();
        Self { all: managers().count(), reachable }
    }

    fn can_spare_one(self) -> bool {
        self.reachable > self.all / 2 + 1
    }
}

/// Why this manager must not stop: another one is away, and the quorum needs one of them.
pub(crate) fn threat_to_quorum(survey: &Survey, own: &NodeId) -> Option<String> {
    let votes = |node: &Node| node.manager_status.is_some() && !node.is_unreachable_manager();
    let lost = survey.nodes.iter().find(|node| node.is_unreachable_manager())?;
    let is_needed = survey.nodes.iter().any(|node| node.id == *own && votes(node))
        && !Managers::of(survey).can_spare_one();
    is_needed.then(|| format!(
        "manager {} is unreachable, so the swarm would lose its quorum; bring it back or demote it",
        lost.name()
    ))
}

/// Workers first, since they are the easiest to give back. The leader comes last, which needs the fewest elections.
fn order(survey: &Survey, to: Side) -> Vec<String> {
    let mut nodes: Vec<&Node> =
        survey.nodes.iter().filter(|node| must_change(node, to) && is_linux(node)).collect();
    let rank = |node: &Node| node.manager_status.as_ref().map(|status| status.leader);
    nodes.sort_by_key(|node| (rank(node), node.name()));
    let role = |node| match rank(node) {
        None => "worker",
        Some(false) => "manager",
        Some(true) => "leader",
    };
    nodes.into_iter().map(|node| format!("{} ({})", node.name(), role(node))).collect()
}

fn must_change(node: &Node, to: Side) -> bool {
    side_of(&node.description.engine.engine_version) != to
}

fn is_linux(node: &Node) -> bool {
    ["", "linux"].contains(&node.description.platform.os.as_str())
}

/// Whether a task writes to a named local volume or to a directory of its node.
fn has_local_data(template: &Value) -> bool {
    list(&template["ContainerSpec"]["Mounts"]).any(|mount| {
        let source = text(&mount["Source"]);
        let driver = &mount["VolumeOptions"]["DriverConfig"];
        let is_local = match text(&mount["Type"]) {
            "bind" => source.rsplit('.').next() != Some("sock"),
            "" | "volume" => {
                !source.is_empty()
                    && ["", "local"].contains(&text(&driver["Name"]))
                    && !text(&driver["Options"]["o"]).contains("addr=")
            }
            _ => false,
        };
        is_local && mount["ReadOnly"] != true
    })
}

fn names_its_node(template: &Value) -> bool {
    constraints(template).any(|constraint| {
        constraint
            .split_once("==")
            .is_some_and(|(key, _)| ["node.id", "node.hostname"].contains(&key.trim()))
    })
}

/// The labels and constraints that only our managers or nodes know.
fn own_features<'a>(service: &'a Service, template: &'a Value) -> Vec<&'a str> {
    let labels = service.spec.labels.keys().map(String::as_str);
    let own =
        labels.filter(|label| label.starts_with("swarm.") && !label.starts_with("swarm.cronjob"));
    let is_docker = |constraint: &&str| {
        ["node.", "engine."].iter().any(|key| constraint.trim().to_lowercase().starts_with(key))
    };
    own.chain(constraints(template).filter(|constraint| !is_docker(constraint))).collect()
}

fn constraints(template: &Value) -> impl Iterator<Item = &str> {
    list(&template["Placement"]["Constraints"]).map(text)
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
