//! Keeps the records of all overlay networks equal to the store's tables, looking only at the objects that changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_proto::endpoints::endpoint_record::State;
use swarm_proto::id::{NetworkId, NodeId, ServiceId, TaskId};
use swarm_proto::network::VXLAN_PORT;
use swarm_proto::v1::{Network, Node, Service, Task};
use swarm_store::{Confinement, Tables};
use swarm_task_rules::endpoints::{endpoint_state, places};

use super::network::NetworkTable;
use super::peers::Peers;
use super::stock::StockEngines;
use super::touched::Touched;
use super::{records, slot_names};

/// The records that followers get.
#[derive(Debug, Default)]
pub(super) struct Directory {
    /// The number of the last round.
    pub(super) sequence: u64,
    pub(super) vxlan_port: u32,
    pub(super) peers: Peers,
    pub(super) stock_engines: StockEngines,
    /// The networks that have records.
    pub(super) networks: BTreeMap<NetworkId, NetworkTable>,
    /// The nodes that have endpoints.
    members: BTreeMap<NodeId, Member>,
    /// The networks on which each service has a record.
    services: BTreeMap<ServiceId, BTreeSet<NetworkId>>,
    /// The services that wait for each overlay network that has no subnet yet.
    awaited: BTreeMap<NetworkId, BTreeSet<ServiceId>>,
    /// The ingress network in the store.
    ingress: Option<NetworkId>,
    /// The ingress networks that have records. A removed one stays until its tasks have ended.
    for_all: BTreeSet<NetworkId>,
    confinement: Confinement,
}

#[derive(Debug, Default)]
struct Member {
    tasks: BTreeMap<TaskId, (Arc<Task>, State)>,
    networks: BTreeSet<NetworkId>,
}

/// What a round changed.
#[derive(Debug, Default)]
pub(super) struct Round {
    /// The networks whose records changed.
    pub(super) changed: BTreeSet<NetworkId>,
    /// Nodes that have a new frame, even if they follow none of those networks.
    pub(super) woken: BTreeSet<NodeId>,
    /// The networks that lost an address or a serving endpoint, each with the tasks that must wait for its followers.
    pub(super) withdrawals: BTreeMap<NetworkId, Vec<Arc<Task>>>,
    /// The nodes that went down or were removed.
    pub(super) lost: Vec<NodeId>,
    /// The tasks that have ended.
    pub(super) ended: Vec<Arc<Task>>,
}

impl Directory {
    /// Runs a round. Networks that became empty stay until [`Directory::drop_unused`].
    pub(super) fn update(&mut self, tables: &Tables, mut touched: Touched) -> Round {
        // Following the store's version keeps the sequences of different terms apart.
        self.sequence = tables.version().max(self.sequence + 1);
        let mut round = Round::default();
        if touched.is_everything {
            self.touch_everything(tables, &mut touched);
        }
        if touched.is_everything || touched.has_users {
            self.confinement = Confinement::of(tables);
            touched.services.extend(self.services.keys().cloned());
        }
        self.update_nodes(tables, &mut touched, &mut round);
        self.update_networks(tables, &mut touched, &mut round);
        for (node_id, task_id) in std::mem::take(&mut touched.tasks) {
            self.update_task(tables, &node_id, task_id, &mut touched, &mut round);
        }
        for service_id in &touched.services {
            self.update_service(tables, service_id, &mut round);
        }
        round
    }

    /// Adds every task that drains to the round, and every network, as if they had just changed.
    pub(super) fn repeat_withdrawals(&self, round: &mut Round) {
        round.withdrawals = self.networks.keys().map(|id| (id.clone(), Vec::new())).collect();
        for (task, endpoints) in self.members.values().flat_map(|member| member.tasks.values()) {
            if *endpoints == State::Draining && task.is_running() {
                round.hold(task);
            }
        }
    }

    /// Forgets those of the networks that have no records.
    pub(super) fn drop_unused(&mut self, network_ids: &BTreeSet<NetworkId>) {
        for id in network_ids {
            if self.networks.get(id).is_some_and(NetworkTable::is_empty) {
                self.networks.remove(id);
                self.for_all.remove(id);
            }
        }
    }

