//! Finds a slot's current copy among those that the nodes have listed, when its record may be outdated.
//!
//! A node lists its copies whenever it registers, which all nodes do after a restore. The latest generation that a task
//! may have used is the current one. If that was handed over, only its receiver can have the current data.

use std::collections::{HashMap, HashSet};

use crate::node::is_same_copy;
use swarm_proto::v1::slot_copy::State;
use swarm_proto::v1::{Node, SlotCopy, SlotData};
use swarm_store::Tables;

use super::home::give_up_hint;

/// A node can list any number, and epochs must be able to grow beyond it.
const EPOCH_MAX: u64 = u64::MAX / 2;

/// What the nodes have said since the last restore.
pub(super) struct Census<'a> {
    tables: &'a Tables,
    by_slot: HashMap<&'a str, Vec<Found<'a>>>,
    /// The nodes that may have copies, and have said nothing.
    silent: Vec<&'a Node>,
}

/// A copy on a node.
#[derive(Clone, Copy)]
pub(super) struct Found<'a> {
    pub(super) node: &'a Node,
    pub(super) copy: &'a SlotCopy,
}

/// The result of a search.
#[derive(Clone, Copy)]
pub(super) enum Finding<'a> {
    /// This node will soon list its copies, or count as down.
    Pending(&'a Node),
    Current(Found<'a>),
    /// No node contradicts the record.
    AsRecorded,
    /// The current copy is not to be found.
    Lost {
        /// The best other copy, which needs a user's consent.
        fallback: Option<Found<'a>>,
        /// A node that is down and may have the current copy.
        suspect: Option<&'a Node>,
    },
}

impl<'a> Census<'a> {
    pub(super) fn new(tables: &'a Tables, restore_count: u64) -> Self {
        let mut census = Self { tables, by_slot: HashMap::new(), silent: Vec::new() };
        let mut heard = HashSet::new();
        for node in tables.iter::<Node>().filter(|node| node.is_ours()) {
            if node.status.as_ref().is_none_or(|status| status.restore_count < restore_count) {
                census.silent.push(node);
                continue;
            }
            heard.insert(machine(node));
            for copy in copies(node).filter(|copy| copy.epoch.max(copy.generation) < EPOCH_MAX) {
                census.by_slot.entry(&copy.slot).or_default().push(Found { node, copy });
            }
        }
        // A machine that has joined again has listed its copies as a new node, so its old node hides nothing.
        census.silent.retain(|node| !(node.is_down() && heard.contains(&machine(node))));
        census
    }

    /// Searches a slot's data. Any node could claim to have data for a slot that the record knows nothing about, so only
    /// nodes that `may_run` the slot are believed then.
    pub(super) fn search(&self, data: &SlotData, may_run: impl Fn(&Node) -> bool) -> Finding<'a> {
        // Any node that has yet to answer may have a newer copy than all that are known.
        if let Some(node) = self.silent.iter().find(|node| !node.is_down()) {
            return Finding::Pending(node);
        }
        let successors = self.of(data).filter(|found| is_successor(data, found.copy));
        let own = self.of(data).find(|found| is_recorded(data, found.node, found.copy));
        let own = own.or_else(|| self.rejoined(data));
        // No task has used a copy that has only arrived, and its handover may have been cancelled.
        let used = successors.clone().filter(|found| found.copy.state() != State::Arrived);
        let latest = used.max_by_key(|found| found.copy.generation).or(own);
        let mut arrivals = successors.filter(|found| found.copy.state() == State::Arrived);
        // Data that has been handed over is current only where that very handover has arrived.
        let current = latest.and_then(|latest| match latest.copy.state() {
            State::InPlace | State::Arrived => Some(latest),
            State::HandedOver => {
                arrivals.clone().find(|found| found.copy.epoch == latest.copy.epoch)
            }
            State::Displaced => None,
        });
        if let Some(current) =
            current.filter(|found| !data.lineage.is_empty() || may_run(found.node))
        {
            return Finding::Current(current);
        }

        self.without_current(data, current, latest.or_else(|| arrivals.next()))
    }

    /// `unbelieved` is a current copy on a node that may not run the slot, and `latest` the newest copy in any state.
    fn without_current(
        &self,
        data: &SlotData,
        unbelieved: Option<Found<'a>>,
        latest: Option<Found<'a>>,
    ) -> Finding<'a> {
        let home = self.silent.iter().find(|node| node.id == data.node_id);
        let suspect = home.or(self.silent.first()).copied();
        // Version 0.1.0 has made such a copy, so its age is unknown.
        let undated = self
            .of(data)
            .find(|found| found.copy.generation == 0 && found.copy.state() == State::InPlace);
        let latest = latest.or(undated.filter(|_| data.lineage.is_empty()));
        let home_node = self.tables.get::<Node>(&data.node_id);
        // Docker Engine lists no copies, and neither does a record that 0.1.0 has written.
        let cannot_tell = home.is_none() && home_node.is_some_and(|node| !lists_copies(node));
        // A census lists only marked volumes, so unmarked data is in none.
        let has_nothing_to_list = !data.is_marked && suspect.is_none();
        if latest.is_none() && (cannot_tell || has_nothing_to_list) {
            return Finding::AsRecorded;
        }
        let fallback = unbelieved
            .or(undated.filter(|found| found.copy.lineage.is_empty()))
            .or(latest)
            .or_else(|| self.twin(data));
        let fallback = fallback
            .filter(|found| found.copy.state() != State::Displaced && !found.node.is_down());
        Finding::Lost { fallback, suspect }
    }

    /// The record's copy on its machine, if that has become a new node. The machine of a restore always does.
    pub(super) fn rejoined(&self, data: &SlotData) -> Option<Found<'a>> {
        self.twin(data).filter(|found| match self.tables.get::<Node>(&data.node_id) {
            Some(old) => old.is_down() && machine(old) == machine(found.node),
            None => found.node.hostname() == data.hostname,
        })
    }

    /// The record's copy on another node that is not down. That may also be an old image of the disk.
    pub(super) fn twin(&self, data: &SlotData) -> Option<Found<'a>> {
        self.of(data).find(|Found { node, copy }| {
            // The marks of a running task may lack the latest generation, or the latest suffix of the ID.
            let is_as_recent = copy.generation == data.generation || copy.copy_id == data.copy_id;
            let is_recorded_copy = is_same_copy(&copy.copy_id, &data.copy_id) && is_as_recent;
            let is_other_node_up = node.id != data.node_id && !node.is_down();
            is_other_node_up && is_recorded_copy && copy.state() != State::Displaced
        })
    }

    fn of(&self, data: &SlotData) -> impl Iterator<Item = Found<'a>> + Clone + use<'a, '_> {
        self.by_slot.get(&*data.slot).into_iter().flatten().copied()
    }
}

