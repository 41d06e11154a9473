//! Images that are in no registry: nodes that may lack one are a last resort, and are left out after a rejection.

use proptest::prelude::*;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, LocalImage, Platform, TaskPolicy};

use super::*;
use crate::balance::{NodeLoad, next_shift};
use crate::image::rejections::PAUSE;
use crate::task::is_placed;

const MISSING: &str = "No such image: shop:latest";
const PREFIX: &str = "image shop:latest is in no registry and can't be sent to 1 node";

/// Returns a swarm with the service `s`. A node's name begins with its kind: `ours`, `arm`, `older` or `stock`.
fn world(names: &[impl AsRef<str>]) -> World {
    let mut world = World::new();
    world.service("s", replicated());
    for name in names.iter().map(AsRef::as_ref) {
        let architecture = if name.starts_with("arm") { "aarch64" } else { "x86_64" };
        let policy = TaskPolicy { shares_images: !name.starts_with("older"), ..Default::default() };
        let mut node = labelled(name, name.split_once(' ').map_or("", |(_, zone)| zone));
        let description = node.description.get_or_insert_default();
        description.platform =
            Some(Platform { architecture: architecture.into(), os: "linux".into() });
        description.task_policy = (!name.starts_with("stock")).then(|| Box::new(policy));
        world.node(node);
    }
    world
}

/// Returns a waiting task of `s` with an image for amd64.
fn shop(id: &str, placement: Placement) -> Task {
    // Each task has a slot of its own.
    let slot = id.bytes().fold(0, |slot, byte| (slot << 8) | u64::from(byte));
    let image = LocalImage {
        platform: Some(Platform { architecture: "amd64".into(), os: "linux".into() }),
        ..Default::default()
    };
    let container = ContainerSpec {
        image: "shop:latest".into(),
        local_image: Some(image),
        ..Default::default()
    };
    let spec = TaskSpec {
        runtime: Some(Runtime::Container(container)),
        placement: Some(placement),
        ..Default::default()
    };
    Task { spec: Some(spec.into()), slot, ..task(id, "s") }
}

fn limit(max_replicas: u64) -> Placement {
    Placement { max_replicas, ..Default::default() }
}

/// Stores a task on a node, and lets it reach this state a second later.
fn report(world: &mut World, task: Task, node: &str, state: TaskState, err: &str) {
    world.now += Duration::from_secs(1);
    let now = Some(from_system_time(world.now));
    let meta = Some(Meta { created_at: now, ..Default::default() });
    let task = Task { node_id: node.into(), meta, ..with_state(&task, TaskState::Assigned) };
    create(world, [task.clone()]);
    let status =
        TaskStatus { state: state.into(), err: err.into(), applied_at: now, ..Default::default() };
    world.apply(Write::UpdateTask(Box::new(Task { status: Some(status), ..task })));
}

fn counts(world: &World, names: &[impl AsRef<str>]) -> Vec<usize> {
    let tasks =
        |name: &str| world.tables.tasks_by_node(name).filter(|task| is_placed(task)).count();
    names.iter().map(|name| tasks(name.as_ref())).collect()
}

#[test]
fn nodes_that_may_lack_the_image_come_last() {
    let names = ["arm", "older", "stock", "ours1", "ours2"];
    for (tasks, max_replicas, expect) in
        [(6, 0, [0, 0, 0, 3, 3]), (4, 2, [0, 0, 0, 2, 2]), (7, 2, [1, 1, 1, 2, 2])]
    {
        let mut world = world(&names);
        create(&mut world, (0..tasks).map(|id| shop(&id.to_string(), limit(max_replicas))));
        world.settle();
        assert_eq!(counts(&world, &names), expect, "{tasks} tasks");
    }
}

#[test]
fn the_newest_task_on_a_node_shows_whether_it_has_the_image() {
    use TaskState::{Complete, Rejected, Shutdown};
    for (node, history, is_used) in [
        ("stock", &[(Complete, "")][..], true),
        ("stock", &[(Shutdown, "")], false),
        ("stock", &[(Rejected, MISSING), (Complete, "")], true),
        ("stock", &[(Complete, ""), (Rejected, MISSING)], false),
        ("stock", &[(Complete, ""), (Rejected, "invalid mount config")], true),
        ("arm", &[(Complete, "")], true),
    ] {
        let mut world = world(&["ours", node]);
        for (number, (state, err)) in history.iter().enumerate() {
            report(&mut world, shop(&format!("old{number}"), limit(0)), node, *state, err);
        }
        world.now += PAUSE;
        create(&mut world, ["a", "b"].map(|id| shop(id, limit(0))));
        world.settle();
        assert_eq!(counts(&world, &[node]), [usize::from(is_used)], "{node}: {history:?}");
    }
}

