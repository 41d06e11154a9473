//! The control loop: tracks what changed, and plans the allocations.
//!
//! Services are allocated before tasks, so that tasks copy a complete endpoint. An object that cannot be allocated
//! waits, and is tried again only when what it waits for has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use swarm_proto::id::{NetworkId, ServiceId};
use swarm_proto::v1::{Endpoint, Network, Node, Service, Task};
use swarm_store::{Change, ControlLoop, Delta, PORTION, Tables, Write};

use crate::addresses::Addresses;
use crate::network;
use crate::numbers::Numbers;
use crate::ports::Ports;
use crate::stock::{self, StockNodes};
use crate::task::{has_stale_ports, is_waiting};
use crate::waiting::{Cause, Waiter, Waiting};

/// The most objects that one plan checks, which takes a few milliseconds. A new leader has to check all of them.
const CHECKS_MAX: usize = 8 * PORTION;

/// The allocator's state. All of it is derived from the tables, except for whose turn it is and which addresses wait for
/// reuse.
#[derive(Debug, Default)]
pub struct Allocator {
    pub(crate) addresses: Addresses,
    pub(crate) ports: Ports,
    numbers: Numbers,
    pub(crate) stock: StockNodes,
    /// The ID of the ingress network.
    pub(crate) ingress: Option<String>,
    /// The objects to check.
    changed: BTreeSet<Waiter>,
    pub(crate) waiting: Waiting,
    /// The services that lack a port or a virtual IP, with the reason.
    pub(crate) incomplete: BTreeMap<String, String>,
    /// The networks that a stock leader created and did not allocate.
    bare_networks: BTreeSet<NetworkId>,
    has_changed_networks: bool,
    /// Whether the followers have caught up with a new leader since the last plan.
    has_caught_up: bool,
    is_behind: bool,
}

impl ControlLoop for Allocator {
    fn name(&self) -> &'static str {
        "allocator"
    }

    fn resync(&mut self, now: SystemTime, tables: &Tables) {
        let Self { addresses, ports, numbers, .. } = std::mem::take(self);
        *self = Self { addresses, ports, numbers, has_changed_networks: true, ..Self::default() };
        for node in tables.iter::<Node>() {
            self.stock.set(&node.id, Some(node));
            self.changed.insert(Waiter::Node(node.node_id()));
        }
        self.addresses.reuse.has_stock_nodes = !self.stock.ids().is_empty();
        self.addresses.resync(now, tables);
        self.ports.resync(tables);
        self.numbers.resync(tables);
        tables.iter::<Network>().for_each(|network| self.note_network(network));
        self.changed.extend(tables.iter::<Service>().map(|it| Waiter::Service(it.service_id())));
        tables.iter::<Task>().for_each(|task| self.note_task(tables, task));
    }

    fn observe(&mut self, now: SystemTime, tables: &Tables, change: &Change) {
        match change {
            Change::Network(delta) => self.observe_network(tables, delta),
            Change::Service(delta) => self.observe_service(now, tables, delta),
            Change::Task(delta) => self.observe_task(now, tables, delta),
            Change::Node(delta) => self.observe_node(now, tables, delta),
            _ => {}
        }
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        if let Some(write) = self.plan_network(tables) {
            // The next network must see this one's subnets.
            self.is_behind = true;
            return vec![write];
        }
        self.addresses.expire(now);
        let has_caught_up = std::mem::take(&mut self.has_caught_up);
        let full: Vec<String> = self.waiting.full_networks().map(str::to_owned).collect();
        for network in full {
            // Those that waited for a new leader's followers need another reason if the network is full.
            let available =
                if has_caught_up { usize::MAX } else { self.addresses.available(&network) };
            self.changed.extend(self.waiting.wake(&Cause::Address(network), available));
        }
        let mut writes = Vec::new();
        let mut endpoints = BTreeMap::new();
        for _ in 0..CHECKS_MAX {
            let Some(next) = self.changed.pop_first() else { break };
            self.waiting.remove(&next);
            writes.extend(match &next {
                Waiter::Service(id) => self.plan_service(tables, id, &mut endpoints),
                Waiter::Node(id) => self.plan_node(tables, id),
                Waiter::Task(id) => self.plan_task(now, tables, id, &endpoints),
            });
            if writes.len() >= PORTION {
                break;
            }
        }
        self.is_behind = !self.changed.is_empty()
            || self.waiting.full_networks().any(|id| self.addresses.available(id) > 0);
        writes
    }

    fn is_behind(&self) -> bool {
        self.is_behind
    }

    fn observe_followers(&mut self, version: u64) {
        let was_behind = self.addresses.reuse.are_followers_behind();
        self.addresses.reuse.followed = version;
        self.has_caught_up |= was_behind && !self.addresses.reuse.are_followers_behind();
    }

    fn awaits_followers(&self) -> bool {
        self.waiting.full_networks().next().is_some() && self.addresses.reuse.awaits_followers()
    }

    fn wakeup(&self) -> Option<SystemTime> {
        self.waiting.full_networks().next().and_then(|_| self.addresses.reuse.wakeup())
    }
}

