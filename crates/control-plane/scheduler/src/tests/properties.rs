//! Invariants for any cluster and any order in which nodes and tasks are added and removed.

use proptest::prelude::*;
use swarm_proto::v1::generic_resource::Resource;
use swarm_proto::v1::node_spec::Availability;

use super::*;
use crate::demand::{Demand, host_ports};
use crate::filter;
use crate::neighbours::ResolvedAffinity;
use crate::node::NodeInfo;
use swarm_task_rules::placement::is_placed;

/// The requirements of a service.
#[derive(Debug, Clone)]
struct Request {
    cpus: i64,
    gpus: i64,
    port: Option<u32>,
    max_replicas: u64,
    zone: Option<u8>,
    by_zone: bool,
}

#[derive(Debug, Clone)]
enum Event {
    /// A service (by index) gets this many new tasks.
    Tasks(usize, usize),
    /// A task (by index) reaches this final state.
    End(usize, TaskState),
    Stop(usize),
    Node(usize, Availability, u8),
    NodeGone(usize),
    Skip(u64),
}

const SERVICES: usize = 3;
const NODES: usize = 4;
const CPU: i64 = 1_000_000_000;

fn request() -> impl Strategy<Value = Request> {
    let port = prop::option::weighted(0.3, 8000..8002_u32);
    let zone = prop::option::weighted(0.3, 0..2_u8);
    (0..3_i64, 0..2_i64, port, 0..3_u64, zone, any::<bool>()).prop_map(
        |(cpus, gpus, port, max_replicas, zone, by_zone)| Request {
            cpus,
            gpus,
            port,
            max_replicas,
            zone,
            by_zone,
        },
    )
}

fn event() -> impl Strategy<Value = Event> {
    let end =
        prop_oneof![Just(TaskState::Complete), Just(TaskState::Failed), Just(TaskState::Shutdown)];
    let availability = prop_oneof![
        3 => Just(Availability::Active),
        1 => Just(Availability::Drain),
        1 => Just(Availability::Pause)
    ];
    prop_oneof![
        4 => (0..SERVICES, 1..6_usize).prop_map(|(service, count)| Event::Tasks(service, count)),
        2 => (any::<usize>(), end).prop_map(|(place, state)| Event::End(place, state)),
        2 => any::<usize>().prop_map(Event::Stop),
        2 => (0..NODES, availability, 0..2_u8).prop_map(|(node, to, zone)| Event::Node(node, to, zone)),
        1 => (0..NODES).prop_map(Event::NodeGone),
        1 => (0..60_u64).prop_map(Event::Skip),
    ]
}

fn node_with(number: usize, availability: Availability, zone: u8) -> Node {
    let mut node = labelled(&format!("n{number}"), &zone.to_string());
    node.spec.get_or_insert_default().availability = availability as i32;
    let resources = node.description.get_or_insert_default().resources.get_or_insert_default();
    resources.generic = vec![generic::named("gpu", "a"), generic::named("gpu", "b")];
    node
}

fn task_of(id: String, service: usize, request: &Request) -> Task {
    let reservations = Resources {
        nano_cpus: request.cpus * CPU,
        generic: (request.gpus > 0)
            .then(|| generic::discrete("gpu", request.gpus))
            .into_iter()
            .collect(),
        ..Default::default()
    };
    let constraint = request.zone.map(|zone| format!("node.labels.zone=={zone}"));
    let over = SpreadOver { spread_descriptor: "node.labels.zone".into() };
    let spread = placement_preference::Preference::Spread(over);
    let placement = Placement {
        constraints: constraint.into_iter().collect(),
        preferences: request
            .by_zone
            .then_some(PlacementPreference { preference: Some(spread) })
            .into_iter()
            .collect(),
        max_replicas: request.max_replicas,
        ..Default::default()
    };
    let ports = request.port.map(|port| PortConfig {
        published_port: port,
        publish_mode: port_config::PublishMode::Host as i32,
        ..Default::default()
    });
    let spec = TaskSpec {
        resources: Some(ResourceRequirements {
            reservations: Some(reservations),
            ..Default::default()
        }),
        placement: Some(placement),
        ..Default::default()
    };
    Task {
        spec: Some(spec.into()),
        endpoint: Some(Endpoint { ports: ports.into_iter().collect(), ..Default::default() }),
        ..task(&id, &format!("s{service}"))
    }
}

