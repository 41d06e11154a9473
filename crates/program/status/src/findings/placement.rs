//! Why no node suits a service: the constraint that fails, or the node that takes no tasks. The constraints are evaluated
//! here, so that stock managers and global services without tasks get the same answer.

use swarm_client::objects::{Availability, Node, Service};
use swarm_proto::v1;
use swarm_task_rules::placement::constraint::{Constraint, Label};

use super::scene::Scene;
use crate::finding::{Finding, listed, quoted};

/// Adds the cause and its fix. `None` if an available node meets all constraints.
pub(super) fn explain(scene: &Scene, service: &Service, finding: &Finding) -> Option<Finding> {
    let all = scene.candidates.get_or_init(|| scene.lists.nodes.iter().map(candidate).collect());
    let mut constraints: Vec<_> = constraints(service).collect();
    // A constraint that no node meets is the cause wherever it stands, so such constraints are tried first.
    constraints
        .sort_by_cached_key(|(_, constraint)| all.iter().any(|node| constraint.matches(node)));
    let mut left: Vec<_> = scene.lists.nodes.iter().zip(all).collect();
    for (text, constraint) in constraints {
        let others =
            if left.len() < all.len() { " together with the other constraints" } else { "" };
        left.retain(|(_, node)| constraint.matches(node));
        if left.is_empty() {
            let reason = format!("no node meets the constraint {text}{others}");
            return Some(unmet(scene, service, finding.clone().because(reason), text));
        }
    }
    let suitable: Vec<&Node> = left.into_iter().map(|(node, _)| node).collect();
    let has_available_node = suitable
        .iter()
        .any(|node| !node.is_down() && node.spec.availability == Availability::Active);
    if suitable.is_empty() || has_available_node {
        return None;
    }
    let states: Vec<_> =
        suitable.iter().map(|node| format!("{} is {}", node.name(), state(node))).collect();
    let finding = finding.clone().because(format!(
        "no suitable node takes tasks: {}",
        listed(states.iter().map(String::as_str))
    ));
    Some(match suitable.iter().find(|node| !node.is_down()) {
        Some(node) => finding
            .remedy(format!("once {} may take tasks again", node.name()), activating(scene, node)),
        None => finding.tentative_if(suitable.iter().any(|node| scene.may_be_rebooting(node))),
    })
}

/// A service with local data is led to the node that has the data, and to no other.
fn unmet(scene: &Scene, service: &Service, mut finding: Finding, constraint: &str) -> Finding {
    let slots = scene.slots.get(&service.id.0).iter();
    let mut with_data =
        slots.filter(|slot| slot.volume_names.iter().any(|name| service.mount_of(name).is_some()));
    let holder = with_data.find_map(|slot| scene.nodes.get(&*slot.node_id));
    let (key, value) =
        constraint.split_once("==").map_or_default(|(key, value)| (key.trim(), value.trim()));
    if key == "node.hostname" {
        finding.reason +=
            &format!("; the nodes are {}", listed(scene.lists.nodes.iter().map(Node::name)));
    }
    if let Some(Label::Node(label)) = Label::parse(key) {
        let command =
            format!("docker node update --label-add {}", quoted(&format!("{label}={value}")));
        finding = match holder {
            Some(node) => finding.remedy(
                format!("to give that label to {}, which has its data", node.name()),
                format!("{command} {}", scene.argument(node)),
            ),
            None => finding.remedy("to give a node that label", format!("{command} NODE")),
        };
    }
    let removal = format!("--constraint-rm {}", quoted(constraint));
    match holder {
        Some(_) => finding.update(
            "to drop the constraint, and run the tasks where their data is",
            &format!("{removal} --label-add swarm.volumes=keep"),
        ),
        None => finding.update("if the service does not need the constraint", &removal),
    }
}

fn state(node: &Node) -> &'static str {
    match node.spec.availability {
        Availability::Drain if !node.is_down() => "drained",
        Availability::Pause if !node.is_down() => "paused",
        _ => "down",
    }
}

/// Whether a global service wants a task on the node.
pub(super) fn suits(service: &Service, node: &Node) -> bool {
    node.spec.availability != Availability::Drain
        && constraints(service).all(|(_, constraint)| constraint.matches(&candidate(node)))
}

/// The command that lets a node take tasks.
pub(super) fn activating(scene: &Scene, node: &Node) -> String {
    format!("docker node update --availability active {}", scene.argument(node))
}

/// The flags with which a service runs on one node only.
pub(super) fn pinning(service: &Service, node: &Node) -> String {
    let excluding =
        constraints(service).filter(|(_, constraint)| !constraint.matches(&candidate(node)));
    let removals: Vec<_> =
        excluding.map(|(text, _)| format!("--constraint-rm {} ", quoted(text))).collect();
    format!(
        "{}--constraint-add {}",
        removals.concat(),
        quoted(&format!("node.hostname=={}", node.name()))
    )
}

/// The flags that remove a service's constraints for a node that is down or was removed. Empty if it has none.
pub(super) fn unpinning(scene: &Scene, service: &Service) -> String {
    let is_met = |constraint: &Constraint| {
        scene.lists.nodes.iter().any(|node| !node.is_down() && constraint.matches(&candidate(node)))
    };
    constraints(service)
        .filter(|(_, constraint)| constraint.names_node() && !is_met(constraint))
        .map(|(text, _)| format!("--constraint-rm {} ", quoted(text)))
        .collect()
}

fn constraints(service: &Service) -> impl Iterator<Item = (&String, Constraint)> {
    let texts = service.spec.task_template.placement.constraints.iter();
    texts.filter_map(|text| Some((text, Constraint::parse(text).ok()?)))
}

/// The fields of a node that constraints read.
fn candidate(node: &Node) -> v1::Node {
    let described = &node.description;
    let role =
        if node.manager_status.is_some() { v1::NodeRole::Manager } else { v1::NodeRole::Worker };
    let annotations = v1::Annotations {
        labels: node.spec.labels.clone().into_iter().collect(),
        ..Default::default()
    };
    let engine = v1::EngineDescription {
        labels: described.engine.labels.clone().into_iter().collect(),
        ..Default::default()
    };
    let platform = v1::Platform {
        os: described.platform.os.clone(),
        architecture: described.platform.architecture.clone(),
    };
    v1::Node {
        id: node.id.0.clone(),
        role: role.into(),
        spec: Some(v1::NodeSpec { annotations: Some(annotations), ..Default::default() }),
        status: Some(v1::NodeStatus { addr: node.status.addr.clone(), ..Default::default() }),
        description: Some(v1::NodeDescription {
            hostname: described.hostname.clone(),
            engine: Some(engine),
            platform: Some(platform),
            ..Default::default()
        }),
        ..Default::default()
    }
}
