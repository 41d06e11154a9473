//! Where a volume is, according to the tasks, the slots' records and the nodes' reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_proto::releases::DataNeeds;
use swarm_proto::reports::{NodeReport, Volume};
use swarm_proto::stack::is_within;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::node_status::State;
use swarm_proto::v1::slot_data::Tie;
use swarm_proto::v1::{self, Node, Service, SlotData, Task};
use swarm_slot_copies::leader::located_records;
use swarm_store::{Object as _, Tables};

use crate::options::stack;
use crate::release::Leader;
use crate::task::is_wanted;

/// What the leader knows about the data of one stack.
#[derive(Debug, Default)]
pub struct Facts {
    pub(super) stack: String,
    pub(super) needs: DataNeeds,
    pub(super) nodes: Vec<Arc<Node>>,
    /// Only those of the stack, so that a request reveals nothing about the services of others.
    pub(super) services: Vec<Arc<Service>>,
    pub(super) tasks: Vec<Arc<Task>>,
    pub(super) records: Vec<Record>,
    /// Those of the groups' volumes that are cluster volumes.
    pub(super) cluster_volumes: BTreeSet<String>,
    /// By the IDs of the nodes that are up.
    pub(super) reports: BTreeMap<String, NodeReport>,
}

/// Where a slot has its volumes.
#[derive(Debug)]
pub(super) struct Record {
    pub(super) node_id: String,
    pub(super) volume_names: Vec<String>,
    /// The name of the slot's service, if that was removed. The next service of that name gets the data.
    pub(super) removed_service: Option<String>,
}

impl Facts {
    /// Collects the facts that concern these needs.
    pub fn gather(
        tables: &Tables,
        leader: &dyn Leader,
        stack_name: &str,
        needs: &DataNeeds,
    ) -> Self {
        let services = tables.iter::<Service>();
        let own = services.filter(|service| stack(service.annotations()) == Some(stack_name));
        let services: Vec<_> = own.cloned().collect();
        let tasks = services.iter().flat_map(|service| tables.tasks_by_service(&service.id));
        let wanted: BTreeSet<&String> = needs.groups.iter().flat_map(super::volumes).collect();
        let records = located_records(tables)
            .filter(|data| data.volume_names.iter().any(|name| wanted.contains(name)));
        let up = tables.iter::<Node>().filter(|node| !node.is_down());
        let users = needs.groups.iter().flat_map(|group| &group.users);
        let external = users.flat_map(|user| &user.external_volumes);
        // A deployer must not learn which volumes other stacks have.
        let is_visible = |name: &&String| {
            let is_nested = needs.nested_stacks.iter().any(|nested| is_within(name, nested));
            !needs.is_of_deployer || (is_within(name, stack_name) && !is_nested)
        };
        let names = external.chain(wanted.iter().copied()).filter(is_visible);
        let is_of_cluster = |name: &&String| tables.by_name::<v1::Volume>(name).is_some();
        Self {
            cluster_volumes: names.filter(is_of_cluster).cloned().collect(),
            stack: stack_name.to_owned(),
            needs: needs.clone(),
            nodes: tables.iter::<Node>().cloned().collect(),
            tasks: tasks.cloned().collect(),
            records: records.filter_map(|data| Record::of(tables, data)).collect(),
            reports: up
                .filter_map(|node| Some((node.id.clone(), leader.report(&node.id)?)))
                .collect(),
            services,
        }
    }

