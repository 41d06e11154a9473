//! Standby copies among the others: how they are listed and removed, and how a slot fails over to one.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::time::SystemTime;

use swarm_proto::copies::copy::Kind;
use swarm_proto::copies::{Copy, Errand, MarkedVolume, errand};
use swarm_proto::standby::{self as proto, SlotStandby, StandbyCopy};
use swarm_proto::timestamp::unix_ms;
use swarm_proto::v1::{Node, RestoredCopy, VolumeSize};
use swarm_store::{Tables, Write};

use super::{
    CopyError, Held, Holdings, Leftover, NodeErrand, Surveys, Switch, check_settled, shown_id,
};
use crate::leader::home::is_up;
use crate::leader::ledger::Ledger;
use crate::leader::standby::{self, Group, failover_verdict};
use crate::node::{Mark, Side, Sides, Volume};

/// Takes the place of the ID in the marks, which changes with each pass.
const LASTING_ID: &str = "standby";

/// The standby volumes of one slot on one node.
pub(super) struct Kept<'a> {
    slot: String,
    node_id: &'a str,
    record: SlotStandby,
    /// The side that users see, if one is complete.
    best: Option<Side>,
    volumes: Vec<(Side, &'a MarkedVolume)>,
}

/// A switch to a standby that nothing but the leases stands against.
#[derive(Debug, Clone)]
pub struct Failover {
    /// What the standby's node must do first.
    pub staging: NodeErrand,
    switch: Switch,
    record: SlotStandby,
    report: proto::Failover,
}

/// Finds the standby volumes in the surveys.
pub(super) fn kept<'a>(tables: &Tables, surveys: &'a Surveys) -> Vec<Kept<'a>> {
    let mut all = Vec::new();
    for (node_id, surveyed) in surveys {
        let volumes: Vec<_> = surveyed.iter().map(Volume::from).collect();
        let of_standbys = volumes.iter().filter(|volume| volume.side().is_some());
        let slots: BTreeSet<_> =
            of_standbys.flat_map(|volume| &volume.marks).map(|mark| &mark.slot).collect();
        for slot in slots {
            let record = standby::of(tables, slot).unwrap_or_default();
            let recorded_id = record.copy.as_ref().map_or("", |copy| &copy.id);
            let best = Sides::new(slot, &volumes).best(recorded_id);
            let own =
                volumes.iter().zip(surveyed).filter(|(volume, _)| volume.mark(slot).is_some());
            let volumes = own.filter_map(|(volume, seen)| Some((volume.side()?, seen))).collect();
            all.push(Kept { slot: slot.clone(), node_id, record, best, volumes });
        }
    }
    all
}

/// The standbys that users see. Each is a copy of all slots that share its volumes.
pub(super) fn copies<'a>(tables: &Tables, standbys: &[Kept<'a>]) -> Vec<Held<'a>> {
    let ledger = LazyCell::new(|| Ledger::of(tables));
    let mut copies = Vec::new();
    for kept in standbys {
        let companions = Group::around(tables, &ledger, &kept.slot).members.into_iter().skip(1);
        let slots = companions.map(|data| &data.slot).chain([&kept.slot]);
        copies.extend(slots.filter_map(|slot| kept.copy(slot)));
    }
    copies
}

/// The errand that turns a recorded standby into a restored copy with the same ID, so that it can be repeated. `None` if
/// the copy's node has not listed all its volumes.
pub fn staging_of_standby(surveys: &Surveys, slot: &str, copy: &StandbyCopy) -> Option<NodeErrand> {
    let belongs = |volume: &&MarkedVolume| {
        volume.marks.iter().any(|mark| mark.slot == slot && mark.copy_id == copy.id)
    };
    let volumes: Vec<_> = surveys.get(&copy.node_id)?.iter().filter(belongs).cloned().collect();
    let is_whole = !volumes.is_empty() && volumes.len() == copy.volume_names.len();
    let errand = Errand {
        kind: errand::Kind::Stage.into(),
        slots: vec![slot.to_owned()],
        volumes,
        new_id: copy.id.clone(),
        ..Errand::default()
    };
    is_whole.then(|| NodeErrand { node_id: copy.node_id.clone(), errand })
}

impl<'a> Kept<'a> {
    /// The complete side, as a copy of this slot.
    fn copy(&self, slot: &str) -> Option<Held<'a>> {
        let shown = self.volumes.iter().filter(|(side, _)| Some(*side) == self.best);
        let volumes: Vec<_> = shown.map(|(_, volume)| *volume).collect();
        let by_name =
            volumes.iter().filter_map(|volume| Some((volume.marks.first()?.name.clone(), *volume)));
        Some(Held {
            id: self.id(),
            node_id: self.node_id,
            kind: Kind::Standby,
            mark: Mark { slot: slot.to_owned(), ..Volume::from(*volumes.first()?).marks.pop()? },
            volumes: by_name.collect(),
        })
    }

    fn id(&self) -> String {
        shown_id(self.node_id, &self.slot, LASTING_ID)
    }

    /// Whether the record has a use for a side on this node.
    fn is_needed(&self, side: Side) -> bool {
        let SlotStandby { source_node_id, node_id, copy, .. } = &self.record;
        match side {
            Side::Still => source_node_id == self.node_id && !node_id.is_empty(),
            Side::A | Side::B => {
                node_id == self.node_id
                    || copy.as_ref().is_some_and(|copy| copy.node_id == self.node_id)
            }
        }
    }

    /// `None` if no side is chosen.
    fn removal(&self, is_chosen: impl Fn(Side) -> bool) -> Option<NodeErrand> {
        let chosen = self.volumes.iter().filter(|(side, _)| is_chosen(*side));
        let errand = Errand {
            kind: errand::Kind::Remove.into(),
            slots: vec![self.slot.clone()],
            volumes: chosen.map(|(_, volume)| (*volume).clone()).collect(),
            ..Errand::default()
        };
        (!errand.volumes.is_empty())
            .then(|| NodeErrand { node_id: self.node_id.to_owned(), errand })
    }
}

