//! Waits for the followers of a network to acknowledge a round, and holds the tasks that drain meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_heartbeat::allowance;
use swarm_proto::id::{NodeId, TaskId};
use swarm_proto::v1::Task;

use super::ACKNOWLEDGEMENT_WAIT_MAX;

/// From this round trip on, a network's nodes count as distant, and their links may lose packets.
const DISTANT: Duration = Duration::from_millis(10);
/// TCP repeats a lost packet of its handshake after this time.
const HANDSHAKE_RETRY: Duration = Duration::from_secs(1);

/// Increases with time, so the first wait is the first to expire.
type WaitId = u64;

/// All waits of a term.
#[derive(Debug, Default)]
pub(super) struct Waits {
    last: WaitId,
    open: BTreeMap<WaitId, Wait>,
    /// The rounds that each follower has not acknowledged, oldest first. Some of their waits may have expired.
    owed: BTreeMap<NodeId, VecDeque<(u64, WaitId)>>,
    /// Tasks that distant followers have dropped, by the time until which they are still held. A connection that a node
    /// has already sent their way would be reset if they stopped listening during its handshake.
    lingering: BTreeMap<(Instant, WaitId), Vec<Arc<Task>>>,
    /// By node and task ID: the tasks that drain, each with its number of entries in `open` and `lingering`.
    held: BTreeMap<NodeId, BTreeMap<TaskId, (Arc<Task>, usize)>>,
}

/// The wait for one round on one network.
#[derive(Debug)]
struct Wait {
    deadline: Instant,
    /// The store's version in the round before.
    version_before: u64,
    /// The number of followers that have not acknowledged.
    missing: usize,
    /// The round trip of the farthest follower.
    farthest: Duration,
    tasks: Vec<Arc<Task>>,
}

impl Waits {
    /// Holds the tasks until these followers, each given with its round trip, have acknowledged the round `sequence`.
    pub(super) fn begin<'a>(
        &mut self,
        now: Instant,
        sequence: u64,
        version_before: u64,
        followers: impl Iterator<Item = (&'a NodeId, Duration)>,
        tasks: Vec<Arc<Task>>,
    ) {
        self.last += 1;
        let first_open = self.open.keys().next().copied().unwrap_or(self.last);
        let mut missing = 0;
        let mut farthest = Duration::ZERO;
        for (node_id, round_trip) in followers {
            farthest = farthest.max(round_trip);
            let owed = self.owed.entry(node_id.clone()).or_default();
            owed.drain(..owed.partition_point(|(_, id)| *id < first_open));
            owed.push_back((sequence, self.last));
            missing += 1;
        }
        if missing == 0 {
            return;
        }
        for task in &tasks {
            let held = self.held.entry(task.node_id.as_str().into()).or_default();
            held.entry(task.task_id()).or_insert_with(|| (task.clone(), 0)).1 += 1;
        }
        let deadline = now + ACKNOWLEDGEMENT_WAIT_MAX + allowance(farthest);
        // Waits expire in their order, so none ends before an earlier one.
        let deadline =
            self.open.values().next_back().map_or(deadline, |last| deadline.max(last.deadline));
        self.open.insert(self.last, Wait { deadline, version_before, missing, farthest, tasks });
    }

    /// Stops waiting for this node in the rounds up to `sequence`. Adds the nodes whose tasks are free to `released`.
    pub(super) fn acknowledge(
        &mut self,
        now: Instant,
        node_id: &NodeId,
        sequence: u64,
        released: &mut BTreeSet<NodeId>,
    ) {
        let Some((node_id, mut owed)) = self.owed.remove_entry(node_id) else { return };
        for (_, id) in owed.drain(..owed.partition_point(|(round, _)| *round <= sequence)) {
            let Some(wait) = self.open.get_mut(&id) else { continue };
            wait.missing -= 1;
            if wait.missing > 0 {
                continue;
            }
            if wait.farthest >= DISTANT && !wait.tasks.is_empty() {
                let until = now + HANDSHAKE_RETRY + allowance(wait.farthest);
                self.lingering.insert((until, id), std::mem::take(&mut wait.tasks));
            }
            self.end(id, released);
        }
        if !owed.is_empty() {
            self.owed.insert(node_id, owed);
        }
    }