    /// The nodes that follow a network.
    pub(super) fn followers(&self, network_id: &str) -> Box<dyn Iterator<Item = &NodeId> + '_> {
        if self.for_all.contains(network_id) {
            return Box::new(self.peers.node_ids());
        }
        Box::new(self.networks.get(network_id).into_iter().flat_map(NetworkTable::members))
    }

    /// The networks that a node with a number follows.
    pub(super) fn networks_of(&self, node_id: &str) -> BTreeSet<NetworkId> {
        let own = self.members.get(node_id).into_iter().flat_map(|member| &member.networks);
        own.chain(&self.for_all).cloned().collect()
    }

    /// The node's tasks that have endpoints, as the last round saw them.
    pub(super) fn tasks_of(&self, node_id: &str) -> impl Iterator<Item = &Arc<Task>> {
        let tasks = self.members.get(node_id).into_iter().flat_map(|member| member.tasks.values());
        tasks.map(|(task, _)| task)
    }

    fn touch_everything(&self, tables: &Tables, touched: &mut Touched) {
        touched.nodes.extend(self.peers.node_ids().chain(self.stock_engines.node_ids()).cloned());
        touched.nodes.extend(tables.iter::<Node>().map(|node| node.id.as_str().into()));
        touched.networks.extend(self.ingress.clone());
        touched.networks.extend(tables.iter::<Network>().map(|network| network.network_id()));
        touched.services.extend(self.services.keys().cloned());
        touched.services.extend(tables.iter::<Service>().map(|service| (&*service.id).into()));
        let published = self.members.keys().flat_map(|node_id| self.tasks_of(node_id));
        published.chain(tables.iter::<Task>()).for_each(|task| touched.add_task(task));
    }

    fn update_nodes(&mut self, tables: &Tables, touched: &mut Touched, round: &mut Round) {
        let port = tables.cluster().map_or(VXLAN_PORT, |cluster| cluster.vxlan_port());
        let mut concerns_all = std::mem::replace(&mut self.vxlan_port, port) != port;
        let links = tables.cluster().map_or_default(|cluster| cluster.link_encryption());
        if std::mem::replace(&mut self.peers.link_encryption, links) != links {
            touched.nodes.extend(self.peers.node_ids().cloned());
        }
        let stock_version = self.stock_engines.version;
        for node_id in std::mem::take(&mut touched.nodes) {
            let before = self.peers.standing(&node_id);
            let node = tables.get::<Node>(&node_id).map(Arc::as_ref);
            self.stock_engines.set(&node_id, node);
            concerns_all |= self.peers.set(self.sequence, &node_id, node);
            if self.peers.standing(&node_id) == before {
                continue;
            }
            tables.tasks_by_node(&node_id).for_each(|task| touched.add_task(task));
            if !self.peers.is_live(&node_id) {
                round.lost.push(node_id.clone());
            }
            round.woken.insert(node_id);
        }
        if stock_version != self.stock_engines.version {
            round.woken.extend(self.peers.node_ids().cloned());
        }
        if concerns_all {
            round.woken.extend(self.members.keys().cloned());
            round.changed.extend(self.for_all.iter().cloned());
        }
    }

    fn update_networks(&mut self, tables: &Tables, touched: &mut Touched, round: &mut Round) {
        let ingress = self.ingress.clone();
        for id in std::mem::take(&mut touched.networks) {
            touched.services.extend(self.awaited.remove(&id).into_iter().flatten());
            // The tasks of a removed network keep its last definition.
            let Some(network) = usable_network(tables, &id) else {
                self.ingress.take_if(|ingress| *ingress == id);
                continue;
            };
            if network.is_ingress() {
                self.ingress = Some(id.clone());
            }
            let table = self.networks.get_mut(&id);
            if table.is_some_and(|table| table.define(self.sequence, network)) {
                round.changed.insert(id);
            }
        }
        if self.ingress != ingress {
            touched.services.extend(tables.iter::<Service>().map(|service| (&*service.id).into()));
        }
    }

    fn update_task(
        &mut self,
        tables: &Tables,
        node_id: &NodeId,
        task_id: TaskId,
        touched: &mut Touched,
        round: &mut Round,
    ) {
        let stored = tables.get::<Task>(&task_id).filter(|task| task.node_id == **node_id);
        let new = stored
            .zip(self.peers.standing(node_id))
            .and_then(|(task, node)| Some((task, node, endpoint_state(task, node.is_serving)?)));
        let old = self.members.get_mut(node_id).and_then(|member| member.tasks.remove(&task_id));
        let mut endpoints = BTreeMap::new();
        if let Some((task, before)) = &old {
            endpoints.extend(places(task).map(|at| ((at.network.id.as_str(), at.address), None)));
            if stored.is_some_and(|task| task.has_ended()) {
                round.ended.push(task.clone());
            } else if *before == State::Serving && new.is_none_or(|(.., now)| now != *before) {
                round.hold(task);
            }
        }
        if let Some((task, node, state)) = new {
            for at in places(task) {
                self.open(usable_network(tables, &at.network.id).unwrap_or(at.network));
                let record = records::endpoint(task, &at, node, state);
                endpoints.insert((at.network.id.as_str(), at.address), Some(record));
            }
        }
        let service_id = new.map(|(task, ..)| task).or(old.as_ref().map(|(task, _)| task));
        let Some(service_id) = service_id.map(|task| task.service_id.as_str()) else { return };
        let member = self.members.entry(node_id.clone()).or_default();
        member.tasks.extend(new.map(|(task, _, state)| (task_id.clone(), (task.clone(), state))));
        for ((network_id, address), record) in endpoints {
            let Some(table) = self.networks.get_mut(network_id) else { continue };
            let had_service = table.has_endpoints_of(service_id);
            if record.is_none() {
                round.withdrawals.entry(network_id.into()).or_default();
            }
            if !table.set_endpoint(self.sequence, node_id, (address, task_id.clone()), record) {
                continue;
            }
            round.changed.insert(network_id.into());
            if table.has_member(node_id) {
                member.networks.insert(network_id.into());
            } else {
                member.networks.remove(network_id);
                round.woken.insert(node_id.clone());
            }
            if !service_id.is_empty() && table.has_endpoints_of(service_id) != had_service {
                self.services.entry(service_id.into()).or_default().insert(network_id.into());
                touched.services.insert(service_id.into());
            }
        }
        if member.tasks.is_empty() {
            self.members.remove(node_id);
        }
    }

    fn update_service(&mut self, tables: &Tables, id: &ServiceId, round: &mut Round) {
        let service = tables.get::<Service>(id).map(Arc::as_ref);
        let ingress = self.ingress.clone();
        let wanted = service.map(|service| records::networks_of(service, ingress.as_deref()));
        let wanted = wanted.unwrap_or_default();
        let mut networks = self.services.remove(id).unwrap_or_default();
        for network in wanted.iter().filter_map(|id| tables.get::<Network>(id)) {
            if usable_network(tables, &network.id).is_some() {
                self.open(network);
                networks.insert(network.network_id());
            } else if network.is_overlay() {
                self.awaited.entry(network.network_id()).or_default().insert(id.clone());
            }
        }
        let slots = service.filter(|_| !networks.is_empty()).map(|it| slot_names::of(tables, it));
        let slots = slots.unwrap_or_default();
        networks.retain(|network_id| {
            let Some(table) = self.networks.get_mut(network_id) else { return false };
            let is_here = wanted.contains(network_id.as_str()) || table.has_endpoints_of(id);
            let new = is_here.then(|| {
                records::service(id, service, &slots, table.definition(), &self.confinement)
            });
            let old = table.service(id);
            if old != new.as_ref() {
                let kept = new.as_ref().map(|record| record.virtual_ip);
                if old.is_some_and(|old| old.virtual_ip != 0 && Some(old.virtual_ip) != kept) {
                    round.withdrawals.entry(network_id.clone()).or_default();
                }
                table.set_service(self.sequence, id, new);
                round.changed.insert(network_id.clone());
            }
            is_here
        });
        if !networks.is_empty() {
            self.services.insert(id.clone(), networks);
        }
    }

    /// Makes sure that the network has a table.
    fn open(&mut self, network: &Network) {
        if !self.networks.contains_key(&network.id) {
            self.networks.insert(network.network_id(), NetworkTable::new(self.sequence, network));
            self.for_all.extend(network.is_ingress().then(|| network.network_id()));
        }
    }
}

impl Round {
    /// Makes a task wait for the followers of all its networks.
    fn hold(&mut self, task: &Arc<Task>) {
        for at in places(task) {
            self.withdrawals.entry(at.network.network_id()).or_default().push(task.clone());
        }
    }
}

/// The overlay network with this ID, once the allocator has given it a subnet.
fn usable_network<'a>(tables: &'a Tables, id: &str) -> Option<&'a Network> {
    let network = tables.get::<Network>(id)?;
    let has_subnet = network.ipam.as_ref().is_some_and(|ipam| !ipam.configs.is_empty());
    (network.is_overlay() && has_subnet).then_some(network)
}
