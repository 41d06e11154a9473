//! Applies the decisions to tables, with the answers that nodes would give.

use std::time::{Duration, SystemTime};

use swarm_proto::standby::{Fence, SlotStandby, Snapshot};
use swarm_proto::v1::disk_report::Level;
use swarm_proto::v1::node_status::State;
use swarm_proto::v1::slot_data::Tie;
use swarm_proto::v1::{
    Annotations, DiskReport, Node, NodeDescription, NodeStatus, Resource, Service, ServiceSpec,
    SlotData,
};
use swarm_store::{Tables, Write};

use super::{
    Obstacle, Pass, Reviser, Revision, failover_verdict, note_failure, observe, of, put, unfenced,
};
use crate::leader::copies::{Holdings, Surveys};
use crate::leader::record;
use crate::node::Side;

const SLOT: &str = "db.1";
const FAILOVER: &str = "volumes=move;volumes.standby=10s;volumes.failover=5m";

/// The nodes `a`, `b` and `c`. The slot's data is on `a`.
struct World {
    tables: Tables,
    now: SystemTime,
    passes: u32,
}

impl World {
    fn new(labels: &str) -> Self {
        let now = SystemTime::UNIX_EPOCH + Duration::from_hours(1000);
        let mut world = Self { tables: Tables::default(), now, passes: 0 };
        for id in ["a", "b", "c"] {
            world.node(id, State::Ready);
        }
        world.slot(SLOT, &["data"]);
        world.label(labels);
        world
    }

    fn node(&mut self, id: &str, state: State) {
        let mut description = NodeDescription { hostname: id.into(), ..NodeDescription::default() };
        description.state_level();
        let status = NodeStatus { state: state.into(), ..NodeStatus::default() };
        let _ = self.tables.delete::<Node>(id);
        let node = Node {
            id: id.into(),
            description: Some(description),
            status: Some(status),
            ..Node::default()
        };
        self.tables.create(node).expect("a node");
        self.settle();
    }

    fn fill_disk(&mut self, id: &str, level: Level) {
        let mut node = Node::clone(self.tables.get::<Node>(id).expect("a node"));
        let disk = DiskReport { level: level.into(), ..DiskReport::default() };
        node.description.get_or_insert_default().set_disk(Some(disk));
        self.tables.update(node).expect("a node");
        self.settle();
    }

    fn label(&mut self, labels: &str) {
        self.service("db", labels);
    }

    fn service(&mut self, name: &str, labels: &str) {
        let pairs = labels.split(';').filter_map(|pair| pair.split_once('='));
        let labels = pairs.map(|(name, value)| (format!("swarm.{name}"), value.into())).collect();
        let annotations = Some(Annotations { name: name.into(), labels, ..Annotations::default() });
        let spec = Some(ServiceSpec { annotations, ..ServiceSpec::default() });
        let _ = self.tables.delete::<Service>(name);
        let service = Service { id: name.into(), spec, ..Service::default() };
        self.tables.create(service).expect("a service");
        self.settle();
    }

    fn slot(&mut self, slot: &str, volume_names: &[&str]) {
        self.store(SlotData {
            slot: slot.into(),
            node_id: "a".into(),
            hostname: "a".into(),
            copy_id: "first".into(),
            volume_names: volume_names.iter().map(|name| (*name).to_owned()).collect(),
            is_marked: true,
            tie: Tie::Move.into(),
            ..SlotData::default()
        });
    }

    fn change_data(&mut self, change: impl FnOnce(&mut SlotData)) {
        let mut data = self.data();
        change(&mut data);
        self.store(data);
    }

    fn store(&mut self, data: SlotData) {
        self.write(record::SLOTS.put_all(&self.tables, &[(data.slot.clone(), data)].into()));
        self.settle();
    }

    fn data(&self) -> SlotData {
        record::get(&self.tables, SLOT).expect("a record")
    }

