//! Affinity between services: collects the rules of all services, and evaluates them for a demand.
//!
//! A rule that keeps services apart works in both directions: `service.name!=web` keeps the service's tasks away from
//! those of `web`, and those of `web` away from the service's. The rules of other services come from their newest
//! specification. If no service has any rules, this module does no work.
//!
//! The rules and the labels of a deployer's service count only for the deployer's stacks.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::id::ServiceId;
use swarm_proto::v1::{Annotations, Service};
use swarm_store::{Confinement, Delta, Tables};

use crate::affinity::{Affinity, may_refer_to_services};
use crate::demand::Demand;
use crate::node::NodeInfo;
use crate::nodes::{NodeIndex, Nodes};
use crate::refusal::Refusal;
use crate::waiting::Waiting;
use swarm_task_rules::placement::constraint;
use swarm_task_rules::placement::selector::Selector;

/// The affinity rules of all services; derived from their specifications.
#[derive(Debug, Default)]
pub(crate) struct Neighbours {
    /// The rules of each service that has any.
    rules: BTreeMap<ServiceId, Affinity>,
    /// For each selector, the services that must not run beside the selected ones.
    excluders: BTreeMap<Selector, BTreeSet<ServiceId>>,
    /// For each selector, the services that must run beside one of the selected ones.
    dependents: BTreeMap<Selector, BTreeSet<ServiceId>>,
    /// For each label selector, the number of rules that use it and the services with that label.
    labelled: BTreeMap<Selector, (usize, BTreeSet<ServiceId>)>,
    pub(crate) confinement: Confinement,
}

/// The affinity rules that apply to a demand, its own and those of other services, with their selectors resolved to the
/// current services.
#[derive(Debug, Default)]
pub(crate) struct ResolvedAffinity {
    /// Services that it must not run beside, with the refusal to report.
    apart: Vec<(ServiceId, Refusal)>,
    /// For each entry, the node must run one of these services.
    beside: Vec<(Selector, BTreeSet<ServiceId>)>,
    /// For each entry, the node should run one of these services (`true`) or none of them (`false`).
    preferred: Vec<(bool, BTreeSet<ServiceId>)>,
    /// Whether this is the first task of a group that must run together, which chooses the node for all of them.
    pub(crate) is_first: bool,
}

impl Neighbours {
    pub(crate) fn new(tables: &Tables) -> Self {
        let mut neighbours = Self { confinement: Confinement::of(tables), ..Self::default() };
        for service in tables.iter::<Service>() {
            neighbours.set_rules(tables, service);
        }
        neighbours
    }

    /// Updates the rules after a change of a service. Returns whether a waiting task may now have a suitable node.
    pub(crate) fn observe(&mut self, tables: &Tables, delta: &Delta<Service>) -> bool {
        let was_used = !self.rules.is_empty();
        let before = delta.old.as_ref().and_then(|old| self.remove_rules(old));
        if let Some(new) = &delta.new {
            self.set_rules(tables, new);
            self.set_labels(new);
        }
        let Some(old) = &delta.old else { return false };
        let Some(new) = &delta.new else { return was_used };
        before.as_ref() != self.rules.get(&new.id)
            || (was_used && old.annotations() != new.annotations())
    }

    /// Whether waiting tasks may depend on a task of this service.
    pub(crate) fn is_dependency(&self, tables: &Tables, service: &str, waiting: &Waiting) -> bool {
        // Waiting tasks may have an older specification than the rules.
        if self.dependents.is_empty() && waiting.required_neighbours().is_empty() {
            return false;
        }
        let names = tables.get::<Service>(service).and_then(|service| service.annotations());
        names.is_some_and(|names| {
            Selector::of(names).any(|selector| {
                self.dependents.contains_key(&selector)
                    || waiting.required_neighbours().contains_key(&selector)
            })
        })
    }

