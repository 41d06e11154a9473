//! The broker's state, without I/O: which nodes a subscription needs, and when it is complete.
//!
//! Mirrors SwarmKit's `logbroker/subscription.go`, including its messages.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::id::{NodeId, ServiceId, SubscriptionId, TaskId};
use swarm_proto::v1::{Node, SubscriptionMessage, Task, TaskState};
use swarm_store::Tables;

/// Identifies one listening stream of a node, so that the end of an old stream does not affect a newer one.
pub(super) type ListenerId = u64;

/// A subscription has ended without the logs of some tasks.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "warning: incomplete log stream. some logs could not be retrieved for the following reasons: {}",
    reasons.join(", ")
)]
pub(super) struct IncompleteLogs {
    reasons: Vec<String>,
}

/// All subscriptions and the listening nodes.
#[derive(Debug, Default)]
pub(super) struct Registry {
    subscriptions: BTreeMap<SubscriptionId, Subscription>,
    listeners: BTreeMap<NodeId, ListenerId>,
    /// Whether nodes are still reconnecting after a change of the leader. Meanwhile, subscriptions wait for them.
    is_gathering: bool,
}

#[derive(Debug)]
struct Subscription {
    message: SubscriptionMessage,
    /// The nodes that have logs to send, each with one of the tasks. Without `follow`, a node is removed when it is
    /// done.
    nodes: BTreeMap<NodeId, Source>,
    pending_tasks: BTreeSet<TaskId>,
    /// What is missing, in the order of discovery and without duplicates.
    errors: Vec<String>,
    /// Gaps that the client, which follows, has not been told about yet.
    gaps: Vec<Gap>,
    /// The nodes already reported to the client, until they listen again.
    reported: BTreeSet<NodeId>,
}

/// A task and its service, as the source of a node's log lines.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Source {
    pub(super) service_id: ServiceId,
    pub(super) task_id: TaskId,
}

/// A gap in a followed log: a node's lines are missing from here on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Gap {
    pub(super) node_id: NodeId,
    /// One of the tasks with missing lines.
    pub(super) source: Source,
    pub(super) reason: String,
}

impl Registry {
    /// The state at the start of a term, until [`Registry::gathered`].
    pub(super) fn gathering() -> Self {
        Self { is_gathering: true, ..Self::default() }
    }

    /// Ends the reconnection phase. Nodes that are not connected by now are missing.
    pub(super) fn gathered(&mut self) {
        self.is_gathering = false;
        for subscription in self.subscriptions.values_mut() {
            subscription.miss(&self.listeners);
        }
    }

    /// Adds a subscription to the nodes of the selected tasks. After the reconnection phase, nodes that aren't
    /// listening are recorded as missing.
    pub(super) fn subscribe(&mut self, message: SubscriptionMessage, tables: &Tables) {
        let mut subscription = Subscription {
            nodes: BTreeMap::new(),
            pending_tasks: BTreeSet::new(),
            errors: Vec::new(),
            gaps: Vec::new(),
            reported: BTreeSet::new(),
            message,
        };
        subscription.select(tables);
        if !self.is_gathering {
            subscription.miss(&self.listeners);
        }
        self.subscriptions.insert(subscription.message.id.as_str().into(), subscription);
    }

    /// Removes a subscription.
    pub(super) fn unsubscribe(&mut self, id: &str) {
        self.subscriptions.remove(id);
    }

    /// Handles a new or changed task, whose node may be needed by subscriptions that follow it. Returns whether one
    /// gained a node.
    pub(super) fn observe_task(&mut self, task: &Task) -> bool {
        let following =
            self.subscriptions.values_mut().filter(|subscription| subscription.follows());
        following
            .filter(|subscription| subscription.selects(task))
            .fold(false, |any, s| s.add(task) | any)
    }

    /// Selects the tasks of all followed subscriptions again after missed changes.
    pub(super) fn resync(&mut self, tables: &Tables) {
        for subscription in
            self.subscriptions.values_mut().filter(|subscription| subscription.follows())
        {
            subscription.select(tables);
        }
    }

    /// Registers a node's listening stream. Returns whether it replaces an older one.
    pub(super) fn connect(&mut self, node_id: &str, listener: ListenerId) -> bool {
        for subscription in self.subscriptions.values_mut() {
            subscription.reported.remove(node_id);
        }
        self.listeners.insert(node_id.into(), listener).is_some()
    }

    /// Handles the end of a node's stream, unless the node has a newer one. Returns whether other streams are affected.
    pub(super) fn disconnect(&mut self, node_id: &str, listener: ListenerId) -> bool {
        self.is_listening(node_id, listener) && {
            self.listeners.remove(node_id);
            self.lose(node_id)
        }
    }

    /// Handles the loss of a node, even if its connections still seem alive. Returns whether any stream is affected.
    pub(super) fn lose(&mut self, node_id: &str) -> bool {
        let mut is_affected = self.listeners.remove(node_id).is_some();
        let affected = self.subscriptions.values_mut().filter(|s| s.nodes.contains_key(node_id));
        for subscription in affected {
            subscription.done(node_id, Some(lost(node_id)));
            is_affected = true;
        }
        is_affected
    }

