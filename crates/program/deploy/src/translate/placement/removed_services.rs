//! Compares what the managers remember of removed services with the volumes that the nodes have.
//!
//! The managers lead a service to the data of a removed one with the same name, whatever its constraints say. A service
//! with another name uses what it finds on its node.

use swarm_client::objects::{Node, NodeId};
use swarm_proto::reports::SlotVolumes;

use super::names_node;
use super::search::mentions;
use crate::site::Site;

/// What the records mean for a volume that no service uses.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The nodes' copies decide.
    Search,
    /// The managers finish a move, wait for the data, or report its loss.
    LeaveToManagers,
    Refuse(String),
}

/// `services` are the names of those that will mount the volume.
pub(super) fn judge(
    site: &Site,
    volume: &str,
    services: &[&str],
    constraints: &[String],
) -> Verdict {
    if !site.nodes_in_use(volume).is_empty() {
        return Verdict::Search;
    }
    if let Some(record) = site.inherited_record(volume, services) {
        return judge_inherited(site, volume, record, constraints);
    }
    if site.has_recorded_copy(volume) {
        return Verdict::Search;
    }
    let problem = site
        .records_of_removed_services(volume)
        .find_map(|record| absence(site, volume, record, constraints));
    problem.map_or(Verdict::Search, Verdict::Refuse)
}

/// The warning that a copy which the services will use may be older than one on a removed node.
pub(super) fn lost_copy(site: &Site, volume: &str) -> Option<String> {
    if !site.nodes_in_use(volume).is_empty() || site.copies(volume).is_empty() {
        return None;
    }
    let mut records = site.records_of_removed_services(volume);
    let service = &records.find(|it| node(site, &it.node_id).is_none())?.removed_service_name;
    Some(format!(
        "{service} last had {volume} on a node that was removed; the copy that is left may be older"
    ))
}

fn judge_inherited(
    site: &Site,
    volume: &str,
    record: &SlotVolumes,
    constraints: &[String],
) -> Verdict {
    let home = node(site, &record.node_id);
    if home.is_some_and(|home| mentions(constraints, "==", home)) {
        return Verdict::LeaveToManagers;
    }
    let copies = site.copies(volume);
    let others = copies.iter().filter(|(id, is_empty)| ***id != record.node_id && !**is_empty);
    // No constraint can name a removed node, so only the choice of another copy needs an answer.
    let is_at_issue = |other: &&Node| home.is_some() || mentions(constraints, "==", other);
    let Some(other) = others.filter_map(|(id, _)| node(site, id)).find(is_at_issue).map(Node::name)
    else {
        let is_found = copies.contains_key(&record.node_id);
        return if is_found { Verdict::Search } else { Verdict::LeaveToManagers };
    };
    let service = &record.removed_service_name;
    let (place, advice) = match home.map(Node::name) {
        Some(home) if site.may_have(&record.node_id, volume) => (
            home.to_owned(),
            format!(
                "to use the copy on {home}, deploy once with the constraint node.hostname=={home}"
            ),
        ),
        Some(home) => (
            format!("{home}, which no longer has it"),
            format!(
                "to start without the data, deploy once with the constraint node.hostname=={home}"
            ),
        ),
        None => (
            "a node that was removed".to_owned(),
            format!("to wait for that node or a restore, remove the constraint for {other}"),
        ),
    };
    Verdict::Refuse(format!(
        "{service} last had {volume} on {place}, and {other} has another copy; {advice}; to use the copy on {other}, \
         rename the service and add the constraint node.hostname=={other}"
    ))
}

/// Why the data may still exist, although its node does not report the volume.
fn absence(
    site: &Site,
    volume: &str,
    record: &SlotVolumes,
    constraints: &[String],
) -> Option<String> {
    let service = &record.removed_service_name;
    let Some(home) = node(site, &record.node_id) else {
        return (!names_node(constraints)).then(|| {
            format!(
                "{service} last had {volume} on a node that was removed; to wait for that node or a restore, deploy the \
                 service under that name; to start with what another node has, add the constraint node.hostname==NAME"
            )
        });
    };
    let renamed = site.renamed_copy(&record.node_id, volume)?;
    Some(format!(
        "the data of {volume} may be in {} on {}, since {service} was removed during a move; deploy the service under \
         that name first, or remove that volume if nothing needs its data",
        renamed.name,
        home.name()
    ))
}

fn node<'a>(site: &'a Site, id: &str) -> Option<&'a Node> {
    site.swarm().node(&NodeId(id.to_owned()))
}
