//! Images that are in no registry: nodes that can't be sent one are asked for their own before they get a task.

use proptest::prelude::*;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, LocalImage, Platform};

use super::*;
use crate::balance::{NodeLoad, next_shift};
use crate::image::probes::{ASK_AGAIN_AFTER, HOLD_MAX, is_probe};
use swarm_task_rules::placement::is_placed;

const MISSING: &str = "No such image: shop:latest";
const PREFIX: &str = "image shop:latest is in no registry and can't be sent to 1 node";

/// Returns a swarm with the service `s`. A node's name begins with its kind: `ours`, `arm` or `stock`.
fn world(names: &[impl AsRef<str>]) -> World {
    let mut world = World::new();
    world.service("s", replicated());
    for name in names.iter().map(AsRef::as_ref) {
        let architecture = if name.starts_with("arm") { "aarch64" } else { "x86_64" };
        let mut node = labelled(name, name.split_once(' ').map_or("", |(_, zone)| zone));
        let description = node.description.get_or_insert_default();
        description.platform =
            Some(Platform { architecture: architecture.into(), os: "linux".into() });
        if !name.starts_with("stock") {
            description.state_level();
        }
        world.node(node);
    }
    world
}

/// Returns a waiting task of `s` with an image for amd64.
fn shop(id: &str, placement: Placement) -> Task {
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
    Task { spec: Some(spec.into()), ..task(id, "s") }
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
    let tasks = |name: &str| {
        world.tables.tasks_by_node(name).filter(|task| is_placed(task) && !is_probe(task)).count()
    };
    names.iter().map(|name| tasks(name.as_ref())).collect()
}

/// Plans until nothing is left. `World::settle` does not fit, since a new scheduler would ask the nodes again.
fn settle(world: &mut World) {
    for _ in 0..10 {
        for write in world.scheduler.plan(world.now, &world.tables.clone()) {
            world.apply(write);
        }
    }
    assert!(!world.scheduler.is_behind());
    assert_eq!(world.scheduler.plan(world.now, &world.tables), []);
}

fn probes(world: &World) -> Vec<Task> {
    world
        .tables
        .iter::<Task>()
        .filter(|task| is_probe(task))
        .map(|task| Task::clone(task))
        .collect()
}

/// Lets the scheduler ask, and the nodes answer. Returns the nodes that were asked.
fn answer(world: &mut World, has_image: impl Fn(&str) -> bool) -> Vec<String> {
    settle(world);
    let asked = probes(world);
    for probe in &asked {
        let mut probe = with_state(probe, TaskState::Ready);
        if !has_image(&probe.node_id) {
            let state = TaskState::Rejected.into();
            probe.status = Some(TaskStatus { state, err: MISSING.into(), ..Default::default() });
        }
        world.apply(Write::UpdateTask(Box::new(probe)));
    }
    settle(world);
    assert_eq!(probes(world), [], "answered probes are deleted");
    let mut nodes: Vec<String> = asked.into_iter().map(|probe| probe.node_id).collect();
    nodes.sort();
    nodes
}

#[test]
fn tasks_wait_for_the_answers_and_go_to_the_nodes_that_have_the_image() {
    let names = ["arm", "ours", "stock"];
    for (holders, expect) in [("", [0, 12, 0]), ("arm", [6, 6, 0]), ("arm stock", [4; 3])] {
        let mut world = world(&names);
        create(&mut world, (0..12).map(|id| shop(&id.to_string(), limit(0))));
        settle(&mut world);
        assert_eq!((counts(&world, &names), world.err("0")), (vec![0; 3], ""));
        assert_eq!(answer(&mut world, |node| holders.contains(node)), ["arm", "stock"]);
        assert_eq!(counts(&world, &names), expect, "{holders}");
    }
}

