//! Chooses among the nodes that fit, and spreads the tasks of a service evenly.
//!
//! Placement preferences divide the nodes into a tree by the values of their labels. Each task goes down into the
//! branch with the fewest tasks of the service, and there to the least loaded node. Each leaf has a heap, so a choice
//! takes logarithmic time. The result matches SwarmKit's `scheduleNTasksOnSubtree`.
//!
//! Without preferences there is one leaf, whose heap is filled on demand: first with the nodes that run tasks of the
//! service, then with the others by load, from an index that is always up to date. So a service with three tasks checks
//! three nodes that fit, not a hundred thousand. A task that must run beside another service is only tried on the nodes
//! of that service. Within a branch, affinity preferences come before the even spread. Nodes that a task avoids are not
//! in the tree, and are chosen when the tree has none left. Nodes with nearly full disks come last, in a tree of their own.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::SystemTime;

use crate::demand::Demand;
use crate::disk;
use crate::filter;
use crate::neighbours::ResolvedAffinity;
use crate::node::NodeInfo;
use crate::nodes::{NodeIndex, Nodes};
use crate::refusal::Refusal;
use swarm_task_rules::placement::constraint::Label;

/// The nodes that fit one demand, with their load.
pub(crate) struct Spread<'a> {
    now: SystemTime,
    demand: &'a Demand,
    affinity: &'a ResolvedAffinity,
    root: Branch,
    /// The avoided nodes that fit, in the demand's order.
    avoided: BinaryHeap<Reverse<(usize, NodeIndex)>>,
    /// The nodes that fit, but whose disks are nearly full.
    last_resorts: Branch,
    /// Of the nodes that only their disks hold back, the one with the fewest tasks of the service, and that number.
    held_back: Option<(u64, NodeIndex)>,
    untried: Untried,
    checks: usize,
}

/// The nodes that were not checked yet.
enum Untried {
    /// All nodes were checked.
    None,
    /// The nodes after this one by load.
    ByLoad(Option<(u64, NodeIndex)>),
}

#[derive(Default)]
struct Branch {
    /// Tasks of the service on all nodes of the branch, whether the nodes fit or not.
    tasks: u64,
    /// Sub-branches by the value of the next label; empty for a leaf.
    next: BTreeMap<String, Branch>,
    /// For a leaf, its nodes that fit, the least loaded on top.
    heap: BinaryHeap<Reverse<Rank>>,
}

/// Ranks a node: the lowest rank is chosen first, and earlier fields matter more. The index makes the order total.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    failures: usize,
    /// Number of unmet preferences.
    unmet: usize,
    active_of_service: u64,
    /// A standby shortens a move, which is no reason to put two tasks of a service on one node.
    lacks_standby: bool,
    active: u64,
    index: NodeIndex,
}

impl<'a> Spread<'a> {
    pub(crate) fn new(
        now: SystemTime,
        demand: &'a Demand,
        affinity: &'a ResolvedAffinity,
        nodes: &mut Nodes,
    ) -> Self {
        let mut spread = Self {
            now,
            demand,
            affinity,
            root: Branch::default(),
            avoided: BinaryHeap::new(),
            last_resorts: Branch::default(),
            held_back: None,
            untried: Untried::None,
            checks: 0,
        };
        if demand.spread.is_empty()
            && let Some(indexes) = affinity.candidates(nodes)
        {
            for (index, info) in
                indexes.into_iter().filter_map(|index| Some((index, nodes.at(index)?)))
            {
                spread.try_node(index, info);
            }
        } else if demand.spread.is_empty()
            && !affinity.has_preferences()
            && demand.head_start.is_none()
        {
            nodes.sort_for(demand);
            let service = &demand.service.service_id;
            for index in nodes.with_service(service) {
                if let Some(info) = nodes.at(index).filter(|info| info.staying_of(service) > 0) {
                    spread.try_node(index, info);
                }
            }
            spread.untried = Untried::ByLoad(None);
        } else {
            for (index, info) in nodes.iter() {
                spread.try_node(index, info);
            }
        }
        spread
    }

    /// How many nodes were checked so far.
    pub(crate) fn checks(&self) -> usize {
        self.checks
    }

    /// Takes the best node for one more task, and counts the task in the node's branch; `None` if no node has capacity.
    /// [`Spread::put_back`] makes the node available again.
    pub(crate) fn take(&mut self, nodes: &Nodes) -> Option<NodeIndex> {
        if let Some(fresh) = self.next_untried(nodes) {
            return Some(fresh);
        }
        let best = self.root.pop().map(|Reverse(rank)| rank.index);
        best.or_else(|| self.avoided.pop().map(|Reverse((_, index))| index))
            .or_else(|| self.last_resorts.pop().map(|Reverse(rank)| rank.index))
    }

    /// A node that has fewer tasks of the service than the `chosen` one, and was passed over for its disk.
    pub(crate) fn passed_over(&self, chosen: &NodeInfo) -> Option<NodeIndex> {
        let (tasks, index) = self.held_back?;
        (tasks < chosen.staying_of(&self.demand.service.service_id)).then_some(index)
    }