/// The endpoints that a plan writes, by service ID.
type Endpoints = BTreeMap<ServiceId, Option<Endpoint>>;

impl Allocator {
    fn observe_network(&mut self, tables: &Tables, delta: &Delta<Network>) {
        self.addresses.observe_network(delta);
        self.has_changed_networks = true;
        self.ingress.take_if(|id| delta.old.as_ref().is_some_and(|old| old.id == *id));
        delta.new.iter().for_each(|new| self.note_network(new));
        if delta.old.iter().chain(&delta.new).any(|network| network.is_ingress()) {
            self.note_nodes(tables);
        }
        self.wake(&Cause::Network);
        if let Some(old) = &delta.old {
            self.wake(&Cause::Address(old.id.clone()));
        }
    }

    fn observe_service(&mut self, now: SystemTime, tables: &Tables, delta: &Delta<Service>) {
        self.addresses.observe(now, tables, delta);
        if self.ports.observe(delta) {
            self.wake(&Cause::Port);
        }
        let Some(service) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        self.changed.insert(Waiter::Service(service.service_id()));
        if let Some(old) = &delta.old
            && delta.new.as_ref().is_none_or(|new| old.endpoint != new.endpoint)
        {
            tables.tasks_by_service(&old.id).for_each(|task| self.note_task(tables, task));
        }
    }

    fn observe_task(&mut self, now: SystemTime, tables: &Tables, delta: &Delta<Task>) {
        self.addresses.observe(now, tables, delta);
        let Some(task) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        if delta.old.as_ref().is_some_and(|old| is_waiting(old)) {
            self.waiting.remove(&Waiter::Task(task.task_id()));
        }
        if delta
            .new
            .as_ref()
            .is_some_and(|new| is_waiting(new) || self.stock.is_cut_off(tables, new))
        {
            self.changed.insert(Waiter::Task(task.task_id()));
        }
        let is_on_node = |task: &Option<Arc<Task>>| task.as_deref().is_some_and(stock::is_on_node);
        if is_on_node(&delta.old) != is_on_node(&delta.new)
            && tables.get::<Node>(&task.node_id).is_some_and(|node| stock::follows_tasks(node))
        {
            self.changed.insert(Waiter::Node(task.node_id()));
        }
    }

    fn observe_node(&mut self, now: SystemTime, tables: &Tables, delta: &Delta<Node>) {
        let Some(node) = delta.new.as_ref().or(delta.old.as_ref()) else { return };
        if self.stock.ids().is_empty()
            && delta.new.as_ref().is_some_and(|new| new.is_stock_engine())
        {
            self.note_nodes(tables);
        }
        let affected = if self.stock.set(&node.id, delta.new.as_deref()) {
            self.stock.ids().iter().cloned().collect()
        } else {
            Vec::from_iter(self.stock.ids().get(&node.id).cloned())
        };
        for task in affected.iter().flat_map(|id| tables.tasks_by_node(id)) {
            self.note_task(tables, task);
        }
        self.addresses.reuse.has_stock_nodes = !self.stock.ids().is_empty();
        self.addresses.observe(now, tables, delta);
        self.numbers.observe(delta);
        self.changed.insert(Waiter::Node(node.node_id()));
    }

