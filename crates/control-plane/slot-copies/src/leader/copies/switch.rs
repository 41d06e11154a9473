//! `swarm volume use`: makes any copy on a node the current one.
//!
//! The node first turns the copy into a restored one with a new ID. One log entry then adopts that, as the label
//! `swarm.volumes.adopt` would. If the second step is refused, the copy stays on its node as a restored one.

use std::collections::BTreeMap;
use std::time::SystemTime;

use swarm_proto::copies::copy::Kind;
use swarm_proto::copies::{Errand, UseRequest, UseResponse, errand};
use swarm_proto::v1::{Mount, Node, RestoredCopy, Service, SlotData};
use swarm_store::{Object as _, Tables, Write};
use swarm_task_rules::labels::VolumePolicy;

use super::{CopyError, Holdings, NodeErrand, shown_id};
use crate::leader::events::Events;
use crate::leader::home::{is_drained, is_out_of_reach, is_up};
use crate::leader::ledger::Ledger;
use crate::leader::record::{self, split_slot_name};
use crate::leader::search::Finding;
use crate::leader::slot::{Scene, Slot, constraints, creation_order, has_started, meets, policy};
use crate::leader::state::{self, Event, SlotState, has_data};
use crate::leader::{adoption, backups, names};

/// Takes the place of a copy's ID: the slot starts on empty volumes.
pub const EMPTY: &str = "empty";

/// A change of a slot's current copy that nothing stands against at present.
#[derive(Debug, Clone)]
pub struct Switch {
    /// What a node must do first.
    pub staging: Option<NodeErrand>,
    /// Afterwards: removes what the slot has not taken of a backup that was restored for this switch.
    pub cleanup: Option<NodeErrand>,
    /// What the user is told when the switch has taken effect.
    pub response: UseResponse,
    slot: String,
    version: String,
    /// `None` if the slot starts without data, on any node.
    copy: Option<RestoredCopy>,
}

