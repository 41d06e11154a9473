//! Why a node's volumes don't allow what an order asks for. Users see these texts.

use swarm_task_rules::labels::volumes::{ANYWAY, GIVE_UP};

/// A conflict between an order and a node's volumes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Conflict {
    /// A volume of the current copy is gone.
    #[error(
        "volume {name} with the slot's data is missing; to start without it, add the label {GIVE_UP}={copy_id}"
    )]
    Missing {
        /// The name under which tasks mount the volume.
        name: String,
        /// The current copy.
        copy_id: String,
    },
    /// A volume of an adopted copy is gone, and no task has used the copy yet.
    #[error(
        "a volume of the restored copy was removed; restore again, or to go on with the volumes that this node had before, add the label {GIVE_UP}={0}"
    )]
    RestoreRemoved(String),
    /// Another slot has moved a shared volume while the leader did not know that this slot needs it.
    #[error(
        "volume {name} has moved with {slot}; to use it there and leave the slot's other volumes behind, add a constraint for that node and add the label {GIVE_UP}={copy_id}{ANYWAY}"
    )]
    MovedAway {
        /// The name under which tasks mount the volume.
        name: String,
        /// The other slot.
        slot: String,
        /// The current copy.
        copy_id: String,
    },
    /// Another node may have newer data than this volume, and the order does not know that.
    #[error("volume {0} was handed over to another node")]
    HandedOver(String),
    /// A volume that is not the slot's has the name that the slot's volume needs.
    #[error("this node has another volume named {0}; remove it if nothing needs its data")]
    NameTaken(String),
    /// The same, and the volume is another slot's current one.
    #[error(
        "this node has another volume named {name}; it has the current data of {slot}, so let the task have another node"
    )]
    NameOwned {
        /// The volume's present name.
        name: String,
        /// The other slot.
        slot: String,
    },
    /// Two slots have different volumes for one name, so they can't move together.
    #[error(
        "that node has another volume named {0} beside the slot's own; remove it there if nothing needs its data"
    )]
    TwoVolumes(String),
    /// An errand names a volume that is gone, or has other marks now.
    #[error("volume {0} has changed in the meantime; try again")]
    Changed(String),
    /// The sender's list has a name twice, is too long, or lacks a volume that the task needs.
    #[error("the other node has announced other volumes than expected")]
    UnexpectedVolumes,
}
