//! Sequences of commands with known results. The model checks the data of every task in them too.

mod copies;

use prost::Message as _;
use swarm_proto::v1::node_spec::Availability::{Active, Drain, Pause};
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{Resource, SlotData};
use swarm_slot_copies::leader;

use super::command::Command::{self, *};
use super::command::{Deployment, Mounts};
use super::{Model, error_of};

const MOVE: Deployment = Deployment {
    label: Some("move"),
    mounts: Mounts::Own,
    replicas: 1,
    order: UpdateOrder::StartFirst,
};
const KEEP: Deployment = Deployment { label: Some("keep"), ..MOVE };
const PLAIN: Deployment = Deployment { label: None, ..MOVE };
const SHARING: Deployment = Deployment { mounts: Mounts::Both, ..MOVE };

impl Model {
    /// Deploys `db`, and perhaps `web`, on the first machine.
    fn with(deployments: &[Deployment]) -> Self {
        let mut model = Self::new();
        model.then(&[Availability(1, Pause), Availability(2, Pause)]);
        for (name, deployment) in super::SERVICES.into_iter().zip(deployments) {
            model.then(&[Deploy(name, *deployment)]);
        }
        model.then(&[Availability(1, Active), Availability(2, Active)]);
        model
    }

    /// Runs commands at once, and lets the cluster settle.
    fn then(&mut self, commands: &[Command]) -> &mut Self {
        commands.iter().for_each(|command| self.apply(*command));
        self.settle();
        self
    }

    /// Runs commands one after the other, and no more.
    fn only(&mut self, commands: &[Command]) -> &mut Self {
        commands.iter().for_each(|command| self.run(*command));
        self
    }

    #[track_caller]
    fn runs(&mut self, expect: &str) -> &mut Self {
        let mut found = Vec::new();
        for machine in &self.machines {
            found.extend(
                machine.containers.values().map(|it| format!("{}@{}", it.slot, machine.hostname)),
            );
        }
        found.sort();
        assert_eq!(found.join(" "), expect, "{}", self.describe());
        self
    }

    #[track_caller]
    fn says(&mut self, text: &str) -> &mut Self {
        assert!(
            self.wanted("db").iter().any(|it| error_of(it).contains(text)),
            "{}",
            self.describe()
        );
        self
    }
}

#[test]
fn the_old_task_runs_until_its_successor_has_caught_up() {
    let mut model = Model::with(&[MOVE]);
    model.only(&[Availability(0, Drain)]).only(&[Step(0, None); 100]).runs("db.1@m0");
    model.only(&[Step(1, None)]).only(&[Step(0, None); 20]).runs("");
    model.then(&[]).runs("db.1@m1");
}

#[test]
fn the_old_task_of_an_update_says_that_it_waits_for_the_data() {
    let mut model = Model::with(&[MOVE]);
    model.only(&[Constrain("db", Some(1))]).only(&[Step(0, None); 100]);
    model.says("runs until m1 has a copy of its data");
}

#[test]
fn a_move_names_the_way_out_only_while_the_old_node_is_down() {
    let mut model = Model::with(&[MOVE]);
    model.only(&[Availability(0, Drain)]).only(&[Step(1, None); 20]);
    assert_eq!(model.offers("db"), []);
    model.only(&[CutOff(0)]).says("swarm.volumes.give-up=").only(&[Up(0)]);
    assert_eq!(model.offers("db"), []);
}

#[test]
fn a_copy_is_given_up_only_once_and_only_while_its_node_is_down() {
    let mut model = Model::with(&[KEEP]);
    model.then(&[Availability(0, Drain)]).says("the node is drained; make it active");
    let offers = model.then(&[PowerOff(0)]).offers("db");
    model.then(&[Up(0)]).give_up("db", &offers);
    model.then(&[]).runs("").then(&[PowerOff(0)]).runs("");
    model.then(&[Up(0), Availability(0, Active)]).runs("db.1@m0");
}

#[test]
fn outdated_tasks_follow_the_constraint_that_comes_with_giving_up() {
    let mut model = Model::with(&[Deployment { replicas: 2, ..KEEP }]);
    model.then(&[PowerOff(0)]).then(&[GiveUp("db"), Constrain("db", Some(2))]);
    model.runs("db.1@m2 db.2@m2");
}

#[test]
fn data_on_a_node_that_is_there_can_be_left_behind() {
    let mut model = Model::with(&[KEEP]);
    model.then(&[Remove("db")]).then(&[Deploy("db", KEEP), Constrain("db", Some(1))]);
    model.runs("").says("-anyway").then(&[GiveUp("db")]).runs("db.1@m1");
}