impl Holdings<'_> {
    /// Plans a switch. The copy gets the ID `new_id`.
    ///
    /// # Errors
    /// If the switch could not take effect now.
    pub fn switch(
        &self,
        request: &UseRequest,
        new_id: &str,
        now: SystemTime,
    ) -> Result<Switch, CopyError> {
        let slot = &request.slot;
        let (service_name, number) = split_slot_name(slot);
        let service = self
            .tables
            .by_name::<Service>(service_name)
            .filter(|service| record::slot_name(service.name(), number) == *slot && number > 0);
        let service = service.ok_or_else(|| CopyError::NoService(slot.clone()))?;
        // This comes first, since it also explains why a copy is not what it was.
        if request.version != version(self.tables, slot) {
            return Err(CopyError::ChangedHands(slot.clone()));
        }
        let mounts = names::mounts_of_slot(service, number);
        if mounts.is_empty() {
            return Err(CopyError::NoVolumes(slot.clone()));
        }
        let is_away = self.records.get(slot).is_some_and(|data| is_out_of_reach(self.tables, data));
        if is_away && !request.volume_names.is_empty() {
            return Err(CopyError::NothingToKeep(slot.clone()));
        }
        let staging = match request.copy_id.as_str() {
            EMPTY => self.empty_volumes(request, mounts, new_id)?,
            _ => Some(self.staged_volumes(request, &mounts, new_id)?),
        };
        let copy = staging.as_ref().map(|(staging, volume_names)| RestoredCopy {
            id: new_id.to_owned(),
            node_id: staging.node_id.clone(),
            volume_names: volume_names.clone(),
            restore_count: record::restore_count(self.tables),
            ..RestoredCopy::default()
        });
        let response = UseResponse {
            replaced_id: self.current_id(slot).unwrap_or_default(),
            current_id: copy.as_ref().map_or_default(|copy| shown_id(&copy.node_id, slot, new_id)),
        };
        let staging = staging.map(|(staging, _)| staging);
        let switch = Switch {
            staging,
            cleanup: self.cleanup(request),
            response,
            slot: slot.clone(),
            version: request.version.clone(),
            copy,
        };
        switch.writes(self.tables, now)?;
        Ok(switch)
    }

    /// The errand that stages the chosen volumes of a copy, and their names.
    fn staged_volumes(
        &self,
        request: &UseRequest,
        mounts: &[Mount],
        new_id: &str,
    ) -> Result<(NodeErrand, Vec<String>), CopyError> {
        let copy = self.find(&request.slot, &request.copy_id)?;
        if copy.kind == Kind::Current {
            return Err(CopyError::IsCurrent(copy.id.clone(), request.slot.clone()));
        }
        let names = chosen(request, copy.volumes.keys().cloned().collect())?;
        if mounts.iter().all(|mount| !names.contains(&mount.source)) {
            return Err(CopyError::NotMounted(request.slot.clone(), names.join(", ")));
        }
        let mut staging = copy.errand(errand::Kind::Stage, new_id);
        staging.errand.volumes = names.iter().map(|name| copy.volumes[name].clone()).collect();
        Ok((staging, names))
    }

    /// The errand that removes the volumes of a temporary copy that the request does not ask for.
    fn cleanup(&self, request: &UseRequest) -> Option<NodeErrand> {
        let copy = self.find(&request.slot, &request.copy_id).ok()?;
        self.restore_of(copy)
            .filter(|restore| restore.is_temporary && !request.volume_names.is_empty())?;
        let rest = copy.volumes.iter().filter(|(name, _)| !request.volume_names.contains(name));
        let mut removal = copy.errand(errand::Kind::Remove, "");
        removal.errand.volumes = rest.map(|(_, volume)| (*volume).clone()).collect();
        Some(removal)
    }

    /// The errand that stages empty volumes, and their names. They are made beside the slot's data; `None` if that is not
    /// within reach.
    fn empty_volumes(
        &self,
        request: &UseRequest,
        mut mounts: Vec<Mount>,
        new_id: &str,
    ) -> Result<Option<(NodeErrand, Vec<String>)>, CopyError> {
        let names = chosen(request, mounts.iter().map(|mount| mount.source.clone()).collect())?;
        let data = self.records.get(&request.slot);
        let Some(data) = data.filter(|data| has_data(data) && is_up(self.tables, &data.node_id))
        else {
            return Ok(None);
        };
        if !self.surveys.contains_key(&data.node_id) {
            return Err(CopyError::Silent(data.hostname.clone()));
        }
        mounts.retain(|mount| names.contains(&mount.source));
        let errand = Errand {
            kind: errand::Kind::Stage.into(),
            slots: vec![request.slot.clone()],
            new_id: new_id.to_owned(),
            empty_mounts: mounts,
            ..Errand::default()
        };
        Ok(Some((NodeErrand { node_id: data.node_id.clone(), errand }, names)))
    }
}

impl Switch {
    /// The switch to a copy that its node has staged, or is about to.
    pub(super) fn to_staged(tables: &Tables, slot: &str, copy: RestoredCopy) -> Self {
        Self {
            staging: None,
            cleanup: None,
            response: UseResponse::default(),
            slot: slot.to_owned(),
            version: version(tables, slot),
            copy: Some(copy),
        }
    }

    /// The writes with which the switch takes effect. They must go into one log entry.
    ///
    /// # Errors
    /// If the data has changed hands since the user was asked, or something else stands against the switch now.
    pub fn writes(&self, tables: &Tables, now: SystemTime) -> Result<Vec<Write>, CopyError> {
        if self.version != version(tables, &self.slot) {
            return Err(CopyError::ChangedHands(self.slot.clone()));
        }
        let scene = Scene::new(now, tables);
        let service =
            scene.service(&self.slot).ok_or_else(|| CopyError::NoService(self.slot.clone()))?;
        policy(service).ok_or_else(|| CopyError::NoLabel(service.name().to_owned()))?;
        let ledger = Ledger::of(tables);
        let blank = || SlotData { slot: self.slot.clone(), ..SlotData::default() };
        let data = record::get(tables, &self.slot).unwrap_or_else(blank);

        let mut changed = BTreeMap::new();
        for (slot, event) in self.events(&Slot::new(&scene, &ledger, &data))? {
            let before =
                changed.remove(&slot).or_else(|| record::get(tables, &slot)).unwrap_or_else(blank);
            changed.insert(slot, state::apply(before, event, scene.moment));
        }
        let mut writes = record::SLOTS.put_all(tables, &changed);
        writes.extend(self.end_of_adoption(tables, service));
        Ok(writes)
    }