impl Holdings<'_> {
    /// Plans the failover of the slot with this name.
    ///
    /// # Errors
    /// If it could not take effect now.
    pub fn failover(&self, slot: &str, term: u64, now: SystemTime) -> Result<Failover, CopyError> {
        let record = checked_record(self.tables, slot, term)?;
        let copy = record.copy.clone().unwrap_or_default();
        let staging = staging_of_standby(self.surveys, slot, &copy);
        let staging = staging.ok_or_else(|| CopyError::StandbyGone(slot.to_owned()))?;
        let report = proto::Failover {
            lost_node_id: record.source_node_id.clone(),
            lost_hostname: self.records.get(slot).map_or_default(|data| data.hostname.clone()),
            hostname: self.node(&copy.node_id).map_or("", Node::hostname).to_owned(),
            missing_from_ms: copy.taken_ms,
            lost_copy_id: self.current_id(slot).unwrap_or_default(),
            is_lossless: copy.is_final,
            ..proto::Failover::default()
        };
        let restored = RestoredCopy {
            id: copy.id,
            node_id: copy.node_id,
            volume_names: copy.volume_names,
            restore_count: record.restore_count,
            ..RestoredCopy::default()
        };
        let switch = Switch::to_staged(self.tables, slot, restored);
        let failover = Failover { staging, switch, record, report };
        failover.writes(self.tables, now)?;
        Ok(failover)
    }

    /// The time of a standby's data, if it is the recorded one.
    pub(super) fn time_of_standby(&self, copy: &Held<'_>) -> Option<i64> {
        let recorded =
            self.standbys.iter().find(|kept| kept.id() == copy.id)?.record.copy.as_ref()?;
        (recorded.id == copy.mark.copy_id).then_some(recorded.taken_ms)
    }

    /// What the record says of a standby whose node has not answered.
    pub(super) fn unseen_standby(&self, slot: &str) -> Option<Copy> {
        let copy = standby::of(self.tables, slot)?
            .copy
            .filter(|copy| !self.surveys.contains_key(&copy.node_id))?;
        let named = |name| VolumeSize { name, ..VolumeSize::default() };
        Some(Copy {
            id: shown_id(&copy.node_id, slot, LASTING_ID),
            kind: Kind::Standby.into(),
            hostname: self.node(&copy.node_id)?.hostname().to_owned(),
            is_away: !is_up(self.tables, &copy.node_id),
            node_id: copy.node_id,
            time_ms: copy.taken_ms,
            volumes: copy.volume_names.into_iter().map(named).collect(),
            is_unmeasured: true,
            ..Copy::default()
        })
    }

    /// The errand that removes both sides of a standby; `None` for any other copy.
    pub(super) fn removal_of_standby(&self, copy: &Held<'_>) -> Option<NodeErrand> {
        self.standbys.iter().find(|kept| kept.id() == copy.id)?.removal(|side| side != Side::Still)
    }

    /// The standby volumes for which no record has a use. A complete copy stays unless the current one is in sight.
    pub(super) fn leftovers_of_standbys(&self) -> impl Iterator<Item = Leftover> {
        self.standbys.iter().filter_map(|kept| {
            let is_safe = self.current(&kept.slot).is_some()
                && self
                    .records
                    .get(&kept.slot)
                    .is_some_and(|data| check_settled(self.tables, data).is_ok());
            let errand =
                kept.removal(|side| !kept.is_needed(side) && (is_safe || Some(side) != kept.best))?;
            Some(Leftover { id: kept.id(), is_temporary: false, errand })
        })
    }
}

impl Failover {
    /// The writes with which the failover takes effect. They must go into one log entry.
    ///
    /// # Errors
    /// If the lost node is back, or something else stands against the failover now.
    pub fn writes(&self, tables: &Tables, now: SystemTime) -> Result<Vec<Write>, CopyError> {
        let record = checked_record(tables, &self.record.slot, self.record.term)?;
        if record.copy != self.record.copy {
            return Err(CopyError::ChangedHands(record.slot));
        }
        let switched_ms = unix_ms(now);
        let report =
            proto::Failover { switched_ms, missing_until_ms: switched_ms, ..self.report.clone() };
        let record =
            SlotStandby { copy: None, failover: Some(report), ..standby::unfenced(record, now) };
        let mut writes = self.switch.writes(tables, now)?;
        writes.extend(standby::put(tables, record));
        Ok(writes)
    }
}

/// The record of a slot that is to fail over in this term.
fn checked_record(tables: &Tables, slot: &str, term: u64) -> Result<SlotStandby, CopyError> {
    failover_verdict(tables, slot)
        .map_err(|obstacle| CopyError::NoFailover(slot.to_owned(), obstacle))?;
    standby::of(tables, slot)
        .filter(|record| record.term == term)
        .ok_or_else(|| CopyError::ChangedHands(slot.to_owned()))
}
