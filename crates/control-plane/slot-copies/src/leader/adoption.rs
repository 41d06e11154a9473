//! `swarm.volumes.adopt`: makes a copy that a job has restored the current one, once.
//!
//! The slot's record changes at once, and its tasks are ended. The next task's node sets the old volumes aside, and gives
//! the new ones their names.
//!
//! # Rules
//!
//! 1. Of the copies that the label names, only the newest counts, and a slot adopts it only once.
//! 2. A copy must meet the `conditions`, both when a user names it and when the slot adopts it. Until it does, the slot
//!    keeps running on its old data.
//! 3. Slots that share one of the copy's volumes get the new volume in the same log entry.

mod conditions;

use std::collections::BTreeMap;

use swarm_proto::NodeLevel;
use swarm_proto::reports::NodeReport;
use swarm_proto::v1::{Annotations, Node, RestoredCopy, Service, SlotData};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::backup::{ADOPT, adoptions};
use swarm_task_rules::labels::volumes::given_up;

pub(super) use self::conditions::lost_era;
use self::conditions::{check_copy, follows, may_share};
use super::events::Events;
use super::home::is_out_of_reach;
use super::record::is_of;
use super::slot::Slot;
use super::state::{DataLocation, Event, SlotState};
use super::{backups, record};
use crate::node::{is_restored_name, restored_name};

/// Why a copy can't be adopted. Users see these texts.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum AdoptionError {
    #[error("no job has finished restoring a copy {0} for this service")]
    Unknown(String),
    #[error(
        "the copy {0} is from before a restore of the swarm itself, and can't be adopted; remove the label"
    )]
    Outdated(String),
    #[error("the node with the copy {0} is down or was removed")]
    NodeAway(String),
    #[error("the volume {0} was removed from its node; restore again")]
    Removed(String),
    #[error("the node with the copy {0} has not listed its volumes yet; try again")]
    Unreported(String),
    #[error("the node with the copy {0} has too many restored volumes to list; remove some")]
    Unlisted(String),
    #[error(
        "the copy is on another node than the data of {0}, and {1} uses a volume of the same name and can't go along; \
         restore a backup on the node of {0} instead"
    )]
    Shared(String, String),
    #[error(
        "the copy is on another node than the data of {0}, and lacks its volume {1}, which would be empty there; \
         move {0} to the copy's node first, for example with a constraint"
    )]
    Lacks(String, String),
    #[error("{0} shares a volume, and is moving or waits for its data; try again later")]
    SharerUnsettled(String),
    #[error(
        "the copy {0} was restored while the data of {1} was out of reach, and that data is back now; \
         \"swarm volume ls {1}\" shows both, and \"swarm volume use\" replaces one with the other"
    )]
    DataIsBack(String, String),
}

/// Refuses the IDs that a change adds to the label, unless their copies can be adopted now or were adopted before.
/// Returns the copies that the change adopts.
///
/// # Errors
/// The first such ID.
pub fn check(
    tables: &Tables,
    new: &Annotations,
    old: Option<&Annotations>,
) -> Result<Vec<RestoredCopy>, AdoptionError> {
    let mut copies = Vec::new();
    for id in added_ids(new, old) {
        // A swarm that was restored from an older state knows of the adoption only from the volumes' marks.
        if present_copy(tables, &new.name, id).is_some() {
            continue;
        }
        let (slot, copy) = restored_copy(tables, &new.name, id)
            .ok_or_else(|| AdoptionError::Unknown(id.to_owned()))?;
        if !copy.is_adopted {
            let data =
                record::get(tables, &slot).unwrap_or(SlotData { slot, ..SlotData::default() });
            check_copy(tables, &copy, &data)?;
            copies.push(copy);
        }
    }
    Ok(copies)
}

/// Warns if a change adds the ID of a slot's present data, such as the one that `swarm.volumes.give-up` takes.
pub fn warning(tables: &Tables, new: &Annotations, old: Option<&Annotations>) -> Option<String> {
    added_ids(new, old).find_map(|id| {
        let slot = present_copy(tables, &new.name, id)?.slot;
        Some(format!(
            "label {ADOPT}: {id} is the present data of {slot}, so nothing is adopted; \
             the tasks of a restore job name the IDs of their copies"
        ))
    })
}

