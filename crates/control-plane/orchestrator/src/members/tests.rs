//! The verdicts for each state of the members.

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{
    Annotations, ContainerSpec, ReplicatedService, ServiceSpec, TaskSpec, TaskStatus, UpdateConfig,
};

use super::*;
use crate::slot::SlotKey;
use crate::tests::world::node;

fn now() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(1000)
}

fn service(replicas: usize, parallelism: u64, volume: &str) -> Service {
    let mounts = vec![Mount { source: volume.into(), ..Mount::default() }];
    let container = ContainerSpec { mounts, ..ContainerSpec::default() };
    let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..TaskSpec::default() };
    let spec = ServiceSpec {
        annotations: Some(Annotations { name: "db".into(), ..Annotations::default() }),
        task: Some(task.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: replicas as u64 })),
        update: Some(UpdateConfig { parallelism, ..UpdateConfig::default() }),
        ..ServiceSpec::default()
    };
    Service { id: "db".into(), spec: Some(spec), ..Service::default() }
}

/// A letter for each slot: Ready, unready (U for long), Starting, Lost, ? on an unknown node, restarted after a crash
/// (C long ago), Never placed, or ready on a Drained node. P is the primary, on a drained node too.
fn tables(members: &str) -> Tables {
    let mut tables = Tables::default();
    for (slot, letter) in (1..).zip(members.chars()) {
        let mut node = node(&format!("n{slot}"));
        node.status.get_or_insert_default().set_state(match letter {
            'L' => node_status::State::Down,
            '?' => node_status::State::Unknown,
            _ => node_status::State::Ready,
        });
        if matches!(letter, 'D' | 'P') {
            node.spec.get_or_insert_default().set_availability(Availability::Drain);
        }
        let age = Duration::from_secs(if letter.is_lowercase() { 1 } else { 100 });
        let task = |id: &str, state: TaskState| Task {
            id: format!("{id}{slot}"),
            service_id: "db".into(),
            slot,
            node_id: if letter == 'N' { String::new() } else { node.id.clone() },
            desired_state: TaskState::Running.into(),
            status: Some(TaskStatus {
                state: state.into(),
                timestamp: Some(from_system_time(now() - age)),
                is_unready: matches!(letter, 'u' | 'U'),
                is_primary: letter == 'P',
                ..TaskStatus::default()
            }),
            ..Task::default()
        };
        if matches!(letter, 'c' | 'C') {
            tables.create(task("old", TaskState::Failed)).expect("new");
        }
        let state = match letter {
            'S' => TaskState::Starting,
            'N' => TaskState::Pending,
            _ => TaskState::Running,
        };
        tables.create(task("new", state)).expect("new");
        tables.create(node).expect("new");
    }
    tables
}

#[test]
fn the_first_member_stops_only_within_the_parallelism() {
    for (members, parallelism, may_update, may_move) in [
        ("RRR", 1, true, true),
        ("RRL", 1, false, false),
        ("RRS", 1, false, false),
        ("RR?", 1, false, false),
        ("?RL", 1, false, false),
        ("RRu", 1, false, false),
        ("RRU", 1, false, false),
        ("RRc", 1, false, false),
        ("RRC", 1, true, true),
        ("RRN", 1, true, true),
        ("RL", 1, false, false),
        ("RRL", 2, true, true),
        ("RRRLS", 2, false, false),
        ("RLL", 0, true, true),
        // Repairs.
        ("SRL", 1, true, true),
        ("ccc", 1, true, true),
        ("uuu", 1, true, false),
        ("URL", 1, true, false),
        // Only the primary is ready.
        ("RUU", 1, true, true),
        ("URU", 1, true, true),
        ("UUU", 1, true, true),
        ("RUu", 1, false, false),
        ("RUL", 1, false, false),
        // A drain takes the primary last.
        ("PRR", 1, true, true),
        ("PRD", 1, true, false),
        ("PRD", 0, true, false),
        ("DRP", 1, true, true),
        ("DRD", 1, true, true),
        ("PRP", 1, true, true),
    ] {
        let service = service(members.len(), parallelism, "rows{{.Task.Slot}}");
        let may = |stop| hold(now(), &tables(members), &service, 1, stop).is_none();
        assert_eq!((may(Stop::Update), may(Stop::Move)), (may_update, may_move), "{members}");
    }
}

#[test]
fn only_several_slots_with_their_own_data_are_members() {
    assert!(has_members(&service(2, 1, "rows{{.Task.Slot}}")));
    assert!(!has_members(&service(1, 1, "rows{{.Task.Slot}}")));
    assert!(!has_members(&service(3, 1, "cache")));
}

#[test]
fn a_hold_names_the_members_and_the_way_on() {
    for (members, names, parallelism) in
        [("RRL", "db.3 is", 2), ("RLLLLL", "db.2 and db.3 and db.4 and 2 more are", 6)]
    {
        let service = service(members.len(), 1, "rows{{.Task.Slot}}");
        let hold = hold(now(), &tables(members), &service, 1, Stop::Update).expect("it waits");
        let expected = format!(
            "waits while {names} down or not ready; to stop another member anyway, use --update-parallelism {parallelism}"
        );
        assert_eq!(hold.to_string(), expected);
    }
}

#[test]
fn an_update_takes_the_primary_last() {
    for (members, expect) in [("PRR", [2, 3, 1]), ("RPR", [1, 3, 2]), ("PPR", [3, 1, 2])] {
        let service = service(members.len(), 1, "rows{{.Task.Slot}}");
        let tables = tables(members);
        let mut queue: std::collections::VecDeque<_> =
            (1..=3).map(|number| SlotKey::numbered(&service, number)).collect();
        let order = std::iter::from_fn(|| {
            primary::postpone(&tables, &mut queue);
            queue.pop_front().map(|slot| slot.number)
        });
        assert_eq!(Vec::from_iter(order), expect, "{members}");
    }
}