#[test]
fn a_node_is_asked_only_if_that_can_matter() {
    let elsewhere = Placement { constraints: vec!["node.id==ours".into()], ..limit(0) };
    for (case, new, has_run) in [
        ("the image is in a registry", task("new", "s"), false),
        ("the node is excluded", shop("new", elsewhere), false),
        ("a task has run there", shop("new", limit(0)), true),
    ] {
        let mut world = world(&["ours", "stock"]);
        if has_run {
            report(&mut world, shop("old", limit(0)), "stock", TaskState::Complete, "");
        }
        create(&mut world, [new]);
        assert!(answer(&mut world, |_| false).is_empty(), "{case}");
        assert_eq!(world.task("new").node_id, "ours", "{case}");
    }
}

#[test]
fn a_node_without_the_image_is_named_and_asked_again() {
    for (node, obstacle) in
        [("stock", "Docker Engine or older version"), ("arm", "another architecture")]
    {
        let mut world = world(&[node]);
        let global = Task { node_id: node.into(), ..shop("global", limit(0)) };
        create(&mut world, [shop("replicated", limit(0)), global]);
        assert_eq!(answer(&mut world, |_| false), [node]);
        assert_eq!(world.err("replicated"), format!("no suitable node ({PREFIX}: {obstacle})"));
        assert_eq!(world.err("global"), format!("{PREFIX}: {obstacle}"));
        world.now += ASK_AGAIN_AFTER / 2;
        assert!(answer(&mut world, |_| true).is_empty());
        world.now += ASK_AGAIN_AFTER / 2;
        assert_eq!(world.scheduler.wakeup(), Some(world.now));
        assert_eq!(answer(&mut world, |_| true), [node]);
        assert_eq!(counts(&world, &[node]), [2]);

        // A user removes the image.
        report(&mut world, shop("rejected", limit(0)), node, TaskState::Rejected, MISSING);
        create(&mut world, [shop("next", limit(0))]);
        settle(&mut world);
        assert!(world.err("next").contains(PREFIX));
    }
}

#[test]
fn a_silent_node_holds_tasks_only_for_a_while_and_may_answer_later() {
    let mut world = world(&["ours", "stock"]);
    create(&mut world, ["a", "b"].map(|id| shop(id, limit(1))));
    settle(&mut world);
    world.now += HOLD_MAX;
    assert_eq!(world.scheduler.wakeup(), Some(world.now));
    settle(&mut world);
    assert_eq!(counts(&world, &["ours", "stock"]), [1, 0]);
    answer(&mut world, |_| true);
    assert_eq!(counts(&world, &["ours", "stock"]), [1, 1]);
}

#[test]
fn a_new_leader_replaces_the_probes() {
    let mut world = world(&["stock"]);
    create(&mut world, [shop("a", limit(0))]);
    settle(&mut world);
    world.now += Duration::from_secs(1);
    world.scheduler = Scheduler::default();
    world.scheduler.resync(world.now, &world.tables);
    assert_eq!(answer(&mut world, |_| true), ["stock"]);
    assert_eq!(world.task("a").node_id, "stock");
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
    answer(&mut world, |_| false);
    let sample = shop("sample", limit(0));
    assert_eq!(destination(&world, &sample), None);
    report(&mut world, shop("old", limit(0)), "stock", TaskState::Complete, "");
    assert_eq!(destination(&world, &sample).as_deref(), Some("stock"));
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn only_nodes_with_the_image_get_tasks_and_rebalancing_agrees(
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
            answer(&mut world, |node| node.starts_with("arm"));
        }

        let tasks: usize = batches.iter().sum();
        let each = if max_replicas == 0 { tasks } else { max_replicas as usize };
        let sure: Vec<&String> = names.iter().filter(|name| !name.starts_with("stock")).collect();
        prop_assert_eq!(counts(&world, &sure).iter().sum::<usize>(), tasks.min(each * sure.len()));
        prop_assert_eq!(counts(&world, &names).iter().sum::<usize>(), tasks.min(each * sure.len()));
        prop_assert_eq!(destination(&world, &shop("sample", placement)), None);
    }
}