    fn events(&self, slot: &Slot<'_, '_>) -> Result<Events, CopyError> {
        let is_lost =
            slot.state() == SlotState::InDoubt && matches!(slot.search(), Finding::Lost { .. });
        if !is_lost && !slot.data.copy_id.is_empty() {
            check_settled(slot.scene.tables, slot.data)?;
        }
        if slot.carrier().is_some() {
            return Err(CopyError::Moving(self.slot.clone()));
        }
        let Some(copy) = &self.copy else {
            let has_record = !slot.data.copy_id.is_empty();
            return Ok(if has_record { slot.leaving_data(Event::Emptied) } else { Events::new() });
        };
        let events = slot.switch_to(copy)?;

        if let Some(node) =
            slot.scene.node(&copy.node_id).filter(|node| node.id != slot.data.node_id)
            && let Some((name, _)) =
                events.iter().find(|(name, _)| would_be_stranded(slot.scene, name, node))
        {
            return Err(CopyError::UnsuitableNode(node.hostname().to_owned(), name.clone()));
        }
        Ok(events)
    }

    /// The command is the user's later word, so an adoption that the label has asked for and that waits must not follow.
    fn end_of_adoption(&self, tables: &Tables, service: &Service) -> Vec<Write> {
        let Some(requested) = adoption::requested(tables, service, &self.slot) else {
            return Vec::new();
        };
        let mut record = backups::of(tables, &self.slot);
        record.restores.iter_mut().for_each(|copy| copy.is_adopted |= copy.id == requested.id);
        backups::KIND.put_all(tables, &[(self.slot.clone(), record)].into())
    }
}

/// Whether a slot could neither run on this node nor leave it. With `move`, it takes its data to a node that suits it.
fn would_be_stranded(scene: &Scene<'_>, slot: &str, node: &Node) -> bool {
    scene.service(slot).is_some_and(|service| {
        policy(service) == Some(VolumePolicy::Keep)
            && (is_drained(node) || !meets(constraints(service), node))
    })
}

/// Fails while the record is about to change by itself.
pub(in crate::leader) fn check_settled(tables: &Tables, data: &SlotData) -> Result<(), CopyError> {
    let is_unconfirmed = record::is_unconfirmed(tables, data);
    match SlotState::of(data) {
        state if state == SlotState::InDoubt || is_unconfirmed => {
            Err(CopyError::InDoubt(data.slot.clone()))
        }
        SlotState::HandingOver(_) => Err(CopyError::Moving(data.slot.clone())),
        _ => Ok(()),
    }
}

/// Changes whenever the slot's data changes hands: it moves or is replaced, or its node goes away or comes back.
pub(super) fn version(tables: &Tables, slot: &str) -> String {
    let Some(data) = record::get(tables, slot).filter(has_data) else { return "none".to_owned() };
    if is_up(tables, &data.node_id) {
        return format!("{}/{}", data.copy_id, data.node_id);
    }
    // A node that comes back and is lost again has run another task in between.
    let (service_name, number) = split_slot_name(slot);
    let tasks = tables
        .by_name::<Service>(service_name)
        .into_iter()
        .flat_map(|service| tables.tasks_by_slot(&service.id, number));
    let last = tasks
        .filter(|task| task.node_id == data.node_id && has_started(task))
        .max_by_key(|task| creation_order(task));
    format!("{}/away/{}", data.copy_id, last.map_or("", |task| &task.id))
}

/// Those of the names that the request asks for.
fn chosen(request: &UseRequest, mut names: Vec<String>) -> Result<Vec<String>, CopyError> {
    if let Some(name) = request.volume_names.iter().find(|name| !names.contains(name)) {
        return Err(CopyError::NoSuchVolume { name: name.clone(), found: names.join(", ") });
    }
    names.retain(|name| request.volume_names.is_empty() || request.volume_names.contains(name));
    Ok(names)
}
