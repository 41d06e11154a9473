//! The commands of `swarm volume`. The operator acts on the last listing, however old that is.
//!
//! Data may change only on a user's word about exactly that data. So a switch must replace the copy that the listing showed
//! as current, with the writes that the chosen copy had then. No removal of a copy excuses a lost write, and the leader
//! removes unasked only what exists elsewhere too.

use std::collections::{BTreeMap, BTreeSet};

use swarm_proto::copies::copy::Kind;
use swarm_proto::copies::{Copy, MarkedVolume, SlotCopies, UseRequest, errand};
use swarm_proto::v1::{Resource, SlotData};
use swarm_slot_copies::leader::copies::{EMPTY, Holdings, NodeErrand, Scope, Surveys, Switch};
use swarm_slot_copies::leader::{self, has_data};
use swarm_slot_copies::node::CheckedErrand;

use super::Model;
use super::backups::Content;
use super::machine::{Link, Stored};

/// What the operator has seen and begun.
#[derive(Default)]
pub(super) struct Console {
    listing: Vec<SlotCopies>,
    /// The ID and the node of each slot's data at that time.
    places: BTreeMap<String, (String, String)>,
    /// A switch whose copy is staged, after the name of its slot. The leader lets no other command begin meanwhile.
    pub(super) pending: Option<(String, Switch)>,
    /// The IDs that copies had before they were staged.
    pub(super) staged_ids: BTreeSet<String>,
    /// Why the last command was refused.
    pub(super) refusal: String,
}

/// What the operator chooses among the copies that are not current.
#[derive(Debug, Clone, Copy)]
pub(super) enum Choice {
    /// The copy with this index.
    Whole(usize),
    /// Only its first volume.
    Part(usize),
    Empty,
}

impl Model {
    pub(super) fn list_copies(&mut self) {
        if self.console.pending.is_some() {
            return;
        }
        let surveys = self.surveys();
        let holdings = Holdings::new(&self.world.tables, &surveys);
        self.console.listing = holdings.listing(Scope::All, self.world.now, |_| Vec::new()).slots;
        self.console.places = self.places();
    }

    /// The kinds of the copies in the last listing, each with its machine.
    pub(super) fn listed(&self) -> String {
        let copies = self.console.listing.iter().flat_map(|slot| &slot.copies);
        let mut words: Vec<_> =
            copies.map(|copy| format!("{:?}@{}", copy.kind(), copy.hostname)).collect();
        words.sort();
        words.join(" ")
    }

    /// The first half of `swarm volume use`. The node is interrupted after this many changes of its disk.
    pub(super) fn stage(&mut self, name: &str, choice: Choice, changes_left: Option<usize>) {
        let Some(request) = self.request(name, choice).filter(|_| self.console.pending.is_none())
        else {
            return;
        };
        self.serial += 1;
        let id = format!("staged{}x", self.serial);
        let surveys = self.surveys();
        let switch =
            Holdings::new(&self.world.tables, &surveys).switch(&request, &id, self.world.now);
        let staged = switch.map_err(|error| error.to_string()).and_then(|switch| {
            switch.staging.iter().try_for_each(|errand| self.run_staging(errand, changes_left))?;
            Ok(switch)
        });
        match staged {
            Ok(switch) => self.console.pending = Some((request.slot, switch)),
            Err(refusal) => self.console.refusal = refusal,
        }
    }

    /// The second half.
    pub(super) fn commit(&mut self) {
        let Some((slot, switch)) = self.console.pending.take() else { return };
        let writes = match switch.writes(&self.world.tables, self.world.now) {
            Ok(writes) => writes,
            Err(error) => return self.console.refusal = error.to_string(),
        };
        assert_eq!(
            self.places().get(&slot),
            self.console.places.get(&slot),
            "{slot} has changed hands"
        );
        writes.into_iter().for_each(|write| self.world.write(write));
        if switch.staging.is_none() {
            self.release(&slot);
        }
        self.notice_adoptions();
    }

    /// `swarm volume rm`, of any copy in the listing.
    pub(super) fn remove_copy(&mut self, index: usize) {
        let copies = self.console.listing.iter().flat_map(|slot| &slot.copies);
        let Some(copy) = copies.cycle().nth(index).filter(|_| self.console.pending.is_none())
        else {
            return;
        };
        let surveys = self.surveys();
        match Holdings::new(&self.world.tables, &surveys).removal(&copy.id) {
            Ok(errand) => {
                // A restored swarm may know nothing of a slot, whose only data the operator has then removed.
                let slot = &errand.errand.slots[0];
                if !self.places().contains_key(slot) {
                    self.release(slot);
                }
                self.writes.has_removed = true;
                self.writes.may_be_missing = true;
                self.run_removal(&errand);
            }
            Err(error) => self.console.refusal = error.to_string(),
        }
    }

