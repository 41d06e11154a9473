//! The scheduler's view of a node: the node itself, and the capacity that its tasks leave free.
//!
//! Every task on a node is stored as it was counted, so that exactly what was added is removed again.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::{HashMap, HashSet};
use swarm_proto::id::{ServiceId, TaskId};
use swarm_proto::v1::{GenericResource, Node, Resources, Task};

use crate::demand::{HostPort, host_ports};
use crate::failures::Failures;
use crate::generic::Pool;
use swarm_task_rules::placement::is_active;

/// A node and its free capacity.
#[derive(Debug, Clone, Default)]
pub(crate) struct NodeInfo {
    pub(crate) node: Arc<Node>,
    pub(crate) nano_cpus: i64,
    pub(crate) memory_bytes: i64,
    pub(crate) generic: Pool,
    pub(crate) failures: Failures,
    /// Tasks of all services that should run here, without those that have a successor.
    pub(crate) active: u64,
    by_service: HashMap<ServiceId, Count>,
    /// How many tasks use a port: briefly more than one while a task replaces another.
    ports: BTreeMap<HostPort, u32>,
    /// The tasks as they were counted, by ID.
    tasks: HashMap<TaskId, Arc<Task>>,
    /// The IDs of those that have a successor.
    replaced: HashSet<TaskId>,
}

/// Numbers of tasks of one service.
#[derive(Debug, Clone, Copy, Default)]
struct Count {
    /// Tasks that should run.
    active: u64,
    /// Those of them that have no successor.
    staying: u64,
    /// All tasks, including those that should stop and haven't yet.
    placed: u64,
}

impl NodeInfo {
    /// A node without tasks.
    pub(crate) fn new(node: Arc<Node>, failures: Failures) -> Self {
        let none = Resources::default();
        let described = node.resources().unwrap_or(&none);
        Self {
            nano_cpus: described.nano_cpus,
            memory_bytes: described.memory_bytes,
            generic: Pool::new(&described.generic),
            failures,
            node,
            ..Self::default()
        }
    }

    /// Replaces the node object. The tasks are counted again only if the node's resources changed, because nodes are
    /// often written for other reasons.
    pub(crate) fn replace(&mut self, node: Arc<Node>) {
        if self.node.resources() == node.resources() {
            self.node = node;
            return;
        }
        let empty = Self::new(node, std::mem::take(&mut self.failures));
        let before = std::mem::replace(self, empty);
        self.replaced = before.replaced;
        before.tasks.into_values().for_each(|task| self.put(task));
    }

    /// How many tasks of a service should run here.
    pub(crate) fn active_of(&self, service_id: &str) -> u64 {
        self.by_service.get(service_id).map_or(0, |count| count.active)
    }

    /// How many tasks of a service should run here, and have no successor.
    pub(crate) fn staying_of(&self, service_id: &str) -> u64 {
        self.by_service.get(service_id).map_or(0, |count| count.staying)
    }

    /// How many tasks of a service are here, including those that should stop and haven't yet.
    pub(crate) fn placed_of(&self, service_id: &str) -> u64 {
        self.by_service.get(service_id).map_or(0, |count| count.placed)
    }

    /// The services with tasks that should run here.
    pub(crate) fn services(&self) -> impl Iterator<Item = &str> {
        let active = self.by_service.iter().filter(|(_, count)| count.active > 0);
        active.map(|(service, _)| service.as_str())
    }

    pub(crate) fn uses_port(&self, port: HostPort) -> bool {
        self.ports.contains_key(&port)
    }

    /// Counts a task on this node; replaces an older version of the same task.
    pub(crate) fn put(&mut self, task: Arc<Task>) {
        let before = match self.tasks.get_mut(&task.id) {
            Some(counted) => Some(std::mem::replace(counted, task.clone())),
            None => self.tasks.insert(task.task_id(), task.clone()),
        };
        match before {
            Some(before) if takes_as_much(&before, &task) => {}
            before => {
                if let Some(before) = before {
                    self.unload(&before);
                }
                self.load(&task);
            }
        }
    }

    /// Stops counting a task.
    pub(crate) fn take(&mut self, id: &str) {
        if let Some(task) = self.tasks.remove(id) {
            self.unload(&task);
            self.replaced.remove(id);
        }
    }

    /// Records whether a task on this node has a successor.
    pub(crate) fn set_replaced(&mut self, id: &str, is_replaced: bool) {
        let Some(task) = self.tasks.get(id).cloned() else { return };
        self.unload(&task);
        if is_replaced {
            self.replaced.insert(id.into());
        } else {
            self.replaced.remove(id);
        }
        self.load(&task);
    }

    fn is_staying(&self, task: &Task) -> bool {
        is_active(task) && !self.replaced.contains(&task.id)
    }

    fn load(&mut self, task: &Task) {
        if let Some(reservations) = task.reservations() {
            self.nano_cpus -= reservations.nano_cpus;
            self.memory_bytes -= reservations.memory_bytes;
        }
        self.generic.take(&task.assigned_generic_resources);
        for port in task.endpoint.iter().flat_map(host_ports) {
            *self.ports.entry(port).or_default() += 1;
        }
        let active = u64::from(is_active(task));
        let staying = u64::from(self.is_staying(task));
        self.active += staying;
        match self.by_service.get_mut(&task.service_id) {
            Some(count) => {
                count.active += active;
                count.staying += staying;
                count.placed += 1;
            }
            None => {
                let count = Count { active, staying, placed: 1 };
                self.by_service.insert(task.service_id(), count);
            }
        }
    }

    fn unload(&mut self, task: &Task) {
        if let Some(reservations) = task.reservations() {
            self.nano_cpus += reservations.nano_cpus;
            self.memory_bytes += reservations.memory_bytes;
        }
        let described: &[GenericResource] =
            self.node.resources().map_or(&[], |resources| &resources.generic);
        self.generic.give_back(&task.assigned_generic_resources, described);
        for port in task.endpoint.iter().flat_map(host_ports) {
            if let Some(count) = self.ports.get_mut(&port) {
                *count -= 1;
                if *count == 0 {
                    self.ports.remove(&port);
                }
            }
        }
        let active = u64::from(is_active(task));
        let staying = u64::from(self.is_staying(task));
        self.active = self.active.saturating_sub(staying);
        if let Some(count) = self.by_service.get_mut(&task.service_id) {
            count.active -= active;
            count.staying -= staying;
            count.placed -= 1;
            if count.placed == 0 {
                self.by_service.remove(&task.service_id);
            }
        }
    }
}

/// Whether two versions of a task use the same capacity on their node.
fn takes_as_much(one: &Task, other: &Task) -> bool {
    is_active(one) == is_active(other)
        && one.service_id == other.service_id
        && one.reservations() == other.reservations()
        && one.assigned_generic_resources == other.assigned_generic_resources
        && one.endpoint == other.endpoint
}
