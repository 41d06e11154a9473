//! Decides which nodes to ask for their volumes, and what `swarm volume ls` and `swarm status` show of the answers.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::copies::copy::Kind;
use swarm_proto::copies::{Copy, Errand, Listing, MarkedVolume, Sharer, SlotCopies};
use swarm_proto::reports::ReturnedCopy;
use swarm_proto::v1::slot_data::Tie;
use swarm_proto::v1::{Node, Service, SlotData, VolumeSize};
use swarm_store::{Object as _, Tables};

use super::switch::version;
use super::{Held, Holdings, NodeErrand, Surveys, shown_id};
use crate::leader::home::{is_out_of_reach, is_up};
use crate::leader::ledger::Ledger;
use crate::leader::record::{is_of, slot_name, split_slot_name};
use crate::leader::search::Finding;
use crate::leader::slot::{Scene, Slot, policy};
use crate::leader::state::{SlotState, has_data};
use crate::leader::{backups, located_records, names, standby, uncovered_names};

/// The slots that a command is about.
#[derive(Debug, Clone, Copy)]
pub enum Scope<'a> {
    /// All slots.
    All,
    /// Those of the service with this name.
    Service(&'a str),
}

impl<'a> Scope<'a> {
    /// The service of the slot with this name.
    pub fn around(slot: &'a str) -> Self {
        Self::Service(split_slot_name(slot).0)
    }

    fn has(self, slot: &str) -> bool {
        match self {
            Self::All => true,
            Self::Service(name) => is_of(slot, name),
        }
    }
}

/// A survey for each node that may have a copy. `reported` has the marked volumes in the nodes' last reports.
pub fn surveys_for(
    tables: &Tables,
    reported: &Surveys,
    scope: Scope<'_>,
    measures: bool,
) -> Vec<NodeErrand> {
    let mut slots: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut add = |node_id: &str, slot: &str| {
        if scope.has(slot) && !node_id.is_empty() {
            slots.entry(node_id.to_owned()).or_default().insert(slot.to_owned());
        }
    };
    for (node_id, volumes) in reported {
        volumes.iter().flat_map(|volume| &volume.marks).for_each(|mark| add(node_id, &mark.slot));
    }
    // A node that is down has no report, and the report of any other may be a few seconds old.
    for node in tables.iter::<Node>() {
        let census =
            node.description.as_ref().and_then(|description| description.volume_census.as_ref());
        census.iter().flat_map(|census| &census.copies).for_each(|copy| add(&node.id, &copy.slot));
    }
    for record in backups::all(tables) {
        record.restores.iter().for_each(|copy| add(&copy.node_id, &record.slot));
    }
    let mut unmarked: BTreeMap<String, Vec<MarkedVolume>> = BTreeMap::new();
    for data in located_records(tables).filter(|data| scope.has(&data.slot)) {
        add(&data.node_id, &data.slot);
        let names = data.volume_names.into_iter().filter(|_| !data.is_marked);
        let volumes = names.map(|name| MarkedVolume { name, ..MarkedVolume::default() });
        unmarked.entry(data.node_id).or_default().extend(volumes);
    }
    let ledger = LazyCell::new(|| Ledger::of(tables));
    for record in standby::all(tables) {
        let members = standby::Group::around(tables, &ledger, &record.slot).members;
        if let Some(copy) =
            record.copy.filter(|_| members.iter().any(|member| scope.has(&member.slot)))
        {
            slots.entry(copy.node_id).or_default().insert(record.slot);
        }
    }
    slots.retain(|node_id, _| tables.get::<Node>(node_id).is_some());
    let errands = slots.into_iter().map(|(node_id, slots)| {
        let volumes = unmarked.remove(&node_id).unwrap_or_default();
        let errand =
            Errand { slots: Vec::from_iter(slots), volumes, measures, ..Errand::default() };
        NodeErrand { node_id, errand }
    });
    errands.collect()
}