#[test]
fn a_machine_that_joins_again_gets_its_slots_back() {
    Model::with(&[KEEP]).then(&[Rejoin(0)]).runs("db.1@m0");

    // Nobody removes the node that the machine of a restore has been.
    let mut model = Model::with(&[KEEP]);
    model.only(&[Backup, PowerOff(0), Restore]).join(0);
    model.then(&[Scale("db", 2)]).runs("db.1@m0 db.2@m1");
}

#[test]
fn restored_managers_adopt_the_newest_copy() {
    let mut model = Model::with(&[MOVE]);
    model.then(&[Backup, Availability(0, Drain)]).then(&[Availability(1, Drain)]);
    model.then(&[RemoveVolume(0, 0), Restore]).runs("db.1@m2");
    model.then(&[PowerOff(2), Restore]).runs("").says("node m2 is down and may have it");
    model.then(&[Availability(0, Drain)]).runs("").then(&[Up(2)]).runs("db.1@m2");
}

#[test]
fn records_and_marks_of_version_0_1_0_keep_working() {
    let mut model = Model::with(&[MOVE]);
    model.world.change::<Resource>("swarm-slot-data.db.1", |resource| {
        let data = leader::read(resource).expect("a record");
        let old = SlotData { lineage: String::new(), generation: 0, epoch: 0, tie: 0, ..data };
        resource.payload.get_or_insert_default().value = old.encode_to_vec();
    });
    for mark in model.machines[0].disk.values_mut().flat_map(|volume| &mut volume.marks) {
        mark.lineage.clear();
        mark.generation = 0;
    }
    model.then(&[Backup, NewLeader, Availability(0, Drain)]).runs("db.1@m1");
    model.then(&[Restore]).runs("db.1@m1");
}

#[test]
fn an_old_copy_runs_only_on_the_operators_word() {
    let mut model = Model::with(&[MOVE]);
    model.then(&[Backup, Availability(0, Drain)]).then(&[PowerOff(1), Restore]);
    model.runs("").says("from the copy on m0, which may be outdated");
    model.then(&[GiveUp("db")]).runs("db.1@m0");
    assert!(model.machines[0].disk["db1"].writes.contains(&1));
}

#[test]
fn a_service_that_the_backup_lacks_finds_its_data() {
    let mut model = Model::with(&[]);
    model.then(&[Backup, Deploy("db", KEEP), Constrain("db", Some(2))]).then(&[Restore]).runs("");
    model.then(&[Deploy("db", KEEP)]).runs("db.1@m2");

    // This one begins without the label, between two restores.
    model.then(&[Deploy("web", PLAIN), Constrain("web", Some(1))]).then(&[Deploy("web", KEEP)]);
    model.then(&[Restore]).then(&[Deploy("web", KEEP)]).runs("web.1@m1");
}

#[test]
fn managers_whose_disks_were_rolled_back_notice_a_move() {
    let mut model = Model::with(&[MOVE]);
    let old = model.world.tables.clone();
    model.then(&[Availability(0, Drain)]).world.tables = old;
    model.then(&[NewLeader]).runs("db.1@m1");
}

#[test]
fn a_node_cannot_draw_a_slot_to_data_of_its_own() {
    let mut model = Model::with(&[MOVE]);
    let mut foreign = model.machines[0].disk["db1"].clone();
    foreign.writes.clear();
    foreign.marks[0].generation += 100;
    foreign.marks[0].lineage = "other".into();
    foreign.marks[0].copy_id = "other".into();
    model.machines[1].insert("db1".into(), foreign.clone());
    foreign.marks[0].slot = "db.2".into();
    foreign.marks[0].name = "db2".into();
    model.machines[1].insert("db2".into(), foreign);
    model.then(&[Backup, Restore]).runs("db.1@m0");
    model.then(&[Constrain("db", Some(0)), Scale("db", 2)]).runs("db.1@m0").says("the copy on m1");
}

#[test]
fn slots_that_share_a_volume_move_together() {
    let mut model = Model::with(&[Deployment { replicas: 2, ..SHARING }, SHARING]);
    model.then(&[Availability(0, Drain)]).runs("db.1@m1 db.2@m1 web.1@m1");
    model.then(&[Constrain("web", Some(2))]).runs("db.1@m2 db.2@m2 web.1@m2");
    model.then(&[Remove("db"), Remove("web"), Availability(2, Drain)]);
    model.then(&[Deploy("db", SHARING)]).then(&[Deploy("web", SHARING)]).runs("db.1@m1 web.1@m1");
}

#[test]
fn a_shared_volume_stays_where_another_slot_needs_it() {
    let mut model = Model::with(&[SHARING, Deployment { label: Some("keep"), ..SHARING }]);
    model
        .then(&[Constrain("db", Some(1))])
        .says("web.1 shares a volume and has swarm.volumes=keep");
    model.then(&[Label("web", Some("move")), Constrain("web", Some(0))]);
    model.says("its volumes are needed by web").runs("db.1@m0 web.1@m0");
    model.then(&[Constrain("web", None)]).runs("db.1@m1 web.1@m1");
}

