//! Services that scale by load.

use std::f64::consts::TAU;
use std::time::Duration;

use swarm_proto::load::{MEASURED_LABEL, TaskLoad};
use swarm_proto::timestamp::from_duration;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Service, ServiceSpec, Task, UpdateConfig};

use super::moving::label;
use super::world::{World, image, is_running, set_image};
use crate::options::STACK_LABEL;
use crate::options::scale::set_replicas;
use crate::revise;

const LABELS: [(&str, &str); 3] =
    [("swarm.scale.min", "2"), ("swarm.scale.max", "20"), ("swarm.scale.cpu", "1")];

/// A service "s" with the target of one core, whose tasks have had a load that suits them for a minute.
fn scaled(replicas: u64) -> World {
    let mut world = World::new(3);
    world.replicated("s", replicas);
    world.settle();
    label(&mut world, &LABELS);
    run(&mut world, 60, |_| replicas as f64 * 0.9);
    world
}

fn service(world: &World) -> Service {
    Service::clone(world.tables.get::<Service>("s").expect("exists"))
}

fn replicas(world: &World) -> u64 {
    service(world).spec.as_ref().and_then(crate::options::scale::replicas).expect("replicated")
}

fn running(world: &World) -> Vec<Task> {
    let tasks = world.tables.iter::<Task>().filter(|task| is_running(task));
    tasks.map(|task| Task::clone(task)).collect()
}

/// Lets time pass. Every two seconds, nodes report the cores of the tasks that ask for it. Returns the replicas after
/// each second.
fn run_each(
    world: &mut World,
    seconds: u64,
    cores: impl Fn(u64, &Task, usize) -> Option<f64>,
) -> Vec<u64> {
    let step = |second: u64| {
        let tasks = running(world);
        let is_due = |task: &&Task| {
            let labels = task.service_annotations.as_ref().map(|it| &it.labels);
            second.is_multiple_of(2) && labels.is_some_and(|it| it.contains_key(MEASURED_LABEL))
        };
        for task in tasks.iter().filter(is_due) {
            let load = cores(second, task, tasks.len()).map(|cores| TaskLoad {
                task_id: task.id.clone(),
                nano_cpus: (cores * 1e9) as u64,
                ..TaskLoad::default()
            });
            world.reports.add(&world.tables, &task.node_id, load.into_iter().collect());
        }
        world.pass(1);
        replicas(world)
    };
    (0..seconds).map(step).collect()
}

/// Like [`run_each`], with a load that the running tasks share.
fn run(world: &mut World, seconds: u64, cores: impl Fn(u64) -> f64) -> Vec<u64> {
    run_each(world, seconds, |second, _, tasks| Some(cores(second) / tasks as f64))
}

fn steps(mut replicas: Vec<u64>) -> Vec<u64> {
    replicas.dedup();
    replicas
}

/// Updates the service as a client does.
fn update(world: &mut World, change: impl FnOnce(&mut ServiceSpec)) {
    let tables = world.tables.clone();
    let now = world.now;
    let mut spec = service(world).spec.expect("a spec");
    change(&mut spec);
    world.change::<Service>("s", |service| revise::update(&tables, service, spec, now));
    world.settle();
}

#[test]
fn scales_out_within_seconds_and_in_after_minutes() {
    let mut world = scaled(2);
    let before = service(&world);
    let tasks = running(&world);
    // A node needs up to 4 s more for a report that has only the new load.
    assert_eq!(steps(run(&mut world, 8, |_| 4.5)), [2, 5]);
    let after = service(&world);
    let message = after.scale_status.map_or_default(|status| status.message);
    assert_eq!(message, "scaled from 2 to 5 replicas: CPU at 225% of the target");
    assert_eq!(
        (after.previous_spec, after.spec_version),
        (before.previous_spec, before.spec_version)
    );
    assert!(tasks.iter().all(|task| running(&world).iter().any(|it| it.id == task.id)));

    assert_eq!(steps(run(&mut world, 290, |_| 0.1)), [5]);
    assert_eq!(steps(run(&mut world, 30, |_| 0.1)), [5, 2]);
    assert_eq!(steps(run(&mut world, 120, |_| 1000.0)), [2, 6, 12, 20]);
}

