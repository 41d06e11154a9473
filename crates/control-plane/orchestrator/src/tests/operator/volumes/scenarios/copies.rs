//! Sequences with the commands of `swarm volume`, and with data that a node brings back.

use std::collections::BTreeSet;

use super::super::copies::Choice::{Empty, Part, Whole};
use super::*;

impl Model {
    #[track_caller]
    fn lists(&mut self, expect: &str) -> &mut Self {
        self.list_copies();
        assert_eq!(self.listed(), expect, "{}", self.describe());
        self
    }

    #[track_caller]
    fn refuses(&mut self, text: &str) -> &mut Self {
        let refusal = std::mem::take(&mut self.console.refusal);
        assert!(refusal.contains(text), "{refusal:?}\n{}", self.describe());
        self
    }

    fn writes_in(&self, machine: usize, name: &str) -> BTreeSet<u64> {
        self.machines[machine].disk[name].writes.clone()
    }

    /// The slot starts anew on the second machine, while the first one is away with its data.
    fn after_a_loss() -> Self {
        let mut model = Self::with(&[MOVE]);
        model.then(&[Availability(2, Pause), PowerOff(0)]).then(&[GiveUp("db")]).runs("db.1@m1");
        model
    }
}

#[test]
fn the_same_command_undoes_a_switch() {
    let mut model = Model::with(&[MOVE]);
    let before = model.writes_in(0, "db1");
    model.then(&[Use("db", Empty)]).runs("db.1@m0").lists("Current@m0 Replaced@m0");
    assert!(model.writes_in(0, "db1").is_disjoint(&before));
    model.then(&[Use("db", Whole(0))]).runs("db.1@m0").lists("Current@m0 Replaced@m0");
    assert!(model.writes_in(0, "db1").is_superset(&before));
}

#[test]
fn a_slot_keeps_the_volumes_that_it_does_not_take_from_a_copy() {
    let mut model = Model::with(&[SHARING]);
    let oldest = model.writes_in(0, "db1");
    model.then(&[Use("db", Empty)]);
    let newest = model.writes_in(0, "shared");
    model.then(&[Use("db", Part(0))]).runs("db.1@m0");
    assert!(model.writes_in(0, "db1").is_superset(&oldest));
    assert!(model.writes_in(0, "shared").is_superset(&newest));
}

#[test]
fn a_part_of_a_copy_on_another_node_is_refused() {
    let mut model = Model::with(&[SHARING]);
    model.then(&[Availability(2, Pause), Availability(0, Drain)]).lists("Current@m1 Moved@m0");
    model
        .then(&[Use("db", Part(0))])
        .refuses("lacks its volume shared")
        .lists("Current@m1 Moved@m0");
}

#[test]
fn the_source_of_a_move_can_be_used_although_its_node_is_drained() {
    let mut model = Model::with(&[MOVE]);
    model.then(&[Availability(2, Pause), Availability(0, Drain)]);
    let source = model.machines[0].disk.values().flat_map(|it| it.writes.clone()).collect();
    let later = &model.writes_in(1, "db1") - &source;
    model.then(&[Use("db", Whole(0))]).runs("db.1@m1");
    assert!(model.writes_in(1, "db1").is_disjoint(&later));
}

#[test]
fn a_switch_is_refused_if_the_lost_node_has_returned_since_the_question() {
    for returns_before_staging in [true, false] {
        let mut model = Model::with(&[MOVE]);
        model
            .then(&[BackUpVolumes("db")])
            .then(&[PowerOff(0)])
            .then(&[RestoreVolumes("db")])
            .then(&[ListCopies]);
        let (up, stage) = (Up(0), Stage("db", Whole(0), None));
        let [first, second] = if returns_before_staging { [up, stage] } else { [stage, up] };
        model
            .then(&[first])
            .then(&[second])
            .then(&[Commit])
            .refuses("changed hands")
            .runs("db.1@m0");
    }
}

#[test]
fn the_label_does_not_adopt_a_copy_that_was_restored_for_data_which_is_back() {
    let mut model = Model::with(&[MOVE]);
    model.then(&[BackUpVolumes("db")]).then(&[PowerOff(0)]).then(&[RestoreVolumes("db")]);
    model.then(&[Up(0)]).then(&[Adopt("db", true)]).runs("db.1@m0");
}

#[test]
fn returned_data_stays_until_somebody_decides() {
    let mut model = Model::after_a_loss();
    let lost = model.writes_in(0, "db1");
    model
        .then(&[Up(0)])
        .then(&[BackUpVolumes("db")])
        .then(&[Sweep])
        .lists("Current@m1 Returned@m0");
    // A move to that node sets the data aside, which decides nothing.
    model.then(&[Availability(1, Drain)]).lists("Current@m0 Moved@m1 Returned@m0");
    model.then(&[BackUpVolumes("db")]).then(&[Sweep]).lists("Current@m0 Returned@m0");
    model.then(&[Use("db", Whole(0))]).lists("Current@m0 Replaced@m0");
    assert!(model.writes_in(0, "db1").is_superset(&lost));
}