#[test]
fn a_slot_that_was_left_behind_can_follow_its_shared_volume() {
    let mut model = Model::with(&[Deployment { label: None, ..SHARING }, SHARING]);
    model.then(&[Scale("db", 0), Constrain("web", Some(1))]).then(&[Deploy("db", SHARING)]);
    model.runs("web.1@m1").says("volume shared has moved with web.1");
    model.then(&[GiveUp("db"), Constrain("db", Some(1))]).runs("db.1@m1 web.1@m1");
}

#[test]
fn a_move_stops_no_task_that_would_not_be_replaced() {
    let mut model = Model::with(&[SHARING, SHARING]);
    model.update("web", |spec| {
        spec.task
            .get_or_insert_default()
            .restart
            .get_or_insert_default()
            .set_condition(RestartCondition::None);
    });
    model.then(&[]).then(&[Constrain("db", Some(1))]).runs("db.1@m0 web.1@m0");
    model.says("would not be restarted").then(&[Scale("web", 0)]).runs("db.1@m1");
}

#[test]
fn slots_that_must_run_together_leave_a_drained_node() {
    for deployment in [MOVE, SHARING] {
        let mut model = Model::with(&[Deployment { replicas: 2, ..deployment }]);
        model.update("db", |spec| {
            let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
            placement.constraints = vec!["service.name==db".into()];
        });
        model.then(&[]).then(&[Availability(0, Drain)]).runs("db.1@m1 db.2@m1");
    }
}

#[test]
fn a_later_service_with_other_volumes_gets_the_label_where_it_runs() {
    let mut model = Model::with(&[KEEP]);
    model.then(&[Remove("db"), Availability(0, Drain)]);
    model.then(&[Deploy("db", PLAIN)]).says("-anyway").then(&[Remove("db")]);
    model.then(&[Deploy("db", Deployment { mounts: Mounts::Shared, ..PLAIN })]).runs("db.1@m1");
    model.then(&[Availability(0, Active), Label("db", Some("keep"))]).runs("db.1@m1");
}

#[test]
fn a_restore_does_not_tie_a_slot_whose_label_is_gone() {
    let mut model = Model::with(&[KEEP]);
    model.then(&[Label("db", None)]).then(&[Scale("db", 0)]).then(&[Backup, Restore]);
    model.then(&[Availability(0, Drain), Scale("db", 1)]).runs("db.1@m1");
}

#[test]
fn a_move_takes_a_volume_that_only_the_new_task_mounts() {
    let mut model = Model::with(&[MOVE]);
    model.machines[0].disk.entry("shared".into()).or_default().writes.insert(0);
    model.then(&[Mount("db", Mounts::Both), Constrain("db", Some(1))]).runs("db.1@m1");
    assert!(model.machines[1].disk["shared"].writes.contains(&0));
}

#[test]
fn a_removed_label_holds_until_a_task_runs_on_the_data() {
    for steps in 0..8 {
        let mut model = Model::with(&[MOVE]);
        model.only(&[Availability(0, Drain), Availability(2, Pause), Work(steps)]);
        model.then(&[Label("db", None)]).runs("db.1@m1");
        model.then(&[Availability(0, Active), PowerOff(1)]).runs("db.1@m0");
    }
}

#[test]
fn a_rollback_of_the_label_takes_the_data_back() {
    let mut model = Model::with(&[PLAIN]);
    model.then(&[Label("db", Some("move")), Constrain("db", Some(1))]).runs("db.1@m1");
    model.then(&[Label("db", None), Constrain("db", Some(0))]).runs("db.1@m0");
    assert!(model.machines[0].disk["db1"].writes.contains(&1));
}

#[test]
fn failed_handovers_are_repeated_more_and_more_slowly() {
    let mut model = Model::with(&[MOVE]);
    model.machines[1].disk.entry("db1".into()).or_default();
    model.then(&[Scale("db", 0), Availability(0, Drain), Availability(2, Pause)]);
    model.then(&[Scale("db", 1)]).says("waiting 300 s after");
    model.only(&[Availability(0, Active), Work(4)]).runs("db.1@m0");
}

#[test]
fn scaling_down_removes_the_highest_slot_while_a_lower_one_waits() {
    let mut model = Model::with(&[KEEP]);
    model.then(&[Availability(0, Drain), Scale("db", 2)]).runs("db.2@m1");
    model.then(&[Scale("db", 1)]).runs("").then(&[Availability(0, Active)]).runs("db.1@m0");
}