    fn record(&self) -> SlotStandby {
        of(&self.tables, SLOT).expect("a record")
    }

    fn write(&mut self, writes: Vec<Write>) {
        for write in writes {
            match write {
                Write::CreateExtension(it) => self.tables.create(*it),
                Write::CreateResource(it) => self.tables.create(*it),
                Write::UpdateResource(it) => self.tables.update(*it),
                Write::DeleteResource(id) => self.tables.delete::<Resource>(&id),
                other => panic!("{other:?}"),
            }
            .expect("a valid write");
        }
    }

    fn revision(&self) -> Revision {
        Reviser::new(&self.tables, self.now).revision(SLOT)
    }

    /// One revision is enough, unless a node must preserve a copy first.
    fn settle(&mut self) {
        let revision = self.revision();
        if !matches!(revision, Revision::Preserve(_)) {
            self.write(revision.writes(&self.tables, SLOT, self.now));
            assert_eq!(self.revision(), Revision::Unchanged);
        }
    }

    fn wait(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.settle();
    }

    fn pass(&mut self) {
        self.end(&Pass::new(&self.tables, SLOT).expect("a pass"));
    }

    fn end(&mut self, pass: &Pass) {
        self.passes += 1;
        let snapshot = Snapshot {
            id: self.passes.to_string(),
            volume_names: vec!["data".into(), "cache".into()],
            ..Snapshot::default()
        };
        self.write(pass.writes(&self.tables, Ok(pass.copy(&snapshot, self.now))));
    }

    fn verdict_after_loss(&mut self) -> Result<(), Obstacle> {
        self.node(&self.data().node_id, State::Down);
        failover_verdict(&self.tables, SLOT)
    }

    /// What the standby's node has.
    fn surveys(&self) -> Surveys {
        let copy = self.record().copy.expect("a copy");
        let count = copy.volume_names.len();
        let complete = copy
            .volume_names
            .iter()
            .map(|name| Side::B.complete_volume(SLOT, name, &copy.id, count));
        let volumes = [Side::A.volume(SLOT, "data")].into_iter().chain(complete);
        [(copy.node_id.clone(), volumes.map(Into::into).collect())].into()
    }
}

#[test]
fn a_slot_fails_over_to_the_recorded_side_and_reports_the_gap() {
    let mut world = World::new(FAILOVER);
    world.pass();
    assert_eq!(failover_verdict(&world.tables, SLOT), Err(Obstacle::SourceIsUp));
    world.wait(7);
    assert_eq!(world.verdict_after_loss(), Ok(()));
    // The age counts at the loss, however long the leases take.
    world.wait(600);
    let surveys = world.surveys();
    let holdings = Holdings::new(&world.tables, &surveys);
    let term = world.record().term;
    assert!(holdings.failover(SLOT, term - 1, world.now).is_err());
    let failover = holdings.failover(SLOT, term, world.now).expect("a failover");
    assert_eq!(failover.staging.errand.volumes[0].name, "data.standby-db.1.b");

    world.write(failover.writes(&world.tables, world.now).expect("writes"));
    world.settle();
    assert_eq!(world.data().node_id, "b");
    assert_eq!(world.data().lost_copy_ids, ["first"]);
    assert_eq!(world.record().node_id, "c");
    let report = world.record().failover.expect("a report");
    assert_eq!(report.missing_until_ms - report.missing_from_ms, 607_000);
    assert!(failover.writes(&world.tables, world.now).is_err(), "it works once");
}

#[test]
fn a_node_that_is_back_in_time_keeps_its_slot() {
    let mut world = World::new(FAILOVER);
    world.pass();
    assert_eq!(world.verdict_after_loss(), Ok(()));
    let surveys = world.surveys();
    let failover =
        Holdings::new(&world.tables, &surveys).failover(SLOT, world.record().term, world.now);
    world.node("a", State::Ready);
    assert!(failover.expect("a failover").writes(&world.tables, world.now).is_err());
}

