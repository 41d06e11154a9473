//! The tasks that wait for a node, grouped by their demands.
//!
//! A group for which no node fits is stuck, with its reason: another task with the same demand would not fit either.
//! The group is tried again only when a node may have capacity for it, so the cost of a new task doesn't depend on how
//! many others wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::decision::Explanation;
use crate::demand::Demand;
use hashbrown::HashMap;
use swarm_proto::id::TaskId;
use swarm_task_rules::placement::selector::Selector;

/// Identifies a group while it has tasks; faster to compare than demands.
pub(crate) type GroupId = u64;

/// All tasks that wait for a node.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    groups: HashMap<GroupId, Group>,
    ids: BTreeMap<Arc<Demand>, GroupId>,
    next_id: GroupId,
    group_of: HashMap<TaskId, GroupId>,
    /// Groups with tasks that were never tried.
    fresh: BTreeSet<Arc<Demand>>,
    /// Stuck groups whose reason may be out of date.
    stale: BTreeSet<Arc<Demand>>,
    /// The services that groups must run beside, with the number of these groups.
    required_neighbours: BTreeMap<Selector, usize>,
}

/// Tasks with the same demand.
#[derive(Debug)]
struct Group {
    demand: Arc<Demand>,
    fresh: BTreeSet<TaskId>,
    stuck: BTreeSet<TaskId>,
    /// Why the stuck tasks wait.
    reason: Explanation,
}

impl Waiting {
    /// Whether this task is waiting.
    pub(crate) fn contains(&self, id: &str) -> bool {
        self.group_of.contains_key(id)
    }

    /// Adds a waiting task.
    pub(crate) fn insert(&mut self, id: &str, demand: Demand) {
        self.remove(id);
        let group_id = match self.ids.get(&demand) {
            Some(known) => *known,
            None => self.add_group(demand),
        };
        let Some(group) = self.groups.get_mut(&group_id) else { return };
        if group.fresh.is_empty() {
            self.fresh.insert(group.demand.clone());
        }
        group.fresh.insert(id.into());
        self.group_of.insert(id.into(), group_id);
    }

    fn add_group(&mut self, demand: Demand) -> GroupId {
        for selector in demand.affinity.required_neighbours() {
            *self.required_neighbours.entry(selector.clone()).or_default() += 1;
        }
        let demand = Arc::new(demand);
        self.next_id += 1;
        self.ids.insert(demand.clone(), self.next_id);
        let (fresh, stuck) = Default::default();
        self.groups
            .insert(self.next_id, Group { demand, fresh, stuck, reason: Explanation::default() });
        self.next_id
    }

    /// Removes a task that no longer waits.
    pub(crate) fn remove(&mut self, id: &str) {
        let Some(group_id) = self.group_of.remove(id) else { return };
        let Some(group) = self.groups.get_mut(&group_id) else { return };
        if group.fresh.remove(id) {
            if group.fresh.is_empty() {
                self.fresh.remove(&group.demand);
            }
        } else {
            group.stuck.remove(id);
        }
        if group.fresh.is_empty() && group.stuck.is_empty() {
            let demand = group.demand.clone();
            self.groups.remove(&group_id);
            self.ids.remove(&demand);
            self.stale.remove(&demand);
            self.release_required_neighbours(&demand);
        }
    }

    fn release_required_neighbours(&mut self, demand: &Demand) {
        for selector in demand.affinity.required_neighbours() {
            if let Some(count) = self.required_neighbours.get_mut(selector) {
                *count -= 1;
                if *count == 0 {
                    self.required_neighbours.remove(selector);
                }
            }
        }
    }

    /// The services that groups must run beside.
    pub(crate) fn required_neighbours(&self) -> &BTreeMap<Selector, usize> {
        &self.required_neighbours
    }