    /// Whether this is the node's newest stream.
    pub(super) fn is_listening(&self, node_id: &str, listener: ListenerId) -> bool {
        self.listeners.get(node_id) == Some(&listener)
    }

    /// Whether the node may publish to the subscription.
    pub(super) fn expects(&self, id: &str, node_id: &str) -> bool {
        self.subscriptions.get(id).is_some_and(|s| s.nodes.contains_key(node_id))
    }

    /// Handles a node that has sent everything or has failed.
    pub(super) fn done(&mut self, id: &str, node_id: &str, error: Option<String>) {
        if let Some(subscription) = self.subscriptions.get_mut(id) {
            // In a followed log only the missing node matters, not the connection's last error.
            let error = if subscription.follows() { error.map(|_| lost(node_id)) } else { error };
            subscription.done(node_id, error);
        }
    }

    /// The subscriptions that the node has to serve.
    pub(super) fn for_node(&self, node_id: &str) -> BTreeMap<SubscriptionId, SubscriptionMessage> {
        let affected = self
            .subscriptions
            .iter()
            .filter(|(_, subscription)| subscription.nodes.contains_key(node_id));
        affected.map(|(id, subscription)| (id.clone(), subscription.message.clone())).collect()
    }

    /// Takes the gaps that a client that follows must be told about.
    pub(super) fn take_gaps(&mut self, id: &str) -> Vec<Gap> {
        let subscription = self.subscriptions.get_mut(id);
        subscription.map_or_default(|s| std::mem::take(&mut s.gaps))
    }

    /// What is missing, once all of a subscription's nodes are done. None until then, and always for a followed
    /// subscription.
    pub(super) fn outcome(&self, id: &str) -> Option<Result<(), IncompleteLogs>> {
        let subscription = self.subscriptions.get(id)?;
        let is_finished = !subscription.follows() && subscription.nodes.is_empty();
        is_finished.then(|| subscription.missing())
    }
}

impl Subscription {
    fn follows(&self) -> bool {
        self.message.options.as_ref().is_some_and(|options| options.follow)
    }

    fn select(&mut self, tables: &Tables) {
        let selector = self.message.selector.clone().unwrap_or_default();
        self.nodes.extend(selector.node_ids.into_iter().map(|id| (id.into(), Source::default())));
        for task in selector.task_ids.iter().filter_map(|id| tables.get::<Task>(id)) {
            self.add(task);
        }
        for task in selector.service_ids.iter().flat_map(|id| tables.tasks_by_service(id)) {
            // The logs of a removed node are gone for good, like those of a task that has left the history.
            let is_gone = !task.node_id.is_empty() && tables.get::<Node>(&task.node_id).is_none();
            // Without `follow`, tasks that have not written anything yet are irrelevant. One that is not healthy
            // yet has, although SwarmKit leaves it out.
            if !is_gone && (self.follows() || task.state() >= TaskState::Starting) {
                self.add(task);
            }
        }
    }

    fn selects(&self, task: &Task) -> bool {
        let selector = self.message.selector.as_ref();
        selector.is_some_and(|s| {
            s.task_ids.contains(&task.id) || s.service_ids.contains(&task.service_id)
        })
    }

    /// Adds the task's node. Returns whether it is new.
    fn add(&mut self, task: &Task) -> bool {
        if task.node_id.is_empty() {
            self.pending_tasks.insert(task.task_id());
            return false;
        }
        self.pending_tasks.remove(&task.id);
        let source =
            Source { service_id: task.service_id.clone().into(), task_id: task.id.clone().into() };
        self.nodes.insert(task.node_id(), source).is_none()
    }

    /// Records the nodes that aren't listening.
    fn miss(&mut self, listeners: &BTreeMap<NodeId, ListenerId>) {
        for node_id in self.nodes.keys().cloned().collect::<Vec<_>>() {
            if !listeners.contains_key(&node_id) {
                self.done(&node_id, Some(format!("node {node_id} is not available")));
            }
        }
    }

    fn done(&mut self, node_id: &str, error: Option<String>) {
        if self.follows() {
            let source = self.nodes.get(node_id).cloned().unwrap_or_default();
            if let Some(reason) = error
                && self.reported.insert(node_id.into())
            {
                self.gaps.push(Gap { node_id: node_id.into(), source, reason });
            }
            return;
        }
        if let Some(error) = error.filter(|error| !self.errors.contains(error)) {
            self.errors.push(error);
        }
        self.nodes.remove(node_id);
    }

    fn missing(&self) -> Result<(), IncompleteLogs> {
        let unscheduled =
            self.pending_tasks.iter().map(|id| format!("task {id} has not been scheduled"));
        let reasons: Vec<String> = self.errors.iter().cloned().chain(unscheduled).collect();
        if reasons.is_empty() {
            return Ok(());
        }
        Err(IncompleteLogs { reasons })
    }
}

fn lost(node_id: &str) -> String {
    format!("node {node_id} disconnected unexpectedly")
}

#[cfg(test)]
mod tests;