    /// Resolves the affinity rules that apply to a demand.
    pub(crate) fn resolve(
        &self,
        tables: &Tables,
        nodes: &Nodes,
        demand: &Demand,
    ) -> ResolvedAffinity {
        let mut affinity = ResolvedAffinity::default();
        if self.rules.is_empty() && demand.affinity.is_empty() {
            return affinity;
        }
        let own = &demand.service.service_id;
        for term in &demand.affinity.required {
            let services = self.selected_for(tables, own, &term.services);
            if !term.wanted {
                let refusal = |id: &ServiceId| {
                    if **id == **own {
                        Refusal::ApartFromOwn
                    } else {
                        Refusal::Apart(term.services.to_string())
                    }
                };
                affinity.apart.extend(services.iter().map(|id| (id.clone(), refusal(id))));
            } else if services.contains(&**own) && !is_running_anywhere(nodes, &services, demand) {
                affinity.is_first = true;
            } else {
                affinity.beside.push((term.services.clone(), services));
            }
        }
        for term in &demand.affinity.preferred {
            affinity.preferred.push((term.wanted, self.selected_for(tables, own, &term.services)));
        }
        if let Some(names) = tables.get::<Service>(own).and_then(|service| service.annotations()) {
            self.add_excluders(tables, own, names, &mut affinity);
        }
        affinity
    }

    /// Adds the services whose own rules keep them apart from this one.
    fn add_excluders(
        &self,
        tables: &Tables,
        own: &str,
        names: &Annotations,
        affinity: &mut ResolvedAffinity,
    ) {
        if self.excluders.is_empty() {
            return;
        }
        let excluders: BTreeSet<&ServiceId> = Selector::of(names)
            .filter_map(|selector| self.excluders.get(&selector))
            .flatten()
            .collect();
        for id in excluders
            .into_iter()
            .filter(|id| id.as_str() != own && self.may_affect(tables, id, own))
        {
            let excluder = tables.get::<Service>(id).and_then(|service| service.annotations());
            let name = excluder.map_or_default(|excluder| excluder.name.clone());
            affinity.apart.push((id.clone(), Refusal::ApartBy(name)));
        }
        // Report the services in the order of their names, not of their identifiers.
        affinity.apart.sort_by(|(_, one), (_, other)| one.cmp(other));
    }

    fn may_affect(&self, tables: &Tables, id: &str, other_id: &str) -> bool {
        let both = tables.get::<Service>(id).zip(tables.get::<Service>(other_id));
        both.is_none_or(|(service, other)| self.confinement.may_affect(service, other))
    }

    /// The services that count for a rule of the service `own`.
    fn selected_for(&self, tables: &Tables, own: &str, selector: &Selector) -> BTreeSet<ServiceId> {
        let mut selected = self.selected(tables, selector);
        selected.retain(|id| !selector.is_open_to_all() || self.may_affect(tables, id, own));
        selected
    }

    /// The services that a selector matches.
    fn selected(&self, tables: &Tables, selector: &Selector) -> BTreeSet<ServiceId> {
        if let Selector::Name(name) = selector {
            return tables
                .by_name::<Service>(name)
                .map(|service| service.service_id())
                .into_iter()
                .collect();
        }
        match self.labelled.get(selector) {
            Some((_, services)) => services.clone(),
            // The service of the task no longer has this rule, so it isn't indexed.
            None => with_label(tables, selector),
        }
    }

    fn set_rules(&mut self, tables: &Tables, service: &Service) {
        let Some(rules) = rules(service) else { return };
        for term in &rules.required {
            let index = if term.wanted { &mut self.dependents } else { &mut self.excluders };
            index.entry(term.services.clone()).or_default().insert(service.service_id());
        }
        for term in rules.required.iter().chain(&rules.preferred) {
            if matches!(term.services, Selector::Label(..)) {
                let labelled = self.labelled.entry(term.services.clone());
                labelled.or_insert_with_key(|selector| (0, with_label(tables, selector))).0 += 1;
            }
        }
        self.rules.insert(service.service_id(), rules);
    }

