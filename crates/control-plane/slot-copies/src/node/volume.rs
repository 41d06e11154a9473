//! The states of a volume that belongs to a copy of a slot's data.
//!
//! ```text
//!                  a task needs it                a handover begins
//!  Arrived ─────────────────────────► InPlace ─────────────────────────► HandedOver
//!  NAME.new-COPY.EPOCH                NAME    ◄───────────────────────── NAME.old-COPY.EPOCH
//!                                       │      the handover was cancelled
//!                                       │ a later copy needs the name
//!                                       ▼
//!                                     GivenUp
//!                                     NAME.given-up-COPY.EPOCH
//! ```
//!
//! A volume that a job has restored is named `NAME.restored-COPY`, and goes the same ways as an arrived one. Either can
//! also be handed over at once. The state is in the volume's name. So a transition is a rename,
//! which is atomic and needs no space, and no container finds an old copy by accident.

use swarm_proto::copies::{self, MarkedVolume};

use super::order::is_same_copy;

pub(crate) const RESTORED: &str = ".restored-";

/// Says that a volume belongs to a copy of a slot's data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mark {
    /// The service's name and the slot's number.
    pub slot: String,
    /// Identifies the copy.
    pub copy_id: String,
    /// The name under which the slot mounts the volume.
    pub name: String,
    /// How many volumes the copy had when it came from another node; 0 if it did not.
    pub received_count: usize,
    /// Is the same for all copies of a slot. Empty in the marks of version 0.1.0.
    pub lineage: String,
    /// Is greater for later copies.
    pub generation: u64,
    /// The epoch of the last handover in which the slot was another slot's companion.
    pub companion_epoch: Option<u64>,
}

/// A local volume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Volume {
    /// Its present name.
    pub name: String,
    /// One for each slot that has used it.
    pub marks: Vec<Mark>,
}

/// The state of a volume. The numbers are the epochs in which it entered the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyState {
    /// Tasks mount it.
    InPlace,
    /// Another node may have newer data, unless the leader names this copy in a later epoch.
    HandedOver(u64),
    /// It has come from another node, and no task has used it yet.
    Arrived(u64),
    /// It has made way for another copy, and its data is nowhere else.
    GivenUp(u64),
    /// A job has filled it, and no task has used it yet.
    Restored,
}

impl CopyState {
    /// The name that a volume has in this state.
    pub(crate) fn name(self, name: &str, copy_id: &str) -> String {
        match self {
            Self::InPlace => name.to_owned(),
            Self::HandedOver(epoch) => format!("{name}.old-{copy_id}.{epoch}"),
            Self::Arrived(epoch) => format!("{name}.new-{copy_id}.{epoch}"),
            Self::GivenUp(epoch) => format!("{name}.given-up-{copy_id}.{epoch}"),
            Self::Restored => format!("{name}{RESTORED}{copy_id}"),
        }
    }

    pub(crate) fn epoch(self) -> Option<u64> {
        match self {
            Self::InPlace | Self::Restored => None,
            Self::HandedOver(epoch) | Self::Arrived(epoch) | Self::GivenUp(epoch) => Some(epoch),
        }
    }
}

impl Volume {
    /// The mark of this slot.
    pub fn mark(&self, slot: &str) -> Option<&Mark> {
        self.marks.iter().find(|mark| mark.slot == slot)
    }

    /// The state for the slot of one of the marks; `None` if another slot has moved the volume without that slot.
    pub(crate) fn state(&self, mark: &Mark) -> Option<CopyState> {
        if self.name == mark.name {
            return Some(CopyState::InPlace);
        }
        let suffix = self.name.strip_prefix(&mark.name)?;
        if suffix.starts_with(RESTORED) {
            return Some(CopyState::Restored);
        }
        let (kind_and_id, epoch) = suffix.rsplit_once('.')?;
        let epoch = epoch.parse().ok()?;
        let (state, copy_id) = match kind_and_id.split_once('-')? {
            (".old", copy_id) => (CopyState::HandedOver(epoch), copy_id),
            (".new", copy_id) => (CopyState::Arrived(epoch), copy_id),
            _ => return Some(CopyState::GivenUp(epoch)),
        };
        let took_part = is_same_copy(copy_id, &mark.copy_id) || Some(epoch) <= mark.companion_epoch;
        took_part.then_some(state)
    }
}

impl From<&MarkedVolume> for Volume {
    fn from(volume: &MarkedVolume) -> Self {
        let marks = volume.marks.iter().cloned().map(|mark| Mark {
            slot: mark.slot,
            copy_id: mark.copy_id,
            name: mark.name,
            received_count: usize::try_from(mark.received_count).unwrap_or(usize::MAX),
            lineage: mark.lineage,
            generation: mark.generation,
            companion_epoch: mark.companion_epoch,
        });
        Self { name: volume.name.clone(), marks: marks.collect() }
    }
}

impl From<Volume> for MarkedVolume {
    fn from(volume: Volume) -> Self {
        let marks = volume.marks.into_iter().map(|mark| copies::Mark {
            slot: mark.slot,
            copy_id: mark.copy_id,
            name: mark.name,
            received_count: mark.received_count as u64,
            lineage: mark.lineage,
            generation: mark.generation,
            companion_epoch: mark.companion_epoch,
        });
        Self { name: volume.name, marks: marks.collect(), size: None }
    }
}