fn apply_event(world: &mut World, event: &Event, requests: &[Request], next: &mut usize) {
    let placed = |world: &World| -> Vec<Task> {
        world
            .tables
            .iter::<Task>()
            .filter(|task| is_placed(task))
            .map(|task| Task::clone(task))
            .collect()
    };
    match event {
        Event::Tasks(service, count) => {
            for _ in 0..*count {
                *next += 1;
                create(world, [task_of(format!("t{next:05}"), *service, &requests[*service])]);
            }
        }
        Event::End(place, state) => {
            let tasks = placed(world);
            if let Some(task) = tasks.get(place % tasks.len().max(1)) {
                world.apply(Write::UpdateTask(Box::new(with_state(task, *state))));
            }
        }
        Event::Stop(place) => {
            let tasks = placed(world);
            if let Some(task) = tasks.get(place % tasks.len().max(1)) {
                let desired_state = TaskState::Shutdown.into();
                world.apply(Write::UpdateTask(Box::new(Task { desired_state, ..task.clone() })));
            }
        }
        Event::Node(number, availability, zone) => {
            let node = node_with(*number, *availability, *zone);
            if world.tables.get::<Node>(&node.id).is_some() {
                world.apply(Write::UpdateNode(Box::new(node)));
            } else {
                world.node(node);
            }
        }
        Event::NodeGone(number) => {
            let id = format!("n{number}");
            if let Ok(change) = world.tables.delete::<Node>(&id) {
                world.scheduler.observe(world.now, &world.tables, &change);
            }
        }
        Event::Skip(seconds) => world.now += Duration::from_secs(*seconds),
    }
}

/// Plans and applies until nothing is left, including postponed updates of reasons.
fn settle(world: &mut World) {
    for _ in 0..20 {
        loop {
            for write in world.scheduler.plan(world.now, &world.tables.clone()) {
                world.apply(write);
            }
            if !world.scheduler.is_behind() {
                break;
            }
        }
        let Some(at) = world.scheduler.wakeup() else { return };
        world.now = world.now.max(at);
    }
    panic!("the updates of reasons don't end");
}

