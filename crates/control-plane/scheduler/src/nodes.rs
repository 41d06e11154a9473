//! All nodes, with indexes that find the best one without checking each: the order by load, and the nodes that run
//! tasks of a service.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::time::SystemTime;

use hashbrown::HashMap;
use swarm_proto::id::{NodeId, ServiceId};
use swarm_proto::v1::{Node, Task};

use crate::demand::{Demand, Needs};
use crate::failures::{Failures, VersionedService};
use crate::node::NodeInfo;
use crate::node_filter::suits;

/// How many different needs have their own index of nodes; each one adds a little work whenever a task is added or
/// removed.
const CLASSES_MAX: usize = 8;

/// The index of a node in [`Nodes`], valid until the node is removed.
pub(crate) type NodeIndex = usize;

/// The nodes by index; the index of a removed node is reused for the next new one.
#[derive(Debug, Default)]
pub(crate) struct Nodes {
    infos: Vec<Option<NodeInfo>>,
    free: Vec<NodeIndex>,
    indexes: HashMap<NodeId, NodeIndex>,
    classes: Vec<Class>,
    /// How many look-ups there have been, to find the class that was used least recently.
    uses: u64,
    /// The nodes that have active tasks of a service.
    of_service: HashMap<ServiceId, BTreeSet<NodeIndex>>,
}

/// The nodes that meet certain needs, sorted by load. Most services share a few different needs, so their nodes are
/// found quickly, regardless of how many other nodes there are.
#[derive(Debug)]
struct Class {
    needs: Needs,
    /// (active tasks, node)
    by_load: BTreeSet<(u64, NodeIndex)>,
    /// The number of the last look-up that used this class.
    last_use: u64,
}

impl Nodes {
    pub(crate) fn len(&self) -> usize {
        self.indexes.len()
    }

    pub(crate) fn get(&self, id: &str) -> Option<&NodeInfo> {
        self.at(*self.indexes.get(id)?)
    }

    pub(crate) fn at(&self, index: NodeIndex) -> Option<&NodeInfo> {
        self.infos.get(index)?.as_ref()
    }

    /// All nodes with their indexes, in index order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeIndex, &NodeInfo)> {
        let node = |(index, info): (NodeIndex, &'_ Option<NodeInfo>)| info.as_ref().map(|_| index);
        let indexes = self.infos.iter().enumerate().filter_map(node);
        indexes.filter_map(|index| self.at(index).map(|info| (index, info)))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &NodeInfo> {
        self.infos.iter().flatten()
    }

    /// Sorts the nodes that meet the needs of a demand by load, for [`Nodes::next_by_load`].
    pub(crate) fn sort_for(&mut self, demand: &Demand) {
        self.uses += 1;
        if let Some(class) = self.classes.iter_mut().find(|class| demand.has_needs(&class.needs)) {
            class.last_use = self.uses;
            return;
        }
        if self.classes.len() == CLASSES_MAX
            && let Some(oldest) = (0..CLASSES_MAX).min_by_key(|index| self.classes[*index].last_use)
        {
            self.classes.swap_remove(oldest);
        }
        let needs = demand.needs();
        let suiting = self.iter().filter(|(_, info)| suits(&needs, &info.node));
        let by_load = suiting.map(|(index, info)| (info.active, index)).collect();
        self.classes.push(Class { needs, by_load, last_use: self.uses });
    }

    /// The next node after `after`, by load, among those that meet the needs of the demand. Call [`Nodes::sort_for`]
    /// with the demand first.
    pub(crate) fn next_by_load(
        &self,
        demand: &Demand,
        after: Option<(u64, NodeIndex)>,
    ) -> Option<(u64, NodeIndex)> {
        let class = self.classes.iter().find(|class| demand.has_needs(&class.needs))?;
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        class.by_load.range((start, Bound::Unbounded)).next().copied()
    }

    /// The nodes with active tasks of a service.
    pub(crate) fn with_service(&self, service: &str) -> impl Iterator<Item = NodeIndex> {
        self.of_service.get(service).into_iter().flatten().copied()
    }

    /// Adds a new node with the tasks that it already has.
    pub(crate) fn insert<'a>(
        &mut self,
        node: Arc<Node>,
        failures: Failures,
        tasks: impl Iterator<Item = &'a Arc<Task>>,
    ) {
        let id = node.id.clone();
        self.remove(&id);
        let index = self.free.pop().unwrap_or_else(|| {
            self.infos.push(None);
            self.infos.len() - 1
        });
        let mut info = NodeInfo::new(node, failures);
        tasks.for_each(|task| info.put(task.clone()));
        for service in info.services() {
            self.of_service.entry(service.into()).or_default().insert(index);
        }
        self.classes.iter_mut().for_each(|class| class.update(index, &info));
        self.infos[index] = Some(info);
        self.indexes.insert(id.into(), index);
    }

