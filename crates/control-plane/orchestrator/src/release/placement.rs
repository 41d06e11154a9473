//! Keeps the services of a release with their data. Compose has one machine, so its files never say what must run where.
//!
//! A client names the groups of services that share data. A group gets one of three answers:
//!
//! - A *pin*, if the swarm can't move what it mounts. That is a lasting constraint.
//! - A *first node*, if its volumes exist but its slots don't know them yet. The scheduler starts the tasks there.
//! - Nothing, if its slots or its own constraints lead it to the data, or if there is no data yet.
//!
//! A group that could start on an empty or outdated volume is refused.

mod facts;
mod jobs;
mod pin;
mod removed_services;
mod search;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use swarm_base::log::shown;
use swarm_proto::releases::{DataGroup, DataPlacement, DataUser, ServiceContent};
use swarm_proto::v1::Node;
use swarm_task_rules::labels::features::group::GROUP;
use swarm_task_rules::placement::constraint::Constraint;

use super::{Refusal, name_of};
pub use facts::Facts;
use facts::name;

/// How a pin begins.
pub const ON_NODE: &str = "node.id==";
/// The refusals travel in a header of gRPC, and the warnings stay in the release's record.
const NOTES_MAX: usize = 8;
const NOTE_CHARS_MAX: usize = 700;

/// Where the services of a release go.
#[derive(Debug, Default)]
pub struct Decision {
    /// One for each service that gets a pin or a first node.
    pub placements: Vec<DataPlacement>,
    /// What the user should know.
    pub warnings: Vec<String>,
}

/// Collects what the user must know, so that one run names several obstacles.
struct Notes<'a> {
    stack: &'a str,
    warnings: Vec<String>,
    refusals: Vec<String>,
}

/// Whether the decision depends on the nodes' reports, which must then be newer than the request.
pub fn needs_reports(facts: &Facts) -> bool {
    let mut open =
        facts.needs.groups.iter().filter(|group| search::newcomer(facts, group).is_some());
    open.any(|group| volumes(group).into_iter().any(|volume| facts.nodes_in_use(volume).is_empty()))
}

/// Places all groups.
///
/// # Errors
/// Why some of them can't run with their data, with the ways out.
pub fn decide(facts: &Facts) -> Result<Decision, Refusal> {
    let mut notes = Notes { stack: &facts.stack, warnings: Vec::new(), refusals: Vec::new() };
    let mut placements = Vec::new();
    for group in &facts.needs.groups {
        let Some(node_id) = place(facts, group, &mut notes) else { continue };
        placements.extend(group.users.iter().map(|user| DataPlacement {
            service: user.service.clone(),
            node_id: node_id.clone(),
            node_name: facts.node(&node_id).map_or(node_id.as_str(), name).to_owned(),
            is_pinned: group.needs_pin,
        }));
    }
    if !notes.refusals.is_empty() {
        let lines = notes.refusals.join("\n  ");
        return Err(Refusal(format!("the stack can't run as it is:\n  {lines}")));
    }
    Ok(Decision { placements, warnings: notes.warnings })
}

impl Decision {
    /// Gives a service its pin or its first node.
    ///
    /// # Errors
    /// If the service would get a pin although its placement must stay as it is.
    pub fn apply(&self, service: &mut ServiceContent) -> Result<(), Refusal> {
        let spec = service.spec.get_or_insert_default();
        let Some(placement) =
            self.placements.iter().find(|placement| placement.service == name_of(spec))
        else {
            return Ok(());
        };
        if !placement.is_pinned {
            if !service.keeps_placement {
                service.first_node_id.clone_from(&placement.node_id);
            }
            return Ok(());
        }
        service.is_pinned = true;
        let task = spec.task.get_or_insert_default();
        let constraints = &mut task.placement.get_or_insert_default().constraints;
        let pin = format!("{ON_NODE}{}", placement.node_id);
        if constraints.contains(&pin) {
            return Ok(());
        }
        if service.keeps_placement {
            return Err(Refusal(format!(
                "access denied: {} would be tied to {}, and only an admin may change where it runs",
                placement.service, placement.node_name
            )));
        }
        // Version 0.3.0 has the pin in this place.
        let of_group = format!("service.labels.{GROUP}==");
        let place = constraints.iter().position(|text| text.starts_with(&of_group));
        constraints.insert(place.unwrap_or(constraints.len()), pin);
        Ok(())
    }
}

/// Whether one of these constraints asks for a single node.
pub fn names_node(constraints: &[String]) -> bool {
    constraints
        .iter()
        .any(|text| Constraint::parse(text).is_ok_and(|constraint| constraint.names_node()))
}

/// The ID of the group's pinned or first node.
fn place(facts: &Facts, group: &DataGroup, notes: &mut Notes<'_>) -> Option<String> {
    for user in &group.users {
        let names = user.volumes.iter().chain(&user.external_volumes);
        for name in names.filter(|name| facts.cluster_volumes.contains(*name)) {
            let problem = "is a cluster volume, and would be mounted as an empty local one";
            notes.refuse(
                user,
                &format!("{name} {problem}; an admin can mount it with \"type: cluster\""),
            );
        }
    }
    let holder = search::find_data(facts, group, notes);
    if !group.needs_pin {
        jobs::check(facts, group, &group.constraints, notes);
        let holder = holder.or_else(|| search::untracked_node(facts, group));
        return holder.filter(|_| !names_node(&group.constraints));
    }
    let node_id = holder.unwrap_or_else(|| pin::home(facts, group).to_owned());
    pin::check(facts, group, &node_id, notes);
    jobs::check(facts, group, &[format!("{ON_NODE}{node_id}")], notes);
    Some(node_id)
}

fn volumes(group: &DataGroup) -> BTreeSet<&String> {
    group.users.iter().flat_map(|user| &user.volumes).collect()
}

/// The names of the services that mount a volume.
fn users_of<'a>(group: &'a DataGroup, volume: &String) -> Vec<&'a str> {
    let users = group.users.iter().filter(|user| user.volumes.contains(volume));
    users.map(|user| user.service.as_str()).collect()
}

/// Whether one of the constraints compares the node's ID or name with this operator.
fn mentions(constraints: &[String], operator: &str, node: &Node) -> bool {
    let mut values = constraints
        .iter()
        .filter_map(|text| text.split_once(operator))
        .map(|(_, value)| value.trim());
    values.any(|value| value == node.id || value.eq_ignore_ascii_case(name(node)))
}

impl Notes<'_> {
    fn warn(&mut self, user: &DataUser, text: &str) {
        let note = self.note(user, text);
        add(&mut self.warnings, note);
    }

    fn refuse(&mut self, user: &DataUser, text: &str) {
        let note = self.note(user, text);
        add(&mut self.refusals, note);
    }

    /// A note begins with the place in the Compose file.
    fn note(&self, user: &DataUser, text: &str) -> String {
        let key = user.service.trim_prefix(&format!("{}_", self.stack));
        shown(&format!("services.{key}.volumes: {text}"), NOTE_CHARS_MAX)
    }
}

fn add(notes: &mut Vec<String>, note: String) {
    if notes.len() < NOTES_MAX && !notes.contains(&note) {
        notes.push(note);
    }
}
