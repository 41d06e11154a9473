//! The leader's order for a task, and the IDs of copies in it.

use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::{SlotData, VolumeOrder};

/// An order with the records that it refers to.
#[derive(Debug, Clone, Default)]
pub struct Order {
    /// What the node must do.
    pub step: Step,
    /// The record of the task's slot.
    pub data: SlotData,
    /// The local volumes that the task mounts.
    pub mounted_names: Vec<String>,
    /// Whether the task must wait if one of the slot's volumes is missing.
    pub needs_data: bool,
    /// The records of slots that share volumes with the task's slot.
    pub companions: Vec<SlotData>,
    /// The records of other slots on the task's node that name one of the volumes which are moving there.
    pub namesakes: Vec<SlotData>,
    /// Why the task waits, if that is its step.
    pub reason: String,
}

impl From<VolumeOrder> for Order {
    fn from(order: VolumeOrder) -> Self {
        let step = order.step();
        let VolumeOrder { data, mounted_names, needs_data, companions, namesakes, reason, .. } =
            order;
        Self {
            step,
            data: data.unwrap_or_default(),
            mounted_names,
            needs_data,
            companions,
            namesakes,
            reason,
        }
    }
}

impl Order {
    /// The volumes that the task mounts, and in which the slot has data.
    pub fn expected_names(&self) -> impl Iterator<Item = &String> {
        self.mounted_names.iter().filter(|name| self.data.volume_names.contains(name))
    }

    /// The record of the task's slot, and then those of its companions.
    pub fn records(&self) -> impl Iterator<Item = &SlotData> {
        std::iter::once(&self.data).chain(&self.companions)
    }

    /// The names of all volumes that the order is about. A name may occur more than once.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.records().flat_map(|data| &data.volume_names).chain(&self.mounted_names)
    }

    /// Whether the task may start: the leader has recorded every volume that the task can write to.
    pub fn allows_start(&self) -> bool {
        self.step == Step::Use
            && self.data.is_marked
            && self.expected_names().count() == self.mounted_names.len()
    }
}

/// The ID that a copy was made with. The copy gets a new suffix whenever a user gives it up.
pub fn original_id(copy_id: &str) -> &str {
    copy_id.split('-').next().unwrap_or_default()
}

/// Whether two IDs name the same copy.
pub fn is_same_copy(one: &str, other: &str) -> bool {
    original_id(one) == original_id(other)
}

/// Whether a copy has had the first ID at some time before the second.
pub(crate) fn is_earlier_id(earlier: &str, later: &str) -> bool {
    let epoch = |id: &str| id.split_once('-').and_then(|(_, epoch)| epoch.parse::<u64>().ok());
    is_same_copy(earlier, later) && epoch(earlier) < epoch(later)
}

/// The ID of the copy that a task receives for the companion with this index. Its own slot's copy has the task's ID.
pub fn companion_copy_id(task_id: &str, index: usize) -> String {
    format!("{task_id}s{index}")
}