/// Finds a node that gives more than it offers, apart from tasks that it had before.
fn overcommitted(world: &World, old: &dyn Fn(&Task) -> bool) -> Option<String> {
    for node in world.tables.iter::<Node>() {
        let tasks: Vec<&Arc<Task>> =
            world.tables.tasks_by_node(&node.id).filter(|task| is_placed(task)).collect();
        let cpus: i64 =
            tasks.iter().map(|task| Demand::new(task, Default::default()).nano_cpus).sum();
        if cpus > 4 * CPU {
            return Some(format!("{} gives {cpus} of its CPUs", node.id));
        }
        let mut gpus: Vec<&str> = Vec::new();
        let mut ports = Vec::new();
        let mut of_service: BTreeMap<&str, u64> = BTreeMap::new();
        for task in &tasks {
            for generic in &task.assigned_generic_resources {
                if let Some(Resource::NamedResourceSpec(named)) = &generic.resource {
                    gpus.push(&named.value);
                }
            }
            ports.extend(task.endpoint.iter().flat_map(host_ports));
            if task.desired_state() <= TaskState::Complete {
                let count = of_service.entry(&task.service_id).or_default();
                *count += 1;
                let limit = Demand::new(task, Default::default()).max_replicas;
                if limit > 0 && *count > limit && !old(task) {
                    return Some(format!("{} has {count} of {}", node.id, task.service_id));
                }
            }
        }
        let named = gpus.len();
        let published = ports.len();
        gpus.sort_unstable();
        gpus.dedup();
        ports.sort_unstable();
        ports.dedup();
        if (gpus.len(), ports.len()) != (named, published) {
            return Some(format!("{} gives something twice: {gpus:?} {ports:?}", node.id));
        }
    }
    None
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn equal_nodes_differ_by_at_most_one_task(
        nodes in 1..9_usize,
        batches in prop::collection::vec((0..SERVICES, 1..20_usize), 1..8),
    ) {
        let mut world = World::new();
        (0..SERVICES).for_each(|service| world.service(&format!("s{service}"), replicated()));
        (0..nodes).for_each(|number| world.node(node(&format!("n{number}"))));
        let mut next = 0;
        for (service, count) in batches {
            create(&mut world, (0..count).map(|_| {
                next += 1;
                task(&format!("t{next:05}"), &format!("s{service}"))
            }));
            world.settle();
            for service in 0..SERVICES {
                let mut counts = vec![0_usize; nodes];
                for task in world.tables.tasks_by_service(&format!("s{service}")) {
                    let number: usize = task.node_id[1..].parse().expect("a node");
                    counts[number] += 1;
                }
                let least = counts.iter().min();
let most = counts.iter().max();
                prop_assert!(most <= least.map(|least| least + 1).as_ref(), "{counts:?}");
            }
        }
        prop_assert_eq!(world.spread().values().sum::<usize>(), next, "each task is placed once");
    }

    #[test]
    fn resources_are_given_once_and_no_task_waits_that_fits(
        requests in prop::collection::vec(request(), SERVICES),
        events in prop::collection::vec(event(), 1..40),
    ) {
        let mut world = World::new();
        (0..SERVICES).for_each(|service| world.service(&format!("s{service}"), replicated()));
        (0..2).for_each(|number| world.node(node_with(number, Availability::Active, number as u8)));
        let mut next = 0;
        for event in &events {
            let before = world.tables.clone();
            apply_event(&mut world, event, &requests, &mut next);
            settle(&mut world);
            let old = |task: &Task| before.get::<Task>(&task.id).is_some_and(|task| is_placed(task));
            prop_assert_eq!(overcommitted(&world, &old), None, "after {:?}", event);
            prop_assert_eq!(world.tables.len::<Task>(), next, "no task is lost or added");
            // Waiting tasks fit on no node, and their reason is up to date.
            let fresh = fresh(&world);
            for task in world.tables.iter::<Task>().filter(|task| is_waiting(task)) {
                let demand = Demand::new(task, Default::default());
                let room = fresh.iter().find(|info| filter::check(&demand, &ResolvedAffinity::default(), info).is_ok());
                prop_assert!(room.is_none(), "{} would fit after {event:?}", task.id);
                let explanation = filter::explain(fresh.iter().filter_map(|info| filter::check(&demand, &ResolvedAffinity::default(), info).err()));
                let reason = crate::decision::no_suitable_node(&explanation);
                prop_assert_eq!(world.err(&task.id), &reason, "after {:?}", event);
            }
            let again = world.scheduler.plan(world.now, &world.tables.clone());
            prop_assert!(again.is_empty(), "a plan applied twice changes nothing");
        }
    }
}

fn is_waiting(task: &Task) -> bool {
    task.node_id.is_empty()
        && task.desired_state() <= TaskState::Complete
        && task.state() == TaskState::Pending
}

/// The nodes, counted from scratch.
fn fresh(world: &World) -> Vec<NodeInfo> {
    let info = |node: &Arc<Node>| {
        let mut info = NodeInfo::new(node.clone(), Default::default());
        let placed = world.tables.tasks_by_node(&node.id).filter(|task| is_placed(task));
        placed.for_each(|task| info.put(task.clone()));
        info
    };
    world.tables.iter::<Node>().map(info).collect()
}