/// Says how to undo an adoption or a give-up, if a rollback takes such a label away.
pub fn rollback_warning(service: &Service) -> Option<String> {
    let previous = service.previous_spec.as_ref()?.annotations.as_ref();
    let current = service.annotations()?;
    let mut newly_given_up =
        given_up(Some(current)).filter(|id| given_up(previous).all(|old| old != *id));
    added_ids(current, previous).next().or_else(|| newly_given_up.next())?;
    let name = service.name();
    Some(format!(
        "a rollback does not bring the earlier data of {name} back; \"swarm volume ls {name}\" shows where that \
         copy is, and \"swarm volume use\" returns to it"
    ))
}

/// The IDs that a change adds to the label.
pub fn added_ids<'a>(
    new: &'a Annotations,
    old: Option<&'a Annotations>,
) -> impl Iterator<Item = &'a str> {
    adoptions(Some(new)).filter(move |id| adoptions(old).all(|known| known != *id))
}

/// The record of the service's slot whose current copy has this ID.
fn present_copy(tables: &Tables, service: &str, id: &str) -> Option<SlotData> {
    record::all(tables).find(|data| is_of(&data.slot, service) && data.copy_id.starts_with(id))
}

/// The copy with this ID that a job has restored for one of the service's slots, after the name of that slot.
fn restored_copy(tables: &Tables, service: &str, id: &str) -> Option<(String, RestoredCopy)> {
    backups::all(tables).filter(|record| is_of(&record.slot, service)).find_map(|record| {
        let copy = record.restores.into_iter().find(|copy| copy.id.starts_with(id))?;
        Some((record.slot, copy))
    })
}

/// Refuses a copy unless its node reports all its volumes. Otherwise, the slot's task could stop for a successor that
/// can't start.
///
/// # Errors
/// The first volume that is missing, or the reason why that is unknown.
pub fn check_volumes(
    copy: &RestoredCopy,
    report: Option<&NodeReport>,
) -> Result<(), AdoptionError> {
    let report = report.ok_or_else(|| AdoptionError::Unreported(copy.id.clone()))?;
    let copies = report.volumes.iter().filter(|volume| volume.is_slot_copy);
    let is_missing = |name: &String| copies.clone().all(|volume| volume.name != *name);
    let mut names = copy.volume_names.iter().map(|name| restored_name(name, &copy.id));
    let Some(missing) = names.find(is_missing) else { return Ok(()) };
    // A list that is cut short has the restored volumes first, so any other volume in it shows that none was left out.
    let may_be_left_out = report.has_more_volumes
        && report.volumes.iter().all(|volume| is_restored_name(&volume.name));
    if may_be_left_out {
        return Err(AdoptionError::Unlisted(copy.id.clone()));
    }
    Err(AdoptionError::Removed(missing))
}

/// Whether the slot could adopt a copy that is restored on this node now.
pub(super) fn could_adopt_on(
    tables: &Tables,
    node: &Node,
    data: &SlotData,
    volume_names: &[String],
) -> bool {
    let copy = RestoredCopy {
        node_id: node.id.clone(),
        volume_names: volume_names.to_vec(),
        restore_count: record::restore_count(tables),
        ..RestoredCopy::default()
    };
    check_copy(tables, &copy, data).is_ok()
}

/// The slots whose copies the label may name. They may have no tasks.
pub(super) fn slots(tables: &Tables, service: &Service) -> Vec<String> {
    if adoptions(service.annotations()).next().is_none() {
        return Vec::new();
    }
    backups::all(tables)
        .map(|record| record.slot)
        .filter(|slot| is_of(slot, service.name()))
        .collect()
}

/// The newest of a slot's copies that the label names and that was not adopted yet.
pub(super) fn requested(tables: &Tables, service: &Service, slot: &str) -> Option<RestoredCopy> {
    let ids = adoptions(service.annotations()).filter(|id| !id.is_empty());
    // Most services lack the label, so their records of backups need not be read.
    ids.clone().next()?;
    let mut copies = backups::of(tables, slot).restores.into_iter();
    copies
        .rfind(|copy| ids.clone().any(|id| copy.id.starts_with(id)))
        .filter(|copy| !copy.is_adopted)
}

impl Slot<'_, '_> {
    /// The copy that the label asks for, if the service is tied to its data and the slot has not adopted that copy yet.
    pub(super) fn requested_copy(&self) -> Option<RestoredCopy> {
        let copy = requested(self.scene.tables, self.service?, &self.data.slot)?;
        (self.policy().is_some() && !self.data.adopted_ids.contains(&copy.id)).then_some(copy)
    }