    fn remove_rules(&mut self, service: &Service) -> Option<Affinity> {
        for (_, services) in self.labelled.values_mut() {
            services.remove(&service.id);
        }
        let rules = self.rules.remove(&service.id)?;
        for term in &rules.required {
            let index = if term.wanted { &mut self.dependents } else { &mut self.excluders };
            if let Some(services) = index.get_mut(&term.services) {
                services.remove(&service.id);
                if services.is_empty() {
                    index.remove(&term.services);
                }
            }
        }
        for term in rules.required.iter().chain(&rules.preferred) {
            if let Some((count, _)) = self.labelled.get_mut(&term.services) {
                *count -= 1;
                if *count == 0 {
                    self.labelled.remove(&term.services);
                }
            }
        }
        Some(rules)
    }

    fn set_labels(&mut self, service: &Service) {
        if self.labelled.is_empty() {
            return;
        }
        for selector in service.annotations().into_iter().flat_map(Selector::of) {
            if let Some((_, services)) = self.labelled.get_mut(&selector) {
                services.insert(service.service_id());
            }
        }
    }
}

impl ResolvedAffinity {
    /// Why a node can't take a task because of the other tasks on it.
    pub(crate) fn refusal(&self, demand: &Demand, node: &NodeInfo) -> Option<Refusal> {
        let is_there = |id: &ServiceId| {
            if **id == *demand.service.service_id {
                // A task of the same service that is about to stop is usually the one being replaced.
                demand.rivals_on(node) > 0
            } else {
                node.placed_of(id) > 0
            }
        };
        if let Some((_, refusal)) = self.apart.iter().find(|(id, _)| is_there(id)) {
            return Some(refusal.clone());
        }
        let is_missing =
            |services: &BTreeSet<ServiceId>| services.iter().all(|id| node.active_of(id) == 0);
        let (selector, _) = self.beside.iter().find(|(_, services)| is_missing(services))?;
        Some(Refusal::NotBeside(selector.to_string()))
    }

    /// The number of preferences that a node doesn't meet.
    pub(crate) fn unmet(&self, node: &NodeInfo) -> usize {
        let is_unmet = |(wanted, services): &&(bool, BTreeSet<ServiceId>)| {
            services.iter().any(|id| node.staying_of(id) > 0) != *wanted
        };
        self.preferred.iter().filter(is_unmet).count()
    }

    pub(crate) fn has_preferences(&self) -> bool {
        !self.preferred.is_empty()
    }

    /// The only nodes that can match, if the rules limit them.
    pub(crate) fn candidates(&self, nodes: &Nodes) -> Option<BTreeSet<NodeIndex>> {
        let (_, services) = self.beside.first()?;
        Some(services.iter().flat_map(|id| nodes.with_service(id)).collect())
    }
}

/// The affinity rules in a service's newest specification, if it has any.
fn rules(service: &Service) -> Option<Affinity> {
    let placement = service.placement()?;
    let may_constrain =
        placement.constraints.iter().any(|constraint| may_refer_to_services(constraint));
    if !may_constrain && placement.preferences.is_empty() {
        return None;
    }
    let constraints = constraint::parse(&placement.constraints).unwrap_or_default();
    let affinity = Affinity::new(placement, &constraints);
    (!affinity.is_empty()).then_some(affinity)
}

fn with_label(tables: &Tables, selector: &Selector) -> BTreeSet<ServiceId> {
    let has_label = |service: &Service| {
        service
            .annotations()
            .is_some_and(|annotations| Selector::of(annotations).any(|own| own == *selector))
    };
    let services = tables.iter::<Service>().filter(|service| has_label(service));
    services.map(|service| service.service_id()).collect()
}

/// Whether any of these services has an active task on any node.
/// Tasks on the node that the demand's data leaves don't count if they have to leave too, since they stop only when a
/// successor has another node.
fn is_running_anywhere(nodes: &Nodes, services: &BTreeSet<ServiceId>, demand: &Demand) -> bool {
    services.iter().any(|id| {
        let is_own = **id == *demand.service.service_id;
        let mut hosts = nodes.with_service(id).filter_map(|index| nodes.at(index));
        hosts.any(|info| !demand.policy.volumes.is_left(&info.node, is_own))
    })
}