    /// Makes a node available again after its task was placed, if it has capacity for another.
    pub(crate) fn put_back(&mut self, index: NodeIndex, nodes: &Nodes) {
        if let Some(info) = nodes.at(index)
            && filter::check_again(self.demand, self.affinity, info)
        {
            self.offer(index, info, 0);
        }
    }

    /// Gives up a node that was taken but got no task, so that its branch does not count one.
    pub(crate) fn discard(&mut self, info: &NodeInfo) {
        if self.avoidance_rank(info).is_some() || disk::is_last_resort(&info.node) {
            return;
        }
        let mut branch = &mut self.root;
        for label in &self.demand.spread {
            let Some(next) = branch.next.get_mut(Label::value(label, &info.node)) else { return };
            next.tasks = next.tasks.saturating_sub(1);
            branch = next;
        }
    }

    /// The next node by load that has capacity and no task or failures of the service: no other node is better.
    fn next_untried(&mut self, nodes: &Nodes) -> Option<NodeIndex> {
        while let Untried::ByLoad(last) = self.untried {
            let Some(next) = nodes.next_by_load(self.demand, last) else {
                self.untried = Untried::None;
                break;
            };
            self.untried = Untried::ByLoad(Some(next));
            let (_, index) = next;
            let Some(info) = nodes.at(index) else { continue };
            // A node that got a task since then appears again later, with a higher load.
            if info.staying_of(&self.demand.service.service_id) > 0 {
                continue;
            }
            if info.failures.weight(self.now, &self.demand.service) > 0
                || self.avoidance_rank(info).is_some()
                || disk::is_last_resort(&info.node)
            {
                self.try_node(index, info);
                continue;
            }
            self.checks += 1;
            if filter::check_again(self.demand, self.affinity, info) {
                return Some(index);
            }
        }
        None
    }

    fn try_node(&mut self, index: NodeIndex, info: &NodeInfo) {
        self.checks += 1;
        let tasks = info.staying_of(&self.demand.service.service_id);
        let checked = filter::check(self.demand, self.affinity, info);
        if disk::is_last_resort(&info.node) && matches!(checked, Ok(()) | Err(Refusal::DiskFull)) {
            self.held_back = self.held_back.into_iter().chain([(tasks, index)]).min();
        }
        if checked.is_ok() {
            self.offer(index, info, tasks);
        } else if !self.demand.spread.is_empty() {
            // Without preferences, nodes that don't fit have no influence on the choice.
            self.root.leaf(&self.demand.spread, info, tasks);
        }
    }

    /// Adds a node to its heap, and adds `tasks` to the branches above it.
    fn offer(&mut self, index: NodeIndex, info: &NodeInfo, tasks: u64) {
        let rank = self.rank(index, info);
        let avoidance_rank = self.avoidance_rank(info);
        let leaf = self.root.leaf(&self.demand.spread, info, tasks);
        match avoidance_rank {
            _ if disk::is_last_resort(&info.node) => {
                self.last_resorts.leaf(&self.demand.spread, info, tasks).heap.push(Reverse(rank));
            }
            None => leaf.heap.push(Reverse(rank)),
            Some(order) => self.avoided.push(Reverse((order, index))),
        }
    }

    /// The position of a node among those that the task avoids.
    fn avoidance_rank(&self, info: &NodeInfo) -> Option<usize> {
        self.demand.avoided.iter().position(|id| *id == info.node.id)
    }

    fn rank(&self, index: NodeIndex, info: &NodeInfo) -> Rank {
        Rank {
            failures: info.failures.weight(self.now, &self.demand.service),
            unmet: self.affinity.unmet(info),
            active_of_service: info.staying_of(&self.demand.service.service_id),
            lacks_standby: self.demand.head_start.as_ref() != Some(&info.node.id),
            active: info.active,
            index,
        }
    }
}

impl Branch {
    /// The leaf that a node belongs to; adds `tasks` to the branches on the way.
    fn leaf(&mut self, labels: &[Label], info: &NodeInfo, tasks: u64) -> &mut Self {
        let mut branch = self;
        branch.tasks += tasks;
        for label in labels {
            branch = branch.next.entry(Label::value(label, &info.node).to_owned()).or_default();
            branch.tasks += tasks;
        }
        branch
    }

    /// Removes the best node, and counts one more task in the branches above it.
    fn pop(&mut self) -> Option<Reverse<Rank>> {
        let chosen = if self.next.is_empty() {
            self.heap.pop()
        } else {
            let open = self.next.values_mut().filter(|branch| branch.has_room());
            open.min_by_key(|branch| branch.tasks).and_then(Self::pop)
        };
        self.tasks += u64::from(chosen.is_some());
        chosen
    }

    fn has_room(&self) -> bool {
        !self.heap.is_empty() || self.next.values().any(Self::has_room)
    }
}