    /// At most `max` groups that were never tried.
    pub(crate) fn untried(&self, max: usize) -> Vec<Arc<Demand>> {
        let is_new = |demand: &&Arc<Demand>| {
            self.of_demand(demand).is_some_and(|group| group.stuck.is_empty())
        };
        self.fresh.iter().filter(is_new).take(max).cloned().collect()
    }

    /// Groups that publish host ports and have tasks that were never tried.
    pub(crate) fn untried_with_ports(&self) -> Vec<Arc<Demand>> {
        self.fresh.iter().filter(|demand| !demand.host_ports.is_empty()).cloned().collect()
    }

    /// Whether any tasks were never tried.
    pub(crate) fn has_untried(&self) -> bool {
        !self.fresh.is_empty()
    }

    /// The stuck groups for which a node `may_fit` now.
    pub(crate) fn retryable(&self, mut may_fit: impl FnMut(&Demand) -> bool) -> Vec<Arc<Demand>> {
        let mut is_retryable = |group: &&Group| !group.stuck.is_empty() && may_fit(&group.demand);
        self.in_order()
            .filter(|group| is_retryable(group))
            .map(|group| group.demand.clone())
            .collect()
    }

    /// Stuck groups that new tasks have joined, with their reason.
    pub(crate) fn joined(&self) -> Vec<(Arc<Demand>, Explanation)> {
        let stuck = |demand: &Arc<Demand>| {
            let group = self.of_demand(demand).filter(|group| !group.stuck.is_empty())?;
            Some((demand.clone(), group.reason.clone()))
        };
        self.fresh.iter().filter_map(stuck).collect()
    }

    /// The group with this demand; `None` if no task waits for it.
    pub(crate) fn group(&self, demand: &Demand) -> Option<GroupId> {
        self.ids.get(demand).copied()
    }

    fn of_demand(&self, demand: &Demand) -> Option<&Group> {
        self.groups.get(self.ids.get(demand)?)
    }

    fn in_order(&self) -> impl Iterator<Item = &Group> {
        self.ids.values().filter_map(|id| self.groups.get(id))
    }

    /// The next task of a group to place.
    pub(crate) fn next(&self, group: GroupId) -> Option<&TaskId> {
        let group = self.groups.get(&group)?;
        group.stuck.first().or_else(|| group.fresh.first())
    }

    /// Marks the remaining tasks of a group as stuck for this reason. Returns at most `max` tasks whose status doesn't
    /// have the reason yet; [`joined`](Self::joined) returns the group until the others are handled too.
    pub(crate) fn mark_stuck(
        &mut self,
        demand: &Arc<Demand>,
        reason: &Explanation,
        max: usize,
    ) -> Vec<TaskId> {
        self.stale.remove(demand);
        let group = self.ids.get(demand).and_then(|id| self.groups.get_mut(id));
        let Some(group) = group else { return Vec::new() };
        if group.reason != *reason {
            reason.clone_into(&mut group.reason);
            let reported = std::mem::take(&mut group.stuck);
            group.fresh.extend(reported);
        }
        let unreported: Vec<TaskId> =
            std::iter::from_fn(|| group.fresh.pop_first()).take(max).collect();
        group.stuck.extend(unreported.iter().cloned());
        if group.fresh.is_empty() {
            self.fresh.remove(demand);
        } else {
            self.fresh.insert(demand.clone());
        }
        unreported
    }

    /// Marks all reasons as stale, after a change that may affect them.
    pub(crate) fn mark_reasons_stale(&mut self) {
        let stuck = self.groups.values().filter(|group| !group.stuck.is_empty());
        self.stale.extend(stuck.map(|group| group.demand.clone()));
    }

    /// At most `max` groups with stale reasons.
    pub(crate) fn stale_groups(&self, max: usize) -> Vec<Arc<Demand>> {
        self.stale.iter().take(max).cloned().collect()
    }

    /// Whether any reason is stale.
    pub(crate) fn has_stale_reasons(&self) -> bool {
        !self.stale.is_empty()
    }
}
