//! A snapshot with the indexes that the examinations share.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, UNIX_EPOCH};

use swarm_client::objects::{Info, Node, Service, Task, Time};
use swarm_proto::reports::{DeadPort, MismatchedVolume, NodeReport, SlotVolumes};
use swarm_proto::resources::Strain;
use swarm_proto::v1::TaskReason;
use swarm_proto::{Circumstance, ReasonKind, v1};
use swarm_task_rules::lifecycle::Interruption;

use crate::coverage::has_short_history;
use crate::finding::{listed, quoted};
use crate::relations::Relations;
use crate::snapshot::Lists;

/// How long a machine that was shut down in good order may take to return.
const REBOOT_MAX: Duration = Duration::from_mins(5);
/// Until a task is this old, its program may just be slow to start.
const SLOW_START_MAX: Duration = Duration::from_mins(3);

pub(super) struct Scene<'a> {
    /// The leader's time, or that of the daemon if the leader reports none.
    pub(super) now: Time,
    pub(super) lists: &'a Lists,
    /// By the ID of the node.
    pub(super) nodes: HashMap<&'a str, &'a Node>,
    pub(super) reports: HashMap<&'a str, &'a NodeReport>,
    pub(super) nodes_by_name: Groups<&'a str, &'a Node>,
    /// By the ID of the service.
    tasks: Groups<&'a str, &'a Task>,
    pub(super) slots: Groups<&'a str, &'a SlotVolumes>,
    /// By the IDs of the reporting node and of the task, so that a node speaks only of its own tasks.
    pub(super) dead_ports: Groups<(&'a str, &'a str), &'a DeadPort>,
    pub(super) mismatches: Groups<(&'a str, &'a str), &'a MismatchedVolume>,
    pub(super) strains: Groups<(&'a str, &'a str), &'a Strain>,
    /// The IDs of the nodes, by protocol and port.
    pub(super) hidden_ports: Groups<(&'a str, u32), &'a str>,
    /// Whether any node may be rebooting.
    pub(super) has_reboot: bool,
    /// Whether the managers keep too few ended tasks to show a crash loop.
    pub(super) has_short_history: bool,
    /// Whether a node is getting an image or a volume, for which other tasks may wait.
    pub(super) has_transfer: bool,
    /// The nodes as the scheduler sees them, in the order of the list.
    pub(super) candidates: OnceCell<Vec<v1::Node>>,
    /// Which services use which. Unless a site fails or a name is shared, this has only their names.
    pub(super) relations: Relations<'a>,
}

/// Lists of values by their keys. An unknown key has an empty list.
pub(super) struct Groups<K, V>(HashMap<K, Vec<V>>);

impl<K: Eq + Hash, V> Groups<K, V> {
    fn of(pairs: impl Iterator<Item = (K, V)>) -> Self {
        let mut groups = HashMap::<K, Vec<V>>::new();
        pairs.for_each(|(key, value)| groups.entry(key).or_default().push(value));
        Self(groups)
    }

    pub(super) fn get(&self, key: K) -> &[V] {
        self.0.get(&key).map_or(&[], Vec::as_slice)
    }
}