#[test]
fn a_node_that_lacks_the_image_is_left_out_for_a_while() {
    for (node, obstacle) in [
        ("stock", "stock Docker Engine or older version"),
        ("older", "stock Docker Engine or older version"),
        ("arm", "another architecture"),
    ] {
        let mut world = world(&[node]);
        report(&mut world, shop("rejected", limit(0)), node, TaskState::Rejected, MISSING);
        let until = world.now + PAUSE;
        let global = Task { node_id: node.into(), ..shop("global", limit(0)) };
        create(&mut world, [shop("replicated", limit(0)), global]);
        world.settle();
        assert_eq!(world.err("replicated"), format!("no suitable node ({PREFIX}: {obstacle})"));
        assert_eq!(world.err("global"), format!("{PREFIX}: {obstacle}"));

        // The pause outlasts the rejected task.
        world.apply(Write::DeleteTask("rejected".into()));
        world.scheduler.resync(world.now, &world.tables);
        assert_eq!(world.scheduler.plan(until - Duration::from_secs(1), &world.tables), []);
        assert_eq!(world.scheduler.wakeup(), Some(until));
        world.now = until;
        world.settle();
        assert_eq!(counts(&world, &[node]), [2]);
    }
}

#[test]
fn other_rejections_leave_no_node_out() {
    let older_version = Task { spec_version: Some(Version { index: 0 }), ..shop("old", limit(0)) };
    for (case, node, old, err) in [
        ("the node can be sent the image", "ours", shop("old", limit(0)), MISSING),
        ("another cause", "stock", shop("old", limit(0)), "invalid mount config"),
        ("another version", "stock", older_version, MISSING),
        ("an image from a registry", "stock", task("old", "s"), MISSING),
    ] {
        let mut world = world(&[node]);
        report(&mut world, old, node, TaskState::Rejected, err);
        create(&mut world, [shop("new", limit(0))]);
        world.settle();
        assert_eq!(world.task("new").node_id, node, "{case}");
    }
}

#[test]
fn a_replacement_waits_for_the_room_of_the_old_task() {
    let needing = |id: &str, gigabytes: i64| {
        let mut task = Task { slot: 1, ..shop(id, limit(0)) };
        let resources = task.spec.get_or_insert_default().resources.get_or_insert_default();
        resources.reservations.get_or_insert_default().memory_bytes = gigabytes << 30;
        task
    };
    for (case, old_desired, others, at_first, at_last) in [
        ("stop-first", TaskState::Shutdown, 0, "", "ours"),
        ("the room is not enough", TaskState::Shutdown, 2, "", "stock"),
        ("start-first", TaskState::Running, 0, "stock", "stock"),
    ] {
        let mut world = world(&["ours", "stock"]);
        let old = Task { desired_state: old_desired.into(), ..needing("old", 2) };
        report(&mut world, old, "ours", TaskState::Running, "");
        let other = Task { slot: 2, ..needing("other", others) };
        report(&mut world, other, "ours", TaskState::Running, "");
        create(&mut world, [needing("new", 3)]);
        world.settle();
        assert_eq!(world.task("new").node_id, at_first, "{case}");
        world
            .apply(Write::UpdateTask(Box::new(with_state(world.task("old"), TaskState::Shutdown))));
        world.settle();
        assert_eq!(world.task("new").node_id, at_last, "{case}");
    }
}

/// The node that rebalancing would move a task to.
fn destination(world: &World, sample: &Task) -> Option<String> {
    let load = |node: &Node| {
        let tasks = counts(world, &[&node.id])[0] as u64;
        NodeLoad { tasks, has_movable: tasks > 0, accepts_tasks: true }
    };
    next_shift(&world.tables, sample, load).map(|shift| shift.to)
}

#[test]
fn rebalancing_needs_a_node_that_surely_has_the_image() {
    let mut world = world(&["ours", "stock"]);
    create(&mut world, ["a", "b", "c"].map(|id| shop(id, limit(0))));
    world.settle();
    let sample = shop("sample", limit(0));
    assert_eq!(destination(&world, &sample), None);
    report(&mut world, shop("old", limit(0)), "stock", TaskState::Complete, "");
    assert_eq!(destination(&world, &sample).as_deref(), Some("stock"));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn sure_nodes_fill_up_first_and_rebalancing_agrees(
        nodes in prop::collection::vec((prop::sample::select(&["ours", "arm", "stock"]), 0..3_u8), 1..8),
        batches in prop::collection::vec(1..8_usize, 1..4),
        max_replicas in 0..4_u64,
        is_by_zone in any::<bool>(),
    ) {
        let names = nodes.iter().enumerate().map(|(number, (kind, zone))| format!("{kind}{number} {zone}"));
        let names: Vec<String> = names.collect();
        let mut world = world(&names);
        let over = SpreadOver { spread_descriptor: "node.labels.zone".into() };
        let preference = Some(placement_preference::Preference::Spread(over));
        let preferences = is_by_zone.then_some(PlacementPreference { preference }).into_iter().collect();
        let placement = Placement { preferences, ..limit(max_replicas) };
        for (batch, tasks) in batches.iter().enumerate() {
            create(&mut world, (0..*tasks).map(|id| shop(&format!("{batch} {id}"), placement.clone())));
            world.settle();
        }

        let tasks: usize = batches.iter().sum();
        let each = if max_replicas == 0 { tasks } else { max_replicas as usize };
        let sure: Vec<&String> = names.iter().filter(|name| name.starts_with("ours")).collect();
        prop_assert_eq!(counts(&world, &sure).iter().sum::<usize>(), tasks.min(each * sure.len()));
        prop_assert_eq!(counts(&world, &names).iter().sum::<usize>(), tasks.min(each * names.len()));
        prop_assert_eq!(destination(&world, &shop("sample", placement)), None);
    }
}