impl Finding<'_> {
    /// Why the slot waits, and how that ends.
    pub(super) fn explain(self, data: &SlotData) -> String {
        let (fallback, suspect) = match self {
            Self::Lost { fallback, suspect } => (fallback, suspect),
            Self::Pending(node) => {
                let node = node.hostname();
                return format!("waiting for node {node} to list its volumes after a restore");
            }
            Self::Current(_) | Self::AsRecorded => return String::new(),
        };
        let what = if data.volume_names.is_empty() { "any earlier data" } else { "its data" };
        let why = match suspect.map(Node::hostname) {
            Some(node) => format!("node {node} is down and may have it"),
            None => "no node has a copy that is known to be current".to_owned(),
        };
        let start = match fallback.map(|found| found.node.hostname()) {
            Some(node) => format!("from the copy on {node}, which may be outdated"),
            None => "without the data".to_owned(),
        };
        format!(
            "waiting for {what} after a restore: {why}; {}",
            give_up_hint(&start, &data.copy_id)
        )
    }
}

/// Whether the record's node says that it has handed the copy over in a handover whose end the record does not know.
pub(super) fn contradicts(home: &Node, data: &SlotData) -> bool {
    copies(home).any(|copy| {
        is_recorded(data, home, copy)
            && copy.state() == State::HandedOver
            && copy.epoch >= data.epoch
    })
}

/// The host name and the address, by which a machine is recognised when it has joined again.
fn machine(node: &Node) -> (&str, &str) {
    (node.hostname(), node.address())
}

fn lists_copies(node: &Node) -> bool {
    node.description.as_ref().is_some_and(|description| description.volume_census.is_some())
}

fn copies(node: &Node) -> impl Iterator<Item = &SlotCopy> {
    let census =
        node.description.as_ref().and_then(|description| description.volume_census.as_ref());
    census.into_iter().flat_map(|census| &census.copies)
}

fn is_recorded(data: &SlotData, node: &Node, copy: &SlotCopy) -> bool {
    node.id == data.node_id && copy.slot == data.slot && is_same_copy(&copy.copy_id, &data.copy_id)
}

fn is_successor(data: &SlotData, copy: &SlotCopy) -> bool {
    (data.lineage.is_empty() || copy.lineage == data.lineage) && copy.generation > data.generation
}
