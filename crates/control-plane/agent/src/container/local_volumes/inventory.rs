//! Decides which of this node's volumes hold a slot's data, and which names they need. No I/O.

use swarm_engine::volume::{SlotMark, VolumeState};

use super::Order;
use super::error::VolumeError;

/// The part of a name for a volume that was handed over.
pub(super) const OLD: &str = "old";
/// The part of a name for a volume that has made way. It was never handed over, so no other copy has its data.
const GIVEN_UP: &str = "given-up";
/// The part of a name for a volume that has arrived.
pub(super) const NEW: &str = "new";

/// The volumes that have a mark of the order's slot, or that have or had one of its names.
pub(super) struct Inventory<'a> {
    pub(super) order: &'a Order,
    pub(super) volumes: Vec<VolumeState>,
}

/// What must happen before a task can mount its volumes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Preparation {
    /// The present and the new names, in the order of the renames.
    pub(super) renames: Vec<(String, String)>,
    /// Volumes in which the slot has had data, and which it will find empty.
    pub(super) lost_names: Vec<String>,
}

/// A name that no task mounts.
pub(super) fn alias(name: &str, kind: &str, copy_id: &str, epoch: u64) -> String {
    format!("{name}.{kind}-{copy_id}.{epoch}")
}

/// The epoch in a volume's name, if that is an alias of this kind.
pub(super) fn epoch_of(volume: &VolumeState, name: &str, kind: &str) -> Option<u64> {
    let rest = volume.name.strip_prefix(&format!("{name}.{kind}-"))?;
    rest.rsplit_once('.')?.1.parse().ok()
}

/// Whether a volume has its name from the slot of this mark, and not from another slot that shares it.
fn is_named_by(volume: &VolumeState, mark: &SlotMark) -> bool {
    // A copy that is given up keeps the first part of its ID.
    let id = mark.copy_id.split('-').next().unwrap_or_default();
    let has_alias = |kind: &&str| volume.name.starts_with(&format!("{}.{kind}-{id}", mark.name));
    volume.name == mark.name || [OLD, NEW].iter().any(has_alias)
}