#[test]
fn follows_an_hour_of_a_sine_without_flapping() {
    for (period, turns_max) in [(20, 0), (120, 0), (600, 12), (1200, 6), (3600, 2)] {
        let mut world = scaled(6);
        let load = |second: u64| {
            let noise = (second * 7919 % 13) as f64 / 100.0 - 0.06;
            (6.0 + 4.5 * (second as f64 / f64::from(period) * TAU).sin()) * (1.0 + noise)
        };
        let replicas = run(&mut world, 3600, load);
        let changes: Vec<(usize, bool)> = (1..replicas.len())
            .filter(|at| replicas[*at] != replicas[at - 1])
            .map(|at| (at, replicas[at] > replicas[at - 1]))
            .collect();
        let turns: Vec<_> =
            changes.array_windows().filter(|[previous, next]| previous.1 != next.1).collect();
        assert!(turns.len() <= turns_max, "period {period}: {changes:?}");
        assert!(turns.iter().all(|pair| pair[1].1 || pair[1].0 - pair[0].0 >= 300), "{changes:?}");
        assert_eq!(changes.iter().any(|(_, is_out)| !is_out), period >= 600, "{changes:?}");
        let is_short = |second: usize| load(second as u64) > replicas[second] as f64 * 1.25;
        assert!((0..3585).all(|from| !(from..from + 15).all(is_short)), "period {period}");
    }
}

#[test]
fn a_spike_and_starting_tasks_cause_no_scaling() {
    let mut world = scaled(2);
    let spike = |second, _: &Task, _| (second == 0).then_some(50.0);
    assert_eq!(steps(run_each(&mut world, 20, spike)), [2]);
    let old = running(&world);
    update(&mut world, |spec| set_replicas(spec, 4));
    let starting = |second, task: &Task, _| {
        Some(if second < 26 && old.iter().all(|old| old.id != task.id) { 8.0 } else { 0.9 })
    };
    assert_eq!(steps(run_each(&mut world, 60, starting)), [4]);
}

#[test]
fn unknown_load_causes_no_scale_in() {
    let mut world = scaled(6);
    assert_eq!(steps(run_each(&mut world, 600, |_, _, _| None)), [6]);
    let but_one = |_, task: &Task, _| (task.node_id != "swarm1").then_some(0.0);
    assert_eq!(steps(run_each(&mut world, 600, but_one)), [6]);
    assert_eq!(steps(run(&mut world, 200, |_| 0.0)), [6]);
    world.change_leader();
    assert_eq!(steps(run(&mut world, 290, |_| 0.0)), [6]);
    assert_eq!(steps(run(&mut world, 20, |_| 0.0)), [6, 2]);
}

#[test]
fn a_node_reports_only_its_own_tasks() {
    let mut world = scaled(2);
    for _ in 0..20 {
        for task in running(&world) {
            let load = TaskLoad { task_id: task.id, nano_cpus: u64::MAX, ..TaskLoad::default() };
            world.reports.add(&world.tables, "another", vec![load.clone()]);
            let load = TaskLoad { requests: f64::NAN, ..load };
            world.reports.add(&world.tables, &task.node_id, vec![load]);
        }
        world.pass(1);
    }
    assert_eq!(replicas(&world), 2);
}

#[test]
fn an_update_keeps_its_pace_and_a_rollback_keeps_the_replicas() {
    let mut world = scaled(3);
    update(&mut world, |spec| {
        let delay = Some(from_duration(Duration::from_secs(400)));
        spec.update = Some(UpdateConfig { parallelism: 1, delay, ..UpdateConfig::default() });
        set_image(spec, "new");
    });
    let old = |world: &World| running(world).iter().filter(|it| image(it) != Some("new")).count();
    assert_eq!(steps(run(&mut world, 340, |_| 0.0)), [3]);
    assert_eq!(steps(run(&mut world, 20, |_| 5.9)), [3, 6]);
    assert_eq!((old(&world), world.update_status("s").0), (2, UpdateState::Updating));
    let now = world.now;
    world.change::<Service>("s", |service| revise::roll_back(service, now));
    world.pass(30);
    assert_eq!((old(&world), replicas(&world)), (6, 6));
}

#[test]
fn users_and_stack_files_set_replicas_within_the_limits() {
    let mut world = scaled(8);
    for (wanted, expect) in [(5, 5), (1, 2), (50, 20), (0, 0), (6, 6)] {
        update(&mut world, |spec| set_replicas(spec, wanted));
        assert_eq!((replicas(&world), service(&world).previous_spec), (expect, None));
    }
    label(&mut world, &[&LABELS[..], &[(STACK_LABEL, "app")]].concat());
    for (wanted, expect) in [(2, 6), (9, 9), (0, 0), (3, 3)] {
        update(&mut world, |spec| set_replicas(spec, wanted));
        assert_eq!((replicas(&world), service(&world).previous_spec), (expect, None));
    }
    update(&mut world, |spec| {
        spec.annotations.get_or_insert_default().labels.clear();
        set_replicas(spec, 1);
    });
    assert_eq!((replicas(&world), service(&world).scale_status), (1, None));
    let is_measured = |task: &Task| {
        task.service_annotations.iter().any(|it| it.labels.contains_key(MEASURED_LABEL))
    };
    assert!(!running(&world).iter().any(is_measured));
}