    /// Ends the waits whose time is over.
    pub(super) fn expire(&mut self, now: Instant, released: &mut BTreeSet<NodeId>) {
        while let Some(first) = self.lingering.first_entry().filter(|first| first.key().0 <= now) {
            let tasks = first.remove();
            self.release(tasks, released);
        }
        let mut last_with_tasks = None;
        while let Some((&id, wait)) = self.open.first_key_value()
            && wait.deadline <= now
        {
            if !wait.tasks.is_empty() {
                last_with_tasks = Some((id, wait.missing));
            }
            self.end(id, released);
        }
        if let Some((id, late_nodes)) = last_with_tasks {
            tracing::warn!(
                late_nodes,
                node.id = self.late_node(id).map(NodeId::as_str),
                "stopping tasks that slow nodes may still send connections to"
            );
        }
    }

    /// One of the nodes that have not acknowledged the round of a wait.
    fn late_node(&self, id: WaitId) -> Option<&NodeId> {
        let late = self.owed.iter().find(|(_, owed)| owed.iter().any(|(_, wait)| *wait == id));
        late.map(|(node_id, _)| node_id)
    }

    /// Stops holding a task that has ended.
    pub(super) fn forget(&mut self, task: &Task) {
        let Some(held) = self.held.get_mut(task.node_id.as_str()) else { return };
        held.remove(&task.id);
        if held.is_empty() {
            self.held.remove(task.node_id.as_str());
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let open = self.open.values().next().map(|wait| wait.deadline);
        let lingering = self.lingering.keys().next().map(|(until, _)| *until);
        open.into_iter().chain(lingering).min()
    }

    /// The store's version before the oldest round that is still awaited.
    pub(super) fn version_before(&self) -> Option<u64> {
        self.open.values().next().map(|wait| wait.version_before)
    }

    /// The last round that the node has to acknowledge.
    pub(super) fn last_owed(&self, node_id: &NodeId) -> Option<u64> {
        self.owed.get(node_id)?.back().map(|(sequence, _)| *sequence)
    }

    pub(super) fn tasks_of(&self, node_id: &NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.held.get(node_id).into_iter().flat_map(BTreeMap::values).map(|(task, _)| task)
    }

    fn end(&mut self, id: WaitId, released: &mut BTreeSet<NodeId>) {
        if let Some(wait) = self.open.remove(&id) {
            self.release(wait.tasks, released);
        }
    }

    fn release(&mut self, tasks: Vec<Arc<Task>>, released: &mut BTreeSet<NodeId>) {
        for task in tasks {
            let held = self.held.get_mut(task.node_id.as_str());
            let Some((_, waits)) = held.and_then(|held| held.get_mut(&task.id)) else { continue };
            *waits -= 1;
            if *waits == 0 {
                self.forget(&task);
                released.insert(task.node_id.as_str().into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_outlasts_the_handshakes_of_distant_nodes() {
        for (round_trip_ms, held_ms) in [(1, None), (80, Some(1800))] {
            let now = Instant::now();
            let node = NodeId::from("n");
            let task = Arc::new(Task { node_id: "n".into(), ..Task::default() });
            let mut waits = Waits::default();
            let mut released = BTreeSet::new();
            let followers = std::iter::once((&node, Duration::from_millis(round_trip_ms)));
            waits.begin(now, 1, 0, followers, vec![task]);
            let now = now + Duration::from_secs(2);
            waits.acknowledge(now, &node, 1, &mut released);
            assert_eq!(waits.deadline(), held_ms.map(|it| now + Duration::from_millis(it)));
            if let Some(deadline) = waits.deadline() {
                assert_eq!(waits.tasks_of(&node).count(), 1);
                waits.expire(deadline, &mut released);
            }
            assert_eq!(waits.tasks_of(&node).count(), 0);
            assert!(released.contains(&node));
        }
    }
}