    fn note_nodes(&mut self, tables: &Tables) {
        self.changed.extend(tables.iter::<Node>().map(|node| Waiter::Node(node.node_id())));
    }

    fn note_network(&mut self, network: &Network) {
        if network.is_ingress() {
            self.ingress = Some(network.id.clone());
        }
        if network::is_bare(network) {
            self.bare_networks.insert(network.network_id());
        }
    }

    fn note_task(&mut self, tables: &Tables, task: &Task) {
        if is_waiting(task)
            || stored_endpoint(tables, task).is_some_and(|it| has_stale_ports(task, it))
            || self.stock.is_cut_off(tables, task)
        {
            self.changed.insert(Waiter::Task(task.task_id()));
        }
    }

    fn wake(&mut self, cause: &Cause) {
        self.changed.extend(self.waiting.wake(cause, usize::MAX));
    }

    fn plan_network(&mut self, tables: &Tables) -> Option<Write> {
        if !std::mem::take(&mut self.has_changed_networks) {
            return None;
        }
        self.bare_networks.retain(|id| tables.get(id).is_some_and(|it| network::is_bare(it)));
        let mut networks = self.bare_networks.iter().filter_map(|id| tables.get::<Network>(id));
        let allocated = networks.find_map(|bare| network::allocate(tables, bare).ok())?;
        Some(Write::UpdateNetwork(Box::new(allocated)))
    }

    fn plan_service(
        &mut self,
        tables: &Tables,
        id: &str,
        planned: &mut Endpoints,
    ) -> Option<Write> {
        let service = tables.get::<Service>(id);
        let (endpoint, obstacle) = service.map_or_default(|it| self.endpoint(tables, it));
        let before = self.incomplete.remove(id);
        if before.as_ref() != obstacle.as_ref().map(|obstacle| &obstacle.reason) {
            self.wake(&Cause::Service(id.to_owned()));
        }
        if let Some(obstacle) = obstacle {
            self.incomplete.insert(id.to_owned(), obstacle.reason);
            self.waiting.insert(Waiter::Service(id.into()), obstacle.cause);
        }
        let service = service.filter(|service| service.endpoint != endpoint)?;
        planned.insert(id.into(), endpoint.clone());
        Some(Write::UpdateService(Box::new(Service { endpoint, ..Service::clone(service) })))
    }

    fn plan_node(&mut self, tables: &Tables, id: &str) -> Option<Write> {
        let node = tables.get::<Node>(id)?;
        let number = self.numbers.wanted(node);
        let attachments = self.node_attachments(tables, node);
        (number != node.number || attachments != node.attachments)
            .then(|| Write::UpdateNode(Box::new(Node { number, attachments, ..Node::clone(node) })))
    }

    fn plan_task(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        id: &str,
        planned: &Endpoints,
    ) -> Option<Write> {
        let task = tables.get::<Task>(id)?;
        let planned = planned.get(&task.service_id).map(Option::as_ref);
        let endpoint = planned.unwrap_or_else(|| stored_endpoint(tables, task));
        let changed = if is_waiting(task) {
            self.allocate_task(now, tables, task, endpoint)?
        } else if endpoint.is_some_and(|endpoint| has_stale_ports(task, endpoint)) {
            Task { endpoint: endpoint.cloned(), ..Task::clone(task) }
        } else if self.stock.is_cut_off(tables, task) {
            stock::cut_off(task)
        } else {
            return None;
        };
        Some(Write::UpdateTask(Box::new(changed)))
    }
}

fn stored_endpoint<'a>(tables: &'a Tables, task: &Task) -> Option<&'a Endpoint> {
    tables.get::<Service>(&task.service_id)?.endpoint.as_ref()
}