    /// Replaces a known node; returns false if the node is unknown.
    pub(crate) fn replace(&mut self, node: &Arc<Node>) -> bool {
        let Some(&index) = self.indexes.get(&node.id) else { return false };
        let Some(Some(info)) = self.infos.get_mut(index) else { return false };
        info.replace(node.clone());
        self.classes.iter_mut().for_each(|class| class.update(index, info));
        true
    }

    pub(crate) fn remove(&mut self, id: &str) -> Option<NodeInfo> {
        let index = self.indexes.remove(id)?;
        let info = self.infos.get_mut(index)?.take()?;
        for class in &mut self.classes {
            class.by_load.remove(&(info.active, index));
        }
        for service in info.services() {
            self.remove_from_service(service, index);
        }
        self.free.push(index);
        Some(info)
    }

    /// Counts a task on its node and replaces an older version of it; does nothing if the node is unknown.
    pub(crate) fn count(&mut self, task: &Arc<Task>) {
        self.change(&task.node_id, &task.service_id, |info| info.put(task.clone()));
    }

    /// Counts a task on the node at this index.
    pub(crate) fn count_at(&mut self, index: NodeIndex, task: Arc<Task>) {
        let service = task.clone();
        self.change_at(index, &service.service_id, |info| info.put(task));
    }

    /// Stops counting a task.
    pub(crate) fn uncount(&mut self, task: &Task) {
        self.change(&task.node_id, &task.service_id, |info| info.take(&task.id));
    }

    /// Records whether a task has a successor.
    pub(crate) fn set_replaced(&mut self, task: &Task, is_replaced: bool) {
        self.change(&task.node_id, &task.service_id, |info| {
            info.set_replaced(&task.id, is_replaced)
        });
    }

    /// Records that a task of a service failed on a node.
    pub(crate) fn record_failure(&mut self, id: &str, now: SystemTime, service: VersionedService) {
        if let Some(failures) = self.failures_mut(id) {
            failures.record(now, service);
        }
    }

    /// The failures on a node. No index depends on them.
    pub(crate) fn failures_mut(&mut self, id: &str) -> Option<&mut Failures> {
        let info = self.infos.get_mut(*self.indexes.get(id)?)?.as_mut()?;
        Some(&mut info.failures)
    }

    /// Changes a node's tasks of one service, and updates the indexes.
    fn change(&mut self, id: &str, service: &str, change: impl FnOnce(&mut NodeInfo)) {
        if let Some(&index) = self.indexes.get(id) {
            self.change_at(index, service, change);
        }
    }

    fn change_at(&mut self, index: NodeIndex, service: &str, change: impl FnOnce(&mut NodeInfo)) {
        let Some(Some(info)) = self.infos.get_mut(index) else { return };
        let load = info.active;
        let of_service = info.active_of(service);
        change(info);
        let load_now = info.active;
        let of_service_now = info.active_of(service);
        if load != load_now {
            for class in &mut self.classes {
                if class.by_load.remove(&(load, index)) {
                    class.by_load.insert((load_now, index));
                }
            }
        }
        match (of_service, of_service_now) {
            (0, 1..) => {
                self.of_service.entry(service.into()).or_default().insert(index);
            }
            (1.., 0) => self.remove_from_service(service, index),
            _ => {}
        }
    }

    fn remove_from_service(&mut self, service: &str, index: NodeIndex) {
        if let Some(indexes) = self.of_service.get_mut(service) {
            indexes.remove(&index);
            if indexes.is_empty() {
                self.of_service.remove(service);
            }
        }
    }
}

impl Class {
    /// Checks again whether a node meets the needs; its load must not have changed.
    fn update(&mut self, index: NodeIndex, info: &NodeInfo) {
        if suits(&self.needs, &info.node) {
            self.by_load.insert((info.active, index));
        } else {
            self.by_load.remove(&(info.active, index));
        }
    }
}