impl Inventory<'_> {
    /// The volumes of the current copy, each with the name under which tasks mount it.
    ///
    /// Among them are volumes that only have one of these `names`, unless the order rules that out.
    pub(super) fn current(
        &self,
        names: &[String],
    ) -> Result<Vec<(&str, &VolumeState)>, VolumeError> {
        let data = &self.order.data;
        let mut found = Vec::new();
        for (volume, mark) in self.marked() {
            let is_current =
                mark.copy_id == data.copy_id || data.former_copy_ids.contains(&mark.copy_id);
            if is_current && is_named_by(volume, mark) {
                found.push((&*mark.name, volume));
            }
        }
        for name in names {
            if found.iter().any(|(found, _)| found == name) {
                continue;
            }
            if self.order.needs_data && self.order.expected_names().any(|it| it == name) {
                return Err(VolumeError::Missing {
                    name: name.clone(),
                    copy_id: data.copy_id.clone(),
                });
            }
            // If the leader knows of no copy, an earlier mark proves nothing: the slot may have run without the label.
            let is_copy_known = data.is_marked || !data.former_copy_ids.is_empty();
            let named = self.named(name).filter(|it| !is_copy_known || self.mark(it).is_none());
            found.extend(named.map(|volume| (&*volume.name, volume)));
        }
        Ok(found)
    }

    /// How the volumes that the task mounts get their names.
    pub(super) fn preparation(&self) -> Result<Preparation, VolumeError> {
        let data = &self.order.data;
        let current = self.current(&self.order.mounted_names)?;
        for (name, volume) in &current {
            if epoch_of(volume, name, OLD).is_some_and(|epoch| epoch >= data.epoch) {
                return Err(VolumeError::HandedOver((*name).to_owned()));
            }
        }
        let mut preparation = Preparation::default();
        for name in &self.order.mounted_names {
            let own = current.iter().find(|(own, _)| own == name).map(|(_, volume)| volume);
            if own.is_some_and(|volume| volume.name == *name) {
                continue;
            }
            if let Some(stale) = self.stale_occupant(name)? {
                preparation
                    .renames
                    .push((name.clone(), alias(name, GIVEN_UP, &stale.copy_id, data.epoch)));
            }
            match own {
                Some(volume) => preparation.renames.push((volume.name.clone(), name.clone())),
                None if data.volume_names.contains(name) => {
                    preparation.lost_names.push(name.clone())
                }
                None => {}
            }
        }
        Ok(preparation)
    }

    /// The renames for a task without the label: it gets what a move has set aside of the current copy, and otherwise
    /// whatever has the name.
    pub(super) fn restoration(&self) -> Result<Preparation, VolumeError> {
        let current = self.current(&[])?;
        let is_aside =
            |name: &&String| current.iter().any(|(own, it)| own == *name && it.name != *own);
        let mounted_names = self.order.mounted_names.iter().filter(is_aside).cloned().collect();
        let order = Order { mounted_names, ..self.order.clone() };
        Inventory { order: &order, volumes: self.volumes.clone() }.preparation()
    }

    /// The volume that had this name until a move renamed it, if no slot has marked the one that has the name now.
    pub(super) fn renamed(&self, name: &str) -> Option<&VolumeState> {
        self.named(name).filter(|volume| volume.marks.is_empty())?;
        let earlier =
            self.volumes.iter().filter(|it| it.marks.iter().any(|mark| mark.name == name));
        earlier.max_by_key(|volume| epoch_of(volume, name, NEW).or(epoch_of(volume, name, OLD)))
    }

    /// The mark of the earlier copy that has this name; `None` if the name is free.
    ///
    /// # Errors
    /// If the volume with this name is not the slot's alone.
    pub(super) fn stale_occupant(&self, name: &str) -> Result<Option<&SlotMark>, VolumeError> {
        let Some(volume) = self.named(name) else { return Ok(None) };
        let mark = self.mark(volume).filter(|_| volume.marks.len() == 1);
        mark.map(Some).ok_or_else(|| VolumeError::NameTaken(name.to_owned()))
    }

    /// The names in a received copy, if all of its volumes are there.
    pub(super) fn received(&self, copy_id: &str) -> Option<Vec<String>> {
        let marks: Vec<_> =
            self.marked().map(|(_, mark)| mark).filter(|it| it.copy_id == copy_id).collect();
        (marks.first()?.received_count == marks.len())
            .then(|| marks.iter().map(|mark| mark.name.clone()).collect())
    }

    /// The volumes from handovers that were cancelled, and those of the incomplete copy with this ID.
    pub(super) fn leftovers(&self, copy_id: &str) -> Vec<&str> {
        let leftovers = self.marked().filter(|(volume, mark)| {
            let epoch = epoch_of(volume, &mark.name, NEW);
            epoch.is_some_and(|epoch| epoch < self.order.data.epoch || mark.copy_id == copy_id)
        });
        leftovers.map(|(volume, _)| &*volume.name).collect()
    }

    /// The mark that a volume of the current copy lacks.
    pub(super) fn missing_mark(&self, name: &str, volume: &VolumeState) -> Option<SlotMark> {
        let data = &self.order.data;
        self.mark(volume).is_none_or(|mark| mark.copy_id != data.copy_id).then(|| SlotMark {
            slot: data.slot.clone(),
            copy_id: data.copy_id.clone(),
            name: name.to_owned(),
            received_count: 0,
        })
    }

    pub(super) fn named(&self, name: &str) -> Option<&VolumeState> {
        self.volumes.iter().find(|volume| volume.name == name)
    }

    fn marked(&self) -> impl Iterator<Item = (&VolumeState, &SlotMark)> {
        self.volumes.iter().filter_map(|volume| Some((volume, self.mark(volume)?)))
    }

    fn mark<'v>(&self, volume: &'v VolumeState) -> Option<&'v SlotMark> {
        volume.marks.iter().find(|mark| mark.slot == self.order.data.slot)
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::SlotData;

    use super::*;

    /// Parses `NAME` or `NAME:COPY`.
    fn volume(text: &str) -> VolumeState {
        let mut parts = text.split(':');
        let name = parts.next().unwrap_or_default().to_owned();
        let marks = parts.map(|copy_id| SlotMark {
            slot: "db.1".into(),
            copy_id: copy_id.into(),
            name: "data".into(),
            received_count: 2,
        });
        VolumeState { name, marks: marks.collect(), ..VolumeState::default() }
    }

    /// The current copy is `c`, and the epoch 5.
    fn order(kind: &str) -> Order {
        let data = SlotData {
            slot: "db.1".into(),
            copy_id: "c".into(),
            epoch: 5,
            volume_names: vec!["data".into()],
            is_marked: matches!(kind, "marked" | "redeployed"),
            former_copy_ids: if kind == "given up" { vec!["b".into()] } else { Vec::new() },
            ..SlotData::default()
        };
        Order { data, mounted_names: vec!["data".into()], needs_data: kind == "marked" }
    }

    #[track_caller]
    fn check(
        kind: &str,
        volumes: &str,
        expect: &str,
        decide: fn(&Inventory<'_>) -> Result<Preparation, VolumeError>,
    ) {
        let order = order(kind);
        let inventory =
            Inventory { order: &order, volumes: volumes.split_whitespace().map(volume).collect() };
        match decide(&inventory) {
            Ok(Preparation { renames, lost_names }) => {
                let renames = renames.iter().map(|(from, to)| format!("{from}>{to}"));
                let lost = lost_names.iter().map(|name| format!("lost {name}"));
                assert_eq!(
                    renames.chain(lost).collect::<Vec<_>>().join(" "),
                    expect,
                    "{kind}: {volumes}"
                );
            }
            Err(error) => assert!(
                !expect.is_empty() && error.to_string().contains(expect),
                "{kind}: {volumes}: {error}"
            ),
        }
    }

    #[test]
    fn a_task_gets_the_current_copy_or_none() {
        for (kind, volumes, expect) in [
            ("marked", "data:c data.old-a.1:a", ""),
            ("marked", "", "missing"),
            ("marked", "data", "missing"),
            ("marked", "data:a", "missing"),
            ("marked", "data.old-a.1:a", "missing"),
            ("marked", "data.old-c.4:c", "data.old-c.4>data"),
            ("marked", "data.old-c.5:c", "handed over"),
            // Another slot has moved the volume away.
            ("marked", "data.old-x.0:c", "missing"),
            ("given up", "data.old-b.4:b", "data.old-b.4>data"),
            ("marked", "data.new-c.4:c data:a", "data>data.given-up-a.5 data.new-c.4>data"),
            ("marked", "data.new-c.4:c data", "another volume named data"),
            ("redeployed", "", "lost data"),
            ("redeployed", "data", ""),
            ("given up", "data:b", ""),
            ("given up", "data:a", "data>data.given-up-a.5 lost data"),
            ("unmarked", "data:a", ""),
        ] {
            check(kind, volumes, expect, |inventory| inventory.preparation());
        }
    }

    #[test]
    fn a_task_without_the_label_gets_the_current_copy_if_it_is_here() {
        for (kind, volumes, expect) in [
            ("unmarked", "data.old-c.4:c", "data.old-c.4>data"),
            ("unmarked", "data.old-c.5:c", "handed over"),
            ("marked", "data.new-c.4:c data.old-a.1:a", "data.new-c.4>data"),
            ("marked", "data.new-c.4:c data", "another volume named data"),
            ("marked", "data.old-x.0:c", ""),
            ("marked", "data:a", ""),
            ("marked", "", ""),
        ] {
            check(kind, volumes, expect, |inventory| inventory.restoration());
        }
    }

    #[test]
    fn only_copies_that_can_never_be_current_are_left_over() {
        let order = order("marked");
        let volumes =
            ["data.new-a.4:a", "data.new-b.5:b", "data.new-t.5:t", "data.old-o.1:o", "data:p"];
        let inventory = Inventory { order: &order, volumes: volumes.map(volume).into() };
        assert_eq!(inventory.received("t"), None);
        assert_eq!(inventory.leftovers("t"), ["data.new-a.4", "data.new-t.5"]);
    }
}