    pub(super) fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id).map(|node| &**node)
    }

    pub(super) fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.name() == name).map(|service| &**service)
    }

    /// The tasks of a service that have had a container.
    pub(super) fn started_tasks(&self, service: &Service) -> impl Iterator<Item = &Task> {
        use swarm_proto::v1::task_status::RuntimeStatus::Container;
        let has_started = |task: &&Task| {
            let status = task.status.as_ref().and_then(|status| status.runtime_status.as_ref());
            matches!(status, Some(Container(container)) if !container.container_id.is_empty())
        };
        let own = self.tasks.iter().filter(|task| task.service_id == service.id);
        own.map(|task| &**task).filter(has_started)
    }

    /// The nodes with a volume's current data, by the best evidence that there is: the nodes on which it is in use, or else
    /// those with a copy that has data, or else one with an empty copy.
    pub(super) fn holders(&self, volume: &str) -> BTreeSet<&String> {
        let copies = self.copies(volume);
        let filled = copies.iter().filter(|(_, is_empty)| !**is_empty).map(|(node, _)| *node);
        let recorded = self.records_of_removed_services(volume).map(|(_, record)| &record.node_id);
        // Among empty copies, the scheduler would prefer the one that it remembers.
        let empty = recorded.filter(|node| copies.contains_key(node)).chain(copies.keys().copied());
        let evidence = [self.nodes_in_use(volume), filled.collect(), empty.take(1).collect()];
        evidence.into_iter().find(|nodes| !nodes.is_empty()).unwrap_or_default()
    }

    /// The nodes on which tasks run with a volume, or else those on which the slots of services have it.
    pub(super) fn nodes_in_use(&self, volume: &str) -> BTreeSet<&String> {
        let running = self.tasks.iter().filter(|task| task.is_running() && is_wanted(task));
        let running: BTreeSet<_> =
            running.filter(|task| mounts(task, volume)).map(|task| &task.node_id).collect();
        if !running.is_empty() {
            return running;
        }
        // These are known even while the node is down.
        let tracked = self.records(volume).filter(|record| record.removed_service.is_none());
        tracked.map(|record| &record.node_id).collect()
    }

    /// The nodes that have a volume, and whether it is empty there. A silent node counts if a record names it.
    pub(super) fn copies(&self, volume: &str) -> BTreeMap<&String, bool> {
        let mut copies = BTreeMap::new();
        // A report lists a limited number of volumes, but the client's manager has looked for each one.
        if self.needs.node_volumes.iter().any(|name| name == volume) {
            copies.insert(&self.needs.node_id, false);
        }
        for (node_id, report) in &self.reports {
            let found = report.volumes.iter().find(|listed| listed.name == volume);
            copies.extend(found.map(|listed| (node_id, listed.is_empty)));
        }
        let recorded = self.records(volume).map(|record| &record.node_id);
        let unseen = recorded.filter(|id| self.node(id).is_some_and(|node| self.is_silent(node)));
        copies.extend(unseen.map(|id| (id, false)));
        copies
    }

    /// Whether a node can't say which volumes it has: it is down, or has yet to report to this leader.
    pub(super) fn is_silent(&self, node: &Node) -> bool {
        // Docker Engines never report, and nothing could end the wait for them.
        is_down(node) || (node.is_ours() && !self.reports.contains_key(&node.id))
    }

    /// Whether a volume is still on the node where a removed service last had it.
    pub(super) fn has_recorded_copy(&self, volume: &str) -> bool {
        let copies = self.copies(volume);
        self.records_of_removed_services(volume)
            .any(|(_, record)| copies.contains_key(&record.node_id))
    }

    /// Whether a node has a volume's data, perhaps under the name that it gets at the end of a move.
    pub(super) fn may_have(&self, node_id: &String, volume: &str) -> bool {
        self.copies(volume).contains_key(node_id) || self.renamed_copy(node_id, volume).is_some()
    }

    /// A volume on this node whose name is that of `volume` with a suffix, as a move leaves it.
    pub(super) fn renamed_copy(&self, node_id: &str, volume: &str) -> Option<&Volume> {
        let prefix = format!("{volume}.");
        self.reports.get(node_id)?.volumes.iter().find(|listed| listed.name.starts_with(&prefix))
    }

    /// The record of a removed service that has the name of one of these.
    pub(super) fn inherited_record(
        &self,
        volume: &str,
        services: &[&str],
    ) -> Option<(&str, &Record)> {
        self.records_of_removed_services(volume)
            .find(|(removed, _)| services.iter().any(|name| name.eq_ignore_ascii_case(removed)))
    }

    /// The records of removed services that name a volume, each after the name of its service.
    pub(super) fn records_of_removed_services(
        &self,
        volume: &str,
    ) -> impl Iterator<Item = (&str, &Record)> {
        self.records(volume).filter_map(|record| Some((record.removed_service.as_deref()?, record)))
    }

    /// What a message calls a removed service. A deployer must not learn the names of other stacks' services.
    pub(super) fn shown_service<'a>(&self, service: &'a str) -> &'a str {
        let is_of = |stack: &String| service.starts_with(&format!("{}_", stack.to_lowercase()));
        let is_own = is_of(&self.stack) && !self.needs.nested_stacks.iter().any(is_of);
        if is_own || !self.needs.is_of_deployer { service } else { "a service of another stack" }
    }

    fn records(&self, volume: &str) -> impl Iterator<Item = &Record> {
        self.records
            .iter()
            .filter(move |record| record.volume_names.iter().any(|name| name == volume))
    }
}

impl Record {
    /// A record belongs to the service that has its name now. Without one, it counts only if it ties the slot to a node.
    fn of(tables: &Tables, data: SlotData) -> Option<Self> {
        let (name, _) = data.slot.rsplit_once('.')?;
        let is_removed = tables.by_name::<Service>(name).is_none();
        if data.node_id.is_empty() || (is_removed && data.tie() == Tie::None) {
            return None;
        }
        let removed_service = is_removed.then(|| name.to_owned());
        Some(Self { node_id: data.node_id, volume_names: data.volume_names, removed_service })
    }
}

pub(super) fn mounts(task: &Task, volume: &str) -> bool {
    task.container()
        .is_some_and(|container| container.mounts.iter().any(|mount| mount.source == volume))
}

pub(super) fn name(node: &Node) -> &str {
    if node.hostname().is_empty() { &node.id } else { node.hostname() }
}

pub(super) fn takes_tasks(node: &Node) -> bool {
    !is_down(node) && node.availability() == Availability::Active
}

pub(super) fn is_down(node: &Node) -> bool {
    matches!(node.state(), State::Down | State::Disconnected)
}