    /// The leader removes what nobody needs.
    pub(super) fn sweep(&mut self) {
        if self.console.pending.is_some() {
            return;
        }
        let surveys = self.surveys();
        let leftovers = Holdings::new(&self.world.tables, &surveys).leftovers();
        let removed: BTreeSet<_> =
            leftovers.iter().flat_map(|it| self.run_removal(&it.errand)).collect();
        let disks = self.machines.iter().flat_map(|machine| machine.disk.values());
        let remaining: BTreeSet<_> =
            disks.flat_map(|it| &it.writes).chain(&self.archive.ever_saved).collect();
        let is_whole = removed.iter().all(|write| remaining.contains(write));
        assert!(
            is_whole || self.writes.has_removed,
            "the leader has removed the last copy:\n{}",
            self.describe()
        );
    }

    fn request(&self, name: &str, choice: Choice) -> Option<UseRequest> {
        let slot = self.console.listing.iter().find(|it| it.slot.starts_with(name))?;
        let other =
            |index| slot.copies.iter().filter(|it| it.kind() != Kind::Current).cycle().nth(index);
        let first_name =
            |copy: &Copy| copy.volumes.iter().take(1).map(|it| it.name.clone()).collect();
        let (copy_id, volume_names) = match choice {
            Choice::Whole(index) => (other(index)?.id.clone(), Vec::new()),
            Choice::Part(index) => (other(index)?.id.clone(), first_name(other(index)?)),
            Choice::Empty => (EMPTY.to_owned(), Vec::new()),
        };
        Some(UseRequest {
            slot: slot.slot.clone(),
            version: slot.version.clone(),
            copy_id,
            volume_names,
        })
    }

    fn run_staging(
        &mut self,
        errand: &NodeErrand,
        changes_left: Option<usize>,
    ) -> Result<(), String> {
        let (index, checked) = self.accept(errand)?;
        let marks = errand.errand.volumes.iter().flat_map(|volume| &volume.marks);
        self.console.staged_ids.extend(marks.map(|mark| mark.copy_id.clone()));
        let machine = &mut self.machines[index];
        machine.changes_left = changes_left;
        let staged = machine.apply(checked.staging());
        machine.changes_left = None;
        staged?;
        let empty_names = errand.errand.empty_mounts.iter().map(|mount| mount.source.as_str());
        let mut content = Content::new();
        for name in checked.volumes().iter().map(|(name, _)| *name).chain(empty_names) {
            let volume = checked.staged(name);
            let stored = machine
                .disk
                .entry(volume.name)
                .or_insert(Stored { marks: volume.marks, ..Stored::default() });
            // The marker tells the staged volume from the one that it replaces, which may have all its writes too.
            stored.writes.insert(u64::MAX - self.serial as u64);
            content.insert(name.to_owned(), stored.writes.clone());
        }
        self.archive.restored.insert(errand.errand.new_id.clone(), content);
        Ok(())
    }

    /// Removes volumes or sets them aside, and returns their writes.
    fn run_removal(&mut self, errand: &NodeErrand) -> BTreeSet<u64> {
        let Ok((index, checked)) = self.accept(errand) else { return BTreeSet::new() };
        let machine = &mut self.machines[index];
        let writes =
            checked.volumes().iter().flat_map(|(_, it)| machine.disk[*it].writes.clone()).collect();
        let is_removal = errand.errand.kind() == errand::Kind::Remove;
        machine.changes_left = None;
        let changes = if is_removal { checked.removal() } else { checked.setting_aside() };
        machine.apply(changes).expect("nothing interrupts it");
        writes
    }

    /// The index of the errand's machine, if that can run the errand.
    fn accept<'a>(&self, errand: &'a NodeErrand) -> Result<(usize, CheckedErrand<'a>), String> {
        let index = self
            .machines
            .iter()
            .position(|it| it.node_id == errand.node_id && it.link == Link::Registered);
        let index = index.ok_or("the node does not answer")?;
        let machine = &self.machines[index];
        let find = |name: &str| machine.volumes().into_iter().find(|volume| volume.name == name);
        let checked =
            CheckedErrand::new(&errand.errand, find).map_err(|error| error.to_string())?;
        if errand.errand.volumes.iter().any(|volume| machine.users(&volume.name).next().is_some()) {
            return Err("a volume is in use".to_owned());
        }
        Ok((index, checked))
    }

    fn surveys(&self) -> Surveys {
        let machines = self.machines.iter().filter(|machine| machine.link == Link::Registered);
        machines
            .map(|it| {
                (it.node_id.clone(), it.volumes().into_iter().map(MarkedVolume::from).collect())
            })
            .collect()
    }

    fn places(&self) -> BTreeMap<String, (String, String)> {
        let records = self.world.tables.iter::<Resource>().filter_map(|it| leader::read(it));
        records
            .filter(has_data)
            .map(|SlotData { slot, copy_id, node_id, .. }| (slot, (copy_id, node_id)))
            .collect()
    }
}