    /// While the adoption can't succeed, the slot keeps running on its old data.
    pub(super) fn adopt_restored(&self) -> Option<Events> {
        self.switch_to(&self.requested_copy()?).ok()
    }

    /// The events that make a restored copy the current one, for this slot and those that share its volumes.
    pub(super) fn switch_to(&self, copy: &RestoredCopy) -> Result<Events, AdoptionError> {
        let tables = self.scene.tables;
        check_copy(tables, copy, self.data)?;
        let mut events = self.leaving_data(Event::Restored {
            location: self.location(&copy.node_id),
            copy: copy.clone(),
            can_keep: can_keep_volumes(tables, &copy.node_id),
        });
        for other in self.sharers(&copy.node_id, copy) {
            if !self.may_replace_volumes_of(other) {
                return Err(AdoptionError::SharerUnsettled(other.slot.clone()));
            }
            events.push((other.slot.clone(), replaced(other, copy)));
        }
        if copy.node_id != self.data.node_id {
            let sharers = self.sharers(&self.data.node_id, copy);
            for other in sharers.into_iter().filter(|other| follows(other, copy)) {
                events.extend(self.take_along(other, copy));
            }
        }
        Ok(events)
    }

    /// Whether a slot on the copy's node can get the copy's volumes in place of its own now.
    fn may_replace_volumes_of(&self, other: &SlotData) -> bool {
        let is_unsettled =
            matches!(SlotState::of(other), SlotState::InDoubt | SlotState::HandingOver(_));
        !is_unsettled
            && !self.scene.is_unconfirmed(other)
            && may_share(self.scene.tables, self.data, other)
    }

    /// The events with which a slot on this slot's node leaves its volumes there, and goes to the copy's node.
    fn take_along(&self, other: &SlotData, copy: &RestoredCopy) -> Events {
        let location =
            DataLocation { service_id: other.service_id.clone(), ..self.location(&copy.node_id) };
        let loss = is_out_of_reach(self.scene.tables, other).then_some(Event::Abandoned);
        let events = loss.into_iter().chain([replaced(other, copy), Event::Claimed(location)]);
        events.map(|event| (other.slot.clone(), event)).collect()
    }

    /// The other slots that name one of the copy's volumes on a node.
    fn sharers(&self, node_id: &str, copy: &RestoredCopy) -> Vec<&SlotData> {
        let owners = copy.volume_names.iter().flat_map(|name| self.ledger.owners(node_id, name));
        let by_slot: BTreeMap<_, _> = owners
            .filter(|other| other.slot != self.data.slot)
            .map(|other| (&other.slot, other))
            .collect();
        by_slot.into_values().collect()
    }
}

/// Whether the node with this ID and every possible leader know how a slot keeps the volumes that a copy lacks.
fn can_keep_volumes(tables: &Tables, node_id: &str) -> bool {
    let mut concerned = tables.iter::<Node>().filter(|node| node.may_lead() || node.id == node_id);
    concerned.all(|node| node.level() >= NodeLevel::V0_4)
}

/// The event that replaces those of a slot's volumes that the copy has.
fn replaced(other: &SlotData, copy: &RestoredCopy) -> Event {
    let shared = other.volume_names.iter().filter(|name| copy.volume_names.contains(name));
    Event::Replaced(shared.cloned().collect())
}

#[cfg(test)]
mod tests {
    use swarm_proto::reports::Volume;

    use super::*;

    #[test]
    fn only_a_copy_that_its_node_reports_is_adopted() {
        let copy =
            RestoredCopy { id: "a".into(), volume_names: vec!["db".into()], ..Default::default() };
        let check = |name: &str, has_more_volumes| {
            let volumes =
                vec![Volume { name: name.into(), is_slot_copy: true, ..Volume::default() }];
            let report = NodeReport { volumes, has_more_volumes, ..NodeReport::default() };
            check_volumes(&copy, Some(&report))
        };
        assert!(check("db.restored-a", false).is_ok());
        assert!(check("db.restored-a", true).is_ok());
        std::assert_matches!(check("db", true), Err(AdoptionError::Removed(_)));
        std::assert_matches!(check("db.restored-b", false), Err(AdoptionError::Removed(_)));
        std::assert_matches!(check("db.restored-b", true), Err(AdoptionError::Unlisted(_)));
        std::assert_matches!(check_volumes(&copy, None), Err(AdoptionError::Unreported(_)));
    }
}