#[test]
fn a_slot_waits_unless_its_node_has_confirmed_the_fence_for_a_recent_copy() {
    type History = fn(&mut World);
    let histories: [(History, Obstacle); 7] = [
        (|world| world.label("volumes=move;volumes.standby=10s"), Obstacle::Unwanted),
        (|world| world.wait(301), Obstacle::TooOld(Duration::from_mins(5))),
        (|world| world.node("b", State::Down), Obstacle::CopyIsAway),
        // A user has replaced the data, and would get the old data back.
        (|world| world.change_data(|data| data.unbroken_since += 1), Obstacle::NoCopy),
        // The daemon has stopped in order.
        (
            |world| world.write(put(&world.tables, unfenced(world.record(), world.now))),
            Obstacle::Unfenced,
        ),
        // The data has moved to a node that has no fence yet.
        (|world| world.change_data(|data| data.node_id = "c".into()), Obstacle::Unfenced),
        // The node may have another witness by now.
        (
            |world| {
                world.node("b", State::Down);
                world.wait(71);
                world.node("b", State::Ready);
            },
            Obstacle::Unfenced,
        ),
    ];
    for (history, expect) in histories {
        let mut world = World::new(FAILOVER);
        world.pass();
        history(&mut world);
        assert_eq!(world.verdict_after_loss(), Err(expect));
    }
}

#[test]
fn a_standby_leaves_a_full_disk_if_another_has_room() {
    for (own, other, node_id, verdict) in [
        (Level::NearlyFull, Level::Roomy, "b", Ok(())),
        (Level::Full, Level::NearlyFull, "c", Ok(())),
        (Level::Full, Level::Full, "b", Ok(())),
        (Level::Exhausted, Level::Full, "b", Err(Obstacle::NoRoom)),
    ] {
        let mut world = World::new(FAILOVER);
        world.pass();
        world.fill_disk("c", other);
        world.fill_disk("b", own);
        assert_eq!(world.record().node_id, node_id, "{own:?} beside {other:?}");
        world.pass();
        assert_eq!(world.verdict_after_loss(), verdict, "{own:?} beside {other:?}");
    }
}

#[test]
fn a_pass_from_before_the_label_does_not_allow_a_failover() {
    let mut world = World::new("volumes=move;volumes.standby=10s");
    world.pass();
    let late = Pass::new(&world.tables, SLOT).expect("a pass");
    world.label(FAILOVER);
    world.end(&late);
    assert_eq!(Pass::new(&world.tables, SLOT).expect("a pass").delay(world.now), Duration::ZERO);
    assert_eq!(world.verdict_after_loss(), Err(Obstacle::Unfenced));
}

#[test]
fn the_standby_of_data_that_was_given_up_is_preserved() {
    let mut world = World::new(FAILOVER);
    world.pass();
    world.node("a", State::Down);
    world.change_data(|data| {
        data.node_id = "c".into();
        data.unbroken_since += 1;
    });
    std::assert_matches!(world.revision(), Revision::Preserve(_));
    assert!(Pass::new(&world.tables, SLOT).is_err());
}

#[test]
fn an_unwanted_standby_stays_while_the_data_is_out_of_sight() {
    let mut world = World::new(FAILOVER);
    world.pass();
    let mut surveys = world.surveys();
    let removed = |world: &World, surveys: &Surveys| -> Vec<String> {
        let leftovers = Holdings::new(&world.tables, surveys).leftovers();
        leftovers.into_iter().flat_map(|it| it.errand.errand.volumes).map(|it| it.name).collect()
    };
    assert!(removed(&world, &surveys).is_empty());
    world.label("volumes=move");
    assert_eq!(of(&world.tables, SLOT), None);
    assert_eq!(removed(&world, &surveys), ["data.standby-db.1.a"]);

    let mut current = Side::A.complete_volume(SLOT, "data", "first", 0);
    current.name = "data".into();
    surveys.insert("a".into(), vec![current.into()]);
    assert_eq!(removed(&world, &surveys).len(), 2);
}

