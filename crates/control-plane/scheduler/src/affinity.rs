//! Affinity between services: `service.name!=web`, `service.labels.tier==db`.
//!
//! As a constraint, such an expression limits what else may run on the node; as the descriptor of a `spread`
//! preference, it is only a preference. Docker supports neither. A stock manager doesn't know the keys: it places no
//! task with such a constraint, and ignores such a preference. Not here: which services match at the moment and where
//! they run (`neighbours`).

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_proto::v1::placement_preference::Preference;
use swarm_proto::v1::{Placement, Service, Task};
use swarm_store::{Confinement, Tables};

use swarm_task_rules::placement::constraint::{self, Constraint, ParseError};
use swarm_task_rules::placement::selector::{AffinityTerm, Selector};
use swarm_task_rules::placement::{is_active, is_placed};

/// The prefix of all keys that refer to services.
const PREFIX: &str = "service.";

/// All rules of a placement about other services.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Affinity {
    pub(crate) required: Vec<AffinityTerm>,
    /// Chooses among the nodes that fit.
    pub(crate) preferred: Vec<AffinityTerm>,
}

impl Affinity {
    /// The rules in `placement`, whose constraints are already parsed. Malformed preferences are ignored, as Docker
    /// ignores every descriptor that it doesn't know.
    pub(crate) fn new(placement: &Placement, constraints: &[Constraint]) -> Self {
        let preference = |preference: &swarm_proto::v1::PlacementPreference| {
            let Some(Preference::Spread(spread)) = &preference.preference else { return None };
            parse_preference(&spread.spread_descriptor).ok()?
        };
        Self {
            required: constraints.iter().filter_map(Constraint::affinity_term).collect(),
            preferred: placement.preferences.iter().filter_map(preference).collect(),
        }
    }

    /// The services that it must run beside.
    pub(crate) fn required_neighbours(&self) -> impl Iterator<Item = &Selector> {
        self.required.iter().filter(|term| term.wanted).map(|term| &term.services)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.required.is_empty() && self.preferred.is_empty()
    }
}

/// Whether the constraints of a placement refer to other services.
pub fn is_required(placement: &Placement) -> bool {
    let parse = || constraint::parse(&placement.constraints).unwrap_or_default();
    placement.constraints.iter().any(|constraint| may_refer_to_services(constraint))
        && parse().iter().any(|constraint| constraint.affinity_term().is_some())
}

/// Whether the constraints of two placements have the same rules about other services, in any order.
pub fn requires_the_same(one: &Placement, other: &Placement) -> bool {
    if one.constraints == other.constraints {
        return true;
    }
    let required = |placement: &Placement| -> BTreeSet<AffinityTerm> {
        let constraints = constraint::parse(&placement.constraints).unwrap_or_default();
        constraints.iter().filter_map(Constraint::affinity_term).collect()
    };
    required(one) == required(other)
}

/// Whether a task's current node meets the constraints of `placement` on other services. If the task's own service must
/// be there, the task itself counts.
pub fn suits(tables: &Tables, placement: &Placement, task: &Task) -> bool {
    if !placement.constraints.iter().any(|constraint| may_refer_to_services(constraint)) {
        return true;
    }
    let constraints = constraint::parse(&placement.constraints).unwrap_or_default();
    let terms = constraints.iter().filter_map(Constraint::affinity_term);
    let confinement = LazyCell::new(|| Confinement::of(tables));
    let own = tables.get::<Service>(&task.service_id);
    terms.into_iter().all(|term| {
        let is_meant = |service: &Arc<Service>| {
            selects(&term, service)
                && (!term.services.is_open_to_all()
                    || own.is_none_or(|own| confinement.may_affect(service, own)))
        };
        let counts = |other: &&Arc<Task>| {
            is_placed(other)
                && tables.get::<Service>(&other.service_id).is_some_and(is_meant)
                && (term.wanted || other.id != task.id)
                && (is_active(other) || !(term.wanted || other.service_id == task.service_id))
        };
        tables.tasks_by_node(&task.node_id).any(|other| counts(&other)) == term.wanted
    })
}

/// Whether the constraints of `placement` keep the tasks of this service apart from each other.
pub fn keeps_apart(placement: &Placement, service: &Service) -> bool {
    let constraints = constraint::parse(&placement.constraints).unwrap_or_default();
    let mut terms = constraints.iter().filter_map(Constraint::affinity_term);
    terms.any(|term| !term.wanted && selects(&term, service))
}

fn selects(term: &AffinityTerm, service: &Service) -> bool {
    service.annotations().is_some_and(|own| Selector::of(own).any(|own| own == term.services))
}

/// Checks a constraint, or the descriptor of a `spread` preference, if it begins like a condition on services.
/// Everything else is left to Docker's rules.
///
/// # Errors
/// It begins like a condition on services but is malformed.
pub fn check(descriptor: &str) -> Result<(), ParseError> {
    parse_preference(descriptor).map(|_| ())
}

fn parse_preference(descriptor: &str) -> Result<Option<AffinityTerm>, ParseError> {
    if !may_refer_to_services(descriptor) {
        return Ok(None);
    }
    let term = Constraint::parse(descriptor)?.affinity_term();
    let key = || descriptor.split(['=', '!']).next().unwrap_or_default().trim().to_owned();
    term.map(Some).ok_or_else(|| ParseError::Key(key()))
}

/// Whether an expression may refer to services: a cheap check before parsing.
pub(crate) fn may_refer_to_services(expression: &str) -> bool {
    let head = expression.trim_start().as_bytes().get(..PREFIX.len());
    head.is_some_and(|head| head.eq_ignore_ascii_case(PREFIX.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_preference_is_a_docker_descriptor_or_a_condition_on_services() {
        for (descriptor, expect) in [
            ("node.labels.zone", Ok(None)),
            ("anything at all", Ok(None)),
            ("service", Ok(None)),
            ("service.name!=Web", Ok(Some((Selector::name("web"), false)))),
            ("Service.Name == web", Ok(Some((Selector::name("web"), true)))),
            ("service.labels.tier==DB", Ok(Some((Selector::label("tier", "db"), true)))),
            ("service.name", Err("constraint expected one operator from ==, !=")),
            ("service.nam!=web", Err("key 'service.nam' is invalid")),
            ("service.labels.!=web", Err("key 'service.labels.' is invalid")),
            ("service.name==", Err("value '' is invalid")),
        ] {
            let parsed = parse_preference(descriptor)
                .map(|term| term.map(|term| (term.services, term.wanted)))
                .map_err(|error| error.to_string());
            assert_eq!(parsed, expect.map_err(str::to_owned), "{descriptor}");
        }
    }

    #[test]
    fn constraints_on_services_are_recognised() {
        for (constraints, expect) in [
            (&[][..], false),
            (&["node.labels.service.name==x"], false),
            (&["service.id==x"], false),
            (&["node.role==worker", " service.name != web"], true),
        ] {
            let constraints = constraints.iter().map(|text| (*text).to_owned()).collect();
            let placement = Placement { constraints, ..Placement::default() };
            assert_eq!(is_required(&placement), expect, "{placement:?}");
        }
    }
}