impl<'a> Scene<'a> {
    pub(super) fn new(info: &Info, lists: &'a Lists) -> Self {
        let observed = || lists.observations.iter();
        let reports = || {
            observed()
                .flat_map(|observed| &observed.nodes)
                .filter_map(|node| Some((&*node.node_id, node.report.as_ref()?)))
        };
        let leaders_time = observed().next().map(|observed| {
            UNIX_EPOCH.checked_add(Duration::from_millis(observed.clock_ms.unsigned_abs()))
        });
        let mut scene = Self {
            now: leaders_time.map_or(info.system_time, Time),
            lists,
            nodes: lists.nodes.iter().map(|node| (&*node.id.0, node)).collect(),
            reports: reports().collect(),
            nodes_by_name: Groups::of(lists.nodes.iter().map(|node| (node.name(), node))),
            tasks: Groups::of(lists.tasks.iter().map(|task| (&*task.service_id.0, task))),
            slots: Groups::of(
                observed()
                    .flat_map(|observed| &observed.slots)
                    .map(|slot| (&*slot.service_id, slot)),
            ),
            dead_ports: Groups::of(reports().flat_map(|(node, report)| {
                report.dead_ports.iter().map(move |port| ((node, &*port.task_id), port))
            })),
            mismatches: Groups::of(reports().flat_map(|(node, report)| {
                report
                    .mismatched_volumes
                    .iter()
                    .map(move |volume| ((node, &*volume.task_id), volume))
            })),
            strains: Groups::of(reports().flat_map(|(node, report)| {
                let strains = report.resources.iter().flat_map(|resources| &resources.strains);
                strains.map(move |strain| ((node, &*strain.task_id), strain))
            })),
            hidden_ports: Groups::of(reports().flat_map(|(node, report)| {
                report.hidden_ports.iter().map(move |port| ((&*port.protocol, port.number), node))
            })),
            has_reboot: false,
            has_short_history: has_short_history(info),
            has_transfer: lists
                .tasks
                .iter()
                .any(|task| task.is_wanted() && reason(task).kind() == ReasonKind::InProgress),
            candidates: OnceCell::new(),
            relations: Relations::of(lists),
        };
        scene.has_reboot = lists.nodes.iter().any(|node| scene.may_be_rebooting(node));
        scene
    }

    pub(super) fn tasks(&self, service: &'a Service) -> &[&'a Task] {
        self.tasks.get(&service.id.0)
    }

    pub(super) fn node_name(&self, id: &str) -> &'a str {
        self.nodes.get(id).map_or("a removed node", |node| node.name())
    }

    /// Whether the node with this ID is a member, and not down.
    pub(super) fn is_up(&self, node_id: &str) -> bool {
        self.nodes.get(node_id).is_some_and(|node| !node.is_down())
    }

    /// The nodes of some tasks, as ` on node1, node2`; empty if they have none.
    pub(super) fn places(&self, tasks: &[&Task]) -> String {
        let ids = tasks.iter().map(|task| &task.node_id.0).filter(|id| !id.is_empty());
        let names = listed(ids.map(|id| self.node_name(id)));
        if names.is_empty() { names } else { format!(" on {names}") }
    }

    /// A node in a command: its name if that is unique and plain, since people check what they paste.
    pub(super) fn argument(&self, node: &'a Node) -> String {
        let name = node.name();
        let is_clear = self.nodes_by_name.get(name).len() == 1
            && !self.nodes.contains_key(name)
            && !name.starts_with('-');
        quoted(if is_clear { name } else { &node.id.0 })
    }

    /// Whether all these tasks may just be slow to start.
    pub(super) fn are_young(&self, tasks: &[&Task]) -> bool {
        tasks.iter().all(|task| self.age(task) < SLOW_START_MAX)
    }

    /// How long a task has had to start. The time in which it has waited for its node to return does not count.
    pub(super) fn age(&self, task: &Task) -> Duration {
        let returned = self.nodes.get(&*task.node_id.0).map_or_default(|node| node.updated_at);
        self.now.since(returned.min(task.updated_at).max(task.created_at))
    }

    /// Whether the node was shut down in good order only minutes ago.
    pub(super) fn may_be_rebooting(&self, node: &Node) -> bool {
        node.is_down()
            && node.status.message == Interruption::Shutdown.text()
            && self.now.since(node.updated_at) < REBOOT_MAX
    }
}

/// What a task's error means.
pub fn reason(task: &Task) -> TaskReason {
    if task.status.err.is_empty() {
        return TaskReason::default();
    }
    let typed = task.status.reason.as_ref().map(|sent| {
        let kind = ReasonKind::from_str_name(&sent.kind.to_uppercase()).unwrap_or_default();
        let names = sent.circumstances.iter().map(|name| name.to_uppercase());
        let reason = kind.with(names.filter_map(|name| Circumstance::from_str_name(&name)));
        TaskReason { subject: sent.subject.clone(), output: sent.output.clone(), ..reason }
    });
    swarm_task_rules::reason::completed(typed, &task.status.err)
}