#[test]
fn a_slot_that_starts_without_its_data_does_not_find_that_of_an_earlier_loss() {
    for way_out in [GiveUp("db"), Use("db", Empty)] {
        let mut model = Model::after_a_loss();
        let outdated = model.writes_in(0, "db1");
        model.then(&[Up(0)]).then(&[PowerOff(1)]).then(&[way_out]).runs("db.1@m0");
        assert!(model.writes_in(0, "db1").is_disjoint(&outdated));
        model.lists("Current@m0 Returned@m0");
    }
}

#[test]
fn backups_go_on_after_a_give_up_that_came_too_late() {
    let mut model = Model::with(&[MOVE]);
    let offers = model.then(&[PowerOff(0)]).offers("db");
    model.then(&[Up(0)]).give_up("db", &offers);
    model.then(&[]).then(&[BackUpVolumes("db")]).runs("db.1@m0");
    assert!(!model.archive.ever_saved.is_empty(), "{}", model.describe());
}

#[test]
fn the_source_of_a_move_goes_once_a_newer_backup_or_source_exists() {
    let mut model = Model::with(&[MOVE]);
    model.then(&[BackUpVolumes("db")]).then(&[Availability(2, Pause), Availability(0, Drain)]);
    model.then(&[Sweep]).lists("Current@m1 Moved@m0");
    model
        .then(&[Availability(2, Active), Availability(1, Drain)])
        .then(&[Sweep])
        .lists("Current@m2 Moved@m1");
    model.then(&[BackUpVolumes("db")]).then(&[Sweep]).lists("Current@m2");
}

#[test]
fn the_source_of_a_move_stays_if_the_newer_backup_is_of_other_data() {
    let mut model = Model::with(&[MOVE]);
    model
        .then(&[Availability(2, Pause), Availability(0, Drain)])
        .then(&[Availability(2, Active), PowerOff(1)]);
    model
        .then(&[GiveUp("db")])
        .then(&[BackUpVolumes("db")])
        .then(&[Sweep])
        .lists("Current@m2 Moved@m0");
}

#[test]
fn the_current_copy_is_never_removed() {
    let mut model = Model::with(&[MOVE]);
    model.then(&[ListCopies, RemoveCopy(0)]).refuses("is the current data of db.1");
    model
        .then(&[PowerOff(0)])
        .then(&[ListCopies, RemoveCopy(0)])
        .refuses("is the current data of db.1");
}

#[test]
fn slots_that_share_a_volume_go_to_a_copy_on_another_node_together() {
    let shared = Deployment { mounts: Mounts::Shared, ..MOVE };
    let mut model = Model::with(&[shared, shared]);
    model.then(&[Availability(2, Pause), PowerOff(0)]).then(&[RestoreVolumes("db")]);
    model.then(&[Use("db", Whole(0))]).runs("db.1@m1 web.1@m1");
    let lost = model.writes_in(0, "shared");
    model.then(&[Up(0)]).then(&[Use("db", Whole(0))]).runs("db.1@m0 web.1@m0");
    assert!(model.writes_in(0, "shared").is_superset(&lost));
    let newer = model.writes_in(1, "shared");
    model.then(&[Use("web", Whole(0))]).runs("db.1@m1 web.1@m1");
    assert!(model.writes_in(1, "shared").is_superset(&newer));
}

#[test]
fn a_volume_that_a_slot_keeps_moves_with_the_copy_that_it_has_not_started_on() {
    let mut model = Model::with(&[MOVE]);
    model.then(&[Mount("db", Mounts::Shared)]).only(&[
        Availability(2, Pause),
        Availability(0, Drain),
        Use("db", Empty),
    ]);
    model.then(&[]).then(&[Mount("db", Mounts::Both)]).runs("db.1@m1");
}

#[test]
fn a_shared_volume_stays_until_the_copies_of_all_its_slots_are_removed() {
    let shared = Deployment { mounts: Mounts::Shared, ..MOVE };
    let mut model = Model::with(&[shared, shared]);
    model.then(&[Availability(2, Pause), PowerOff(0)]).then(&[RestoreVolumes("db")]);
    model
        .then(&[Use("db", Whole(0))])
        .then(&[Up(0)])
        .lists("Current@m1 Current@m1 Returned@m0 Returned@m0");
    model.then(&[RemoveCopy(3)]).lists("Current@m1 Current@m1 Returned@m0");
    assert!(model.then(&[RemoveCopy(1)]).machines[0].disk.is_empty());
}

#[test]
fn a_copy_that_was_replaced_from_another_node_loses_its_name() {
    let mut model = Model::after_a_loss();
    model
        .then(&[Up(0)])
        .then(&[Use("db", Whole(0))])
        .then(&[Sweep])
        .lists("Current@m0 Replaced@m1");
    assert!(!model.machines[1].disk.contains_key("db1"));
    model.then(&[Use("db", Whole(0))]).runs("db.1@m1");
}
