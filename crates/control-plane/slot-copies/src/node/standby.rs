//! Names and marks the volumes of a standby, and decides which of them a pass may overwrite.
//!
//! The slot's node has the snapshot. The other node has two sides, and a pass writes into the one that the leader has not
//! recorded. These volumes are never a slot's data: only staging turns a side into a copy that a slot can use.

use std::collections::BTreeMap;

use swarm_proto::copies::Errand;
use swarm_proto::v1::SlotData;

use super::order::Order;
use super::volume::{Mark, Volume};

/// Stands between the name of a volume and the slot, in the names of its standby copies.
const STANDBY: &str = ".standby-";

/// Takes the place of an ID while a pass may have changed a volume in part.
const INCOMPLETE: &str = "incomplete";

/// What a volume of a standby is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The snapshot, on the slot's own node.
    Still,
    /// One of the two copies on the other node.
    A,
    /// The second one.
    B,
}

/// A node's standby volumes of one slot, each side's sorted by the names under which the slot mounts them.
#[derive(Debug, Default)]
pub struct Sides<'a>(BTreeMap<Side, BTreeMap<&'a str, &'a Volume>>);

impl Side {
    /// The volume of this side for a name that a slot mounts, as it is before a pass has ended.
    pub fn volume(self, slot: &str, name: &str) -> Volume {
        self.complete_volume(slot, name, INCOMPLETE, 0)
    }

    /// The same afterwards, as one of the `count` volumes of the copy `copy_id`.
    pub fn complete_volume(self, slot: &str, name: &str, copy_id: &str, count: usize) -> Volume {
        let mark = Mark {
            slot: slot.to_owned(),
            copy_id: copy_id.to_owned(),
            name: name.to_owned(),
            received_count: count,
            ..Mark::default()
        };
        Volume { name: self.name(slot, name), marks: vec![mark] }
    }

    fn name(self, slot: &str, name: &str) -> String {
        let side = match self {
            Self::Still => "still",
            Self::A => "a",
            Self::B => "b",
        };
        format!("{name}{STANDBY}{slot}.{side}")
    }
}

/// The name of the volume whose standby copy has this name.
pub fn original_of_standby(volume_name: &str) -> Option<&str> {
    volume_name.split_once(STANDBY).map(|(name, _)| name)
}

impl Order {
    /// The slots whose volumes the errand `SNAPSHOT` copies.
    pub fn of_snapshot(errand: &Errand) -> Self {
        let data = errand.current.clone().unwrap_or_default();
        let companions =
            errand.volumes.iter().flat_map(|volume| &volume.marks).map(|mark| SlotData {
                slot: mark.slot.clone(),
                copy_id: mark.copy_id.clone(),
                volume_names: vec![mark.name.clone()],
                is_marked: true,
                // Companions move together, so a handover that was cancelled for one was so for all.
                epoch: data.epoch,
                ..SlotData::default()
            });
        Self { companions: companions.collect(), data, ..Self::default() }
    }
}

impl Volume {
    /// The side of a standby that it belongs to; `None` for any other volume.
    pub fn side(&self) -> Option<Side> {
        let [mark] = &self.marks[..] else { return None };
        let is_named = |side: &Side| self.name == side.name(&mark.slot, &mark.name);
        [Side::Still, Side::A, Side::B].into_iter().find(is_named)
    }
}

impl<'a> Sides<'a> {
    /// Finds them among a node's volumes.
    pub fn new(slot: &str, volumes: &'a [Volume]) -> Self {
        let mut sides = Self::default();
        for volume in volumes {
            if let Some((side, mark)) = volume.side().zip(volume.mark(slot)) {
                sides.0.entry(side).or_default().insert(&mark.name, volume);
            }
        }
        sides
    }

    /// The volumes of a side, after the names under which the slot mounts them.
    pub fn volumes(&self, side: Side) -> impl Iterator<Item = (&'a str, &'a Volume)> {
        self.0.get(&side).into_iter().flatten().map(|(name, volume)| (*name, *volume))
    }

    /// The ID of the copy on a side, if all its volumes are there and complete.
    pub fn copy_id(&self, side: Side) -> Option<&'a str> {
        let marks: Vec<_> = self.volumes(side).flat_map(|(_, volume)| &volume.marks).collect();
        let id = &marks.first()?.copy_id;
        let belongs = |mark: &&Mark| mark.copy_id == *id && mark.received_count == marks.len();
        marks.iter().all(belongs).then_some(id)
    }

    /// The side with the copy that has this ID, or else any side with a complete copy.
    pub fn best(&self, copy_id: &str) -> Option<Side> {
        let complete = [Side::A, Side::B].into_iter().filter(|side| self.copy_id(*side).is_some());
        complete.min_by_key(|side| self.copy_id(*side) != Some(copy_id))
    }

    /// The side that the next pass overwrites. It is never the only complete one.
    pub fn spare(&self, kept_id: &str) -> Side {
        if self.best(kept_id) == Some(Side::A) { Side::B } else { Side::A }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::census;

    #[test]
    fn a_pass_spares_the_recorded_copy_and_the_only_complete_one() {
        let whole =
            |side: Side, id| ["x", "y"].map(|name| side.complete_volume("db.1", name, id, 2));
        let half =
            |side: Side, id| [side.complete_volume("db.1", "x", id, 2), side.volume("db.1", "y")];
        for (a, b, kept_id, expect) in [
            (whole(Side::A, "1"), whole(Side::B, "2"), "1", Side::B),
            (whole(Side::A, "1"), whole(Side::B, "2"), "2", Side::A),
            (half(Side::A, "3"), whole(Side::B, "2"), "3", Side::A),
            (whole(Side::A, "1"), half(Side::B, "2"), "", Side::B),
        ] {
            let volumes = [a, b].concat();
            assert_eq!(Sides::new("db.1", &volumes).spare(kept_id), expect, "{volumes:?}");
        }
    }

    #[test]
    fn a_standby_is_in_no_census() {
        let volumes =
            [Side::A.complete_volume("db.1", "x", "1", 1), Side::Still.volume("db.1", "x")];
        assert!(census(&volumes).copies.is_empty());
    }
}