#[test]
fn a_service_with_gaps_keeps_its_slots() {
    let mut model = Model::with(&[PLAIN]);
    model.then(&[Scale("db", 2)]).only(&[Fail(0), Scale("db", 1)]);
    model.then(&[]).then(&[Label("db", Some("keep"))]).runs("db.2@m1");
    model.then(&[Scale("db", 3)]).then(&[Scale("db", 1)]).runs("db.2@m1");
    model.then(&[Remove("db")]).then(&[Deploy("db", KEEP)]).runs("db.2@m1");
}

#[test]
fn slots_that_share_a_volume_switch_to_a_restored_copy_together_and_once() {
    let mut model = Model::with(&[SHARING, SHARING]);
    let set_aside = |model: &Model| {
        model.machines[0].disk.keys().filter(|it| it.contains(".given-up-")).count()
    };
    model
        .then(&[BackUpVolumes("db"), BackUpVolumes("web")])
        .then(&[RestoreVolumes("db"), RestoreVolumes("web")]);
    assert_eq!(set_aside(&model), 0);
    model.only(&[Adopt("db", true), Adopt("web", true)]).then(&[]).runs("db.1@m0 web.1@m0");
    // The three old volumes, and the shared one of the first restore.
    assert_eq!(set_aside(&model), 4, "{}", model.describe());
    model
        .then(&[Adopt("db", false)])
        .then(&[Adopt("db", true), NewLeader])
        .runs("db.1@m0 web.1@m0");
    assert_eq!(set_aside(&model), 4);
    model
        .then(&[Availability(2, Pause), Availability(0, Drain)])
        .then(&[])
        .runs("db.1@m1 web.1@m1");
}

#[test]
fn a_slot_whose_node_is_lost_adopts_a_copy_elsewhere_and_keeps_it_when_the_node_returns() {
    let mut model = Model::with(&[KEEP]);
    model
        .then(&[BackUpVolumes("db")])
        .then(&[PowerOff(0), Availability(2, Pause)])
        .says("the node is down");
    model.then(&[RestoreVolumes("db")]).runs("");
    model.only(&[Adopt("db", true)]).then(&[]).runs("db.1@m1");
    model.then(&[Up(0)]).runs("db.1@m1");
}

#[test]
fn slots_that_shared_a_lost_volume_come_back_together() {
    const ONLY_SHARED: Deployment = Deployment { mounts: Mounts::Shared, ..KEEP };
    let loss = [PowerOff(0), Restore, Availability(2, Pause)];
    let mut model = Model::with(&[SHARING, ONLY_SHARED]);
    model.then(&[BackUpVolumes("db")]).then(&[Backup]).then(&loss).then(&[RestoreVolumes("db")]);
    model.only(&[Adopt("db", true)]).then(&[]).runs("db.1@m1 web.1@m1");

    let mut model = Model::with(&[SHARING, SHARING]);
    model.then(&[BackUpVolumes("db"), BackUpVolumes("web")]).then(&[Backup]).then(&loss);
    model.then(&[RestoreVolumes("db"), RestoreVolumes("web")]);
    model.only(&[Adopt("db", true)]).then(&[]).runs("db.1@m1");
    model.only(&[Adopt("web", true)]).then(&[]).runs("db.1@m1 web.1@m1");
}

#[test]
fn the_restores_of_slots_that_shared_a_lost_volume_choose_one_node() {
    let restores = [RestoreVolumes("db"), RestoreVolumes("web")];
    for at_once in [1, 2] {
        let mut model = Model::with(&[SHARING, SHARING]);
        model.then(&[BackUpVolumes("db"), BackUpVolumes("web")]).then(&[PowerOff(0)]);
        for commands in restores.chunks(at_once) {
            model.then(commands);
        }
        model.only(&[Adopt("db", true)]).then(&[]);
        model.only(&[Adopt("web", true)]).then(&[]).runs("db.1@m1 web.1@m1");
    }

    // The second restore follows the first one, even after its adoption.
    let mut model = Model::with(&[SHARING, SHARING]);
    model.then(&[BackUpVolumes("db"), BackUpVolumes("web")]);
    model.then(&[PowerOff(0), Availability(1, Pause)]).then(&[RestoreVolumes("db")]);
    model
        .only(&[Adopt("db", true)])
        .then(&[Availability(1, Active)])
        .then(&[RestoreVolumes("web")]);
    model.only(&[Adopt("web", true)]).then(&[]).runs("db.1@m2 web.1@m2");
}

#[test]
fn a_restore_that_an_older_state_of_the_swarm_runs_again_replaces_nothing() {
    let mut model = Model::with(&[MOVE]);
    model.only(&[RestoreVolumes("db"), Backup, Work(1), Adopt("db", true), Work(2), Restore]);
    model.then(&[]).runs("db.1@m0");
}
