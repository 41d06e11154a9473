//! What stock Docker Engines need, and what their users must be told.
//!
//! A stock engine balances load in a namespace with an address of its own: one in the ingress network, and one in each
//! overlay network of its tasks. Our nodes need only the first, and only beside stock engines, but see
//! [`follows_tasks`]. Mirrors the nodes' part of SwarmKit's `manager/allocator/network.go`.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::Ipv4Net;
use swarm_proto::ReasonKind;
use swarm_proto::id::NodeId;
use swarm_proto::v1::node_status::State;
use swarm_proto::v1::{Network, NetworkAttachment, Node, Task, TaskState};
use swarm_store::Tables;

use crate::allocator::Allocator;
use crate::holdings::is_finished;
use crate::task::shared;
use crate::waiting::Waiter;

const CUT_OFF: &str = "other nodes may not reach this task, because it runs on a Docker Engine \
                       while all managers are ours: move it with docker service update --force";

/// The IDs of the stock engines.
#[derive(Debug, Default)]
pub(crate) struct StockNodes {
    all: BTreeSet<NodeId>,
    managers: BTreeSet<NodeId>,
}

impl StockNodes {
    /// Records a node's new state; `None` if it was removed. Returns whether the last stock manager has gone.
    pub(crate) fn set(&mut self, id: &str, node: Option<&Node>) -> bool {
        let was_manager = self.managers.remove(id);
        self.all.remove(id);
        if let Some(node) = node.filter(|node| node.is_stock_engine()) {
            self.all.insert(node.node_id());
            self.managers.extend(node.may_lead().then(|| node.node_id()));
        }
        was_manager && self.managers.is_empty()
    }

    pub(crate) fn ids(&self) -> &BTreeSet<NodeId> {
        &self.all
    }

    /// Whether one of our nodes should have an address on the ingress network. It keeps the address after the last stock
    /// engine has gone, since connections may still use it. In a large swarm, the nodes must not take the tasks' addresses.
    fn needs_balancer(&self, tables: &Tables, node: &Node, ingress: &Network) -> bool {
        let has_one = node
            .ingress_attachment()
            .and_then(|it| it.network.as_ref())
            .is_some_and(|it| it.id == ingress.id);
        let has_room = || tables.len::<Node>() <= size(ingress) / 2;
        ingress.is_shareable() && (has_one || !self.all.is_empty() && has_room())
    }

    /// Whether a task runs on an overlay network that no longer connects it, and does not say so yet. Without a stock
    /// manager, the new tasks of a network that the two kinds of nodes can't share go to our nodes.
    pub(crate) fn is_cut_off(&self, tables: &Tables, task: &Task) -> bool {
        // After a stock leader, our own nodes look like stock engines until they have registered again.
        let is_ready = |node: &Node| node.state() == State::Ready;
        self.managers.is_empty()
            && self.all.contains(&task.node_id)
            && task.is_running()
            && task.desired_state() == TaskState::Running
            && task.status.as_ref().is_some_and(|status| status.err.is_empty())
            && overlays(task).any(|network| !is_shared(tables, network))
            && tables.get::<Node>(&task.node_id).is_some_and(|node| is_ready(node))
    }
}

impl Allocator {
    /// The attachments that a node should have. Those that it has keep their addresses and their order.
    pub(crate) fn node_attachments(
        &mut self,
        tables: &Tables,
        node: &Node,
    ) -> Vec<NetworkAttachment> {
        let is_stock = node.is_stock_engine();
        let ingress = self.ingress.as_ref().and_then(|id| tables.get::<Network>(id));
        let ingress = ingress.filter(|it| is_stock || self.stock.needs_balancer(tables, node, it));
        let tasks =
            follows_tasks(node).then(|| tables.tasks_by_node(&node.id)).into_iter().flatten();
        let tasks = tasks.filter(|task| is_on_node(task));
        let networks = tasks.flat_map(|task| overlays(task)).chain(ingress.map(|it| &**it));
        let mut needed: BTreeMap<&str, &Network> = networks.map(|it| (&*it.id, it)).collect();
        let mut attachments = node.attachments.clone();
        attachments.retain(|attachment| {
            let network = attachment.network.as_ref().filter(|_| !attachment.addresses.is_empty());
            network.is_some_and(|network| needed.remove(&*network.id).is_some())
        });
        for network in needed.into_values() {
            match self.addresses.take(network, None) {
                Ok(address) => attachments.push(NetworkAttachment {
                    network: Some(shared(tables, network)),
                    addresses: vec![address],
                    ..NetworkAttachment::default()
                }),
                Err(obstacle) => self.waiting.insert(Waiter::Node(node.node_id()), obstacle.cause),
            }
        }
        attachments
    }
}

/// Whether a node has an address in each overlay network of its tasks.
///
/// Our manager in a swarm that has had stock engines may be given back to dockerd, which may then lead at once. That leader
/// rewrites all tasks before it allocates missing addresses, and its agent rejects a task that changes while it waits for one.
pub(crate) fn follows_tasks(node: &Node) -> bool {
    node.is_stock_engine() || node.may_lead() && node.ingress_attachment().is_some()
}

/// The task, saying that it is cut off.
pub(crate) fn cut_off(task: &Task) -> Task {
    let mut task = task.clone();
    task.status.get_or_insert_default().set_error(ReasonKind::Other, CUT_OFF);
    task
}

/// Whether a task's node must be attached to the task's overlay networks.
pub(crate) fn is_on_node(task: &Task) -> bool {
    task.state() >= TaskState::Assigned && !is_finished(task) && overlays(task).next().is_some()
}

fn is_shared(tables: &Tables, network: &Network) -> bool {
    let has_esp = network.is_encrypted() && tables.iter::<Node>().any(|node| node.has_esp());
    network.unshared_feature(has_esp).is_none()
}

/// The number of IPv4 addresses in a network's subnets.
fn size(network: &Network) -> usize {
    let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
    let subnets = configs.filter_map(|config| config.subnet.parse::<Ipv4Net>().ok());
    subnets.map(|subnet| 1 << (32 - subnet.prefix_len())).sum()
}

fn overlays(task: &Task) -> impl Iterator<Item = &Network> {
    let networks = task.networks.iter().filter_map(|attachment| attachment.network.as_deref());
    networks.filter(|network| network.is_overlay())
}