#[test]
fn the_report_says_why_there_is_no_standby() {
    let mut world = World::new(FAILOVER);
    world.node("b", State::Down);
    world.node("c", State::Down);
    world.wait(31);
    let observed = observe(&world.tables, world.now).remove(0);
    assert_eq!(observed.error, "node c is down");
    assert_eq!(observed.failover_obstacle, "it has no standby yet");
}

#[test]
fn slots_that_share_a_volume_have_one_standby_and_fail_over_together() {
    let mut world = World::new("volumes=move;volumes.standby=1h");
    world.slot("app.1", &["data", "cache"]);
    world.service("app", FAILOVER);
    assert_eq!(Reviser::new(&world.tables, world.now).revision("app.1"), Revision::Unchanged);
    let pass = Pass::new(&world.tables, SLOT).expect("a pass");
    assert_eq!(pass.policy.interval, Duration::from_secs(10));
    let errand = pass.snapshot_errand("new".into(), Some(Fence::default())).errand;
    assert_eq!(errand.fence.expect("a fence").volume_names, ["data", "cache"]);

    world.end(&pass);
    assert_eq!(world.verdict_after_loss(), Ok(()));
    let observed = observe(&world.tables, world.now);
    assert_eq!(Vec::from_iter(observed.iter().map(|it| it.wants_failover)), [true, true]);
    let surveys = world.surveys();
    let failover =
        Holdings::new(&world.tables, &surveys).failover(SLOT, world.record().term, world.now);
    world.write(failover.expect("a failover").writes(&world.tables, world.now).expect("writes"));
    assert_eq!(record::get(&world.tables, "app.1").expect("a record").node_id, "b");
}

#[test]
fn a_companion_without_a_task_holds_up_the_standby_after_a_restore_only_while_it_has_a_service() {
    let mut world = World::new(FAILOVER);
    world.slot("old.1", &["data", "cache"]);
    world.service("old", "volumes=move");
    world.pass();
    let old = record::get(&world.tables, "old.1").expect("a record");
    world.store(SlotData { is_switching: true, ..old });
    world.change_data(|data| data.unbroken_since += 1);
    for (seconds, obstacle) in [(60, ""), (61, "it has no standby yet")] {
        world.wait(seconds);
        assert_eq!(observe(&world.tables, world.now).remove(0).failover_obstacle, obstacle);
    }

    world.tables.delete::<Service>("old").expect("a service");
    world.pass();
    assert_eq!(world.record().copy.expect("a copy").volume_names, ["data"]);
    assert_eq!(world.verdict_after_loss(), Ok(()));
}

#[test]
fn a_standby_leaves_a_node_on_which_another_slot_has_its_name() {
    let mut world = World::new(FAILOVER);
    assert_eq!(world.record().node_id, "b");
    world.store(SlotData { slot: "db.2".into(), node_id: "b".into(), ..world.data() });
    assert_eq!(world.record().node_id, "c");
}

#[test]
fn the_report_says_why_a_switch_has_failed() {
    let mut world = World::new(FAILOVER);
    world.pass();
    assert_eq!(world.verdict_after_loss(), Ok(()));
    world.write(note_failure(&world.tables, SLOT, "the disk is full"));
    assert_eq!(observe(&world.tables, world.now)[0].failover_obstacle, "the disk is full");
}

#[test]
fn a_slot_waits_for_a_node_that_went_away_while_there_was_no_leader() {
    for (seconds, expect) in [(5, Ok(())), (30, Err(Obstacle::Unfenced))] {
        let mut world = World::new(FAILOVER);
        world.pass();
        let slot = crate::lease::leader::Slot::of(&world.tables, SLOT);
        if let Some(record) = slot.after_gap(Duration::from_secs(seconds), world.now) {
            world.write(put(&world.tables, record));
        }
        assert_eq!(world.verdict_after_loss(), expect);
    }
}