impl Holdings<'_> {
    /// The copies of the slots. `backups` returns those of a slot that are in the repository.
    pub fn listing(
        &self,
        scope: Scope<'_>,
        now: std::time::SystemTime,
        backups: impl Fn(&str) -> Vec<Copy>,
    ) -> Listing {
        let scene = Scene::new(now, self.tables);
        let has_owner =
            |data: &&SlotData| data.tie() != Tie::None || scene.service(&data.slot).is_some();
        let recorded = self.records.values().filter(has_owner).map(|data| data.slot.clone());
        // A service that has never had a task can start on a backup.
        let tied = self.tables.iter::<Service>().filter(|service| policy(service).is_some());
        let first_slots = tied.map(|service| slot_name(service.name(), 1)).filter(|slot| {
            let (name, _) = split_slot_name(slot);
            let prefix = format!("{name}.");
            self.records.range(prefix..).next().is_none_or(|(other, _)| !is_of(other, name))
        });
        let all = recorded.chain(first_slots).chain(self.copies.keys().cloned());
        let mut slots: Vec<_> = all.filter(|slot| scope.has(slot)).collect();
        slots.sort_by(|one, other| split_slot_name(one).cmp(&split_slot_name(other)));
        slots.dedup();
        let mut ledger = Ledger::default();
        self.records.values().for_each(|data| ledger.put(data));
        let slots = slots.iter().map(|slot| self.slot_copies(&scene, &ledger, slot, backups(slot)));
        Listing { slots: slots.collect(), silent_hostnames: Vec::new() }
    }

    /// The copies without which slots have gone on, and about which nobody has decided since their node came back.
    pub fn returned(&self) -> Vec<ReturnedCopy> {
        let returned = self.copies.values().flatten().filter(|copy| copy.kind == Kind::Returned);
        let described = returned.map(|copy| ReturnedCopy {
            slot: copy.mark.slot.clone(),
            copy_id: copy.id.clone(),
            node_id: copy.node_id.to_owned(),
            volume_names: copy.volumes.keys().cloned().collect(),
        });
        described.collect()
    }

    /// The ID of a slot's current copy, also if its node has not answered.
    pub(super) fn current_id(&self, slot: &str) -> Option<String> {
        let data = self.records.get(slot).filter(|data| has_data(data))?;
        let surveyed = self.current(slot).map(|copy| copy.id.clone());
        surveyed.or_else(|| Some(shown_id(&data.node_id, slot, &data.copy_id)))
    }

    fn slot_copies(
        &self,
        scene: &Scene<'_>,
        ledger: &Ledger,
        slot: &str,
        backups: Vec<Copy>,
    ) -> SlotCopies {
        let service = scene.service(slot);
        let number = split_slot_name(slot).1;
        let mounts = service.map_or_default(|service| names::mounts_of_slot(service, number));
        let mounted_names: Vec<_> = mounts.into_iter().map(|mount| mount.source).collect();
        let data = self.records.get(slot);

        let mut copies: Vec<_> = self.of(slot).iter().map(|copy| self.describe(copy)).collect();
        copies.extend(data.and_then(|data| self.unseen_current(data)));
        copies.extend(self.unseen_standby(slot));
        copies.extend(backups);
        copies.sort_by_key(|copy| (copy.kind() != Kind::Current, Reverse(copy.time_ms)));
        SlotCopies {
            slot: slot.to_owned(),
            service_id: service.map_or_default(|service| service.id.clone()),
            version: version(self.tables, slot),
            is_lost: service.is_some()
                && data.is_some_and(|data| self.is_lost(scene, data, &mounted_names)),
            is_switching: data.is_some_and(|data| data.is_switching),
            uncovered_names: service.map_or_default(|service| uncovered_names(service, number)),
            sharers: data.map_or_default(|data| sharers(ledger, data)),
            mounted_names,
            copies,
        }
    }

    fn describe(&self, copy: &Held<'_>) -> Copy {
        let sizes = copy.volumes.iter().map(|(name, volume)| VolumeSize {
            name: name.clone(),
            ..volume.size.clone().unwrap_or_default()
        });
        let volumes: Vec<_> = sizes.collect();
        let restore = self.restore_of(copy).unwrap_or_default();
        let changed_ms = volumes.iter().map(|size| size.changed_ms).max().unwrap_or_default();
        let stored_ms = if restore.taken_ms > 0 { restore.taken_ms } else { changed_ms };
        Copy {
            id: copy.id.clone(),
            kind: copy.kind.into(),
            node_id: copy.node_id.to_owned(),
            hostname: self.node(copy.node_id).map_or("", Node::hostname).to_owned(),
            time_ms: self.time_of_standby(copy).unwrap_or(stored_ms),
            is_unmeasured: copy.volumes.values().any(|volume| volume.size.is_none()),
            volumes,
            restore_id: restore.id,
            ..Copy::default()
        }
    }

    /// What the record says of a current copy whose node has not answered.
    fn unseen_current(&self, data: &SlotData) -> Option<Copy> {
        let id =
            self.current_id(&data.slot).filter(|_| !self.surveys.contains_key(&data.node_id))?;
        let named = |name: &String| VolumeSize { name: name.clone(), ..VolumeSize::default() };
        Some(Copy {
            id,
            node_id: data.node_id.clone(),
            hostname: data.hostname.clone(),
            is_away: !is_up(self.tables, &data.node_id),
            volumes: data.volume_names.iter().map(named).collect(),
            is_unmeasured: true,
            ..Copy::default()
        })
    }

    /// Whether the slot can't start without its node or a user's decision.
    fn is_lost(&self, scene: &Scene<'_>, data: &SlotData, mounted_names: &[String]) -> bool {
        match SlotState::of(data) {
            SlotState::Untied | SlotState::Vacant => false,
            SlotState::InDoubt => {
                matches!(Slot::new(scene, &Ledger::default(), data).search(), Finding::Lost { .. })
            }
            _ if data.is_marked && self.surveys.contains_key(&data.node_id) => {
                let current = self.current(&data.slot);
                let mut needed =
                    mounted_names.iter().filter(|name| data.volume_names.contains(name));
                needed.any(|name| current.is_none_or(|copy| !copy.volumes.contains_key(name)))
            }
            _ => is_out_of_reach(self.tables, data),
        }
    }
}

fn sharers(ledger: &Ledger, data: &SlotData) -> Vec<Sharer> {
    /// All replicas of a large service may share one volume.
    const SHARERS_MAX: usize = 100;
    let mut shared: BTreeMap<&String, Vec<String>> = BTreeMap::new();
    for name in &data.volume_names {
        let others = ledger.owners(&data.node_id, name).filter(|other| other.slot != data.slot);
        others
            .take(SHARERS_MAX)
            .for_each(|other| shared.entry(&other.slot).or_default().push(name.clone()));
    }
    shared
        .into_iter()
        .map(|(slot, volume_names)| Sharer { slot: slot.clone(), volume_names })
        .collect()
}
