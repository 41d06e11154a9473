//! Services that keep the tasks of a lost node for a while, and services that prefer the original tasks when they
//! return.

use std::sync::Arc;
use std::time::Duration;

use swarm_proto::v1::mount::Type;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::{
    GlobalJob, GlobalService, JobStatus, Mount, Node, ReplicatedJob, Service, Task, TaskState,
    UpdateConfig, Version,
};

use super::world::{World, image, is_running, set_image};
use crate::revise::has_outgoing_tasks;

/// Three nodes with two tasks each, of a service with these labels.
fn spread(labels: &[(&str, &str)]) -> World {
    let mut world = World::new(3);
    world.replicated("s", 6);
    labels.iter().for_each(|(name, value)| label(&mut world, "s", name, value));
    world.settle();
    world
}

fn label(world: &mut World, service: &str, name: &str, value: &str) {
    world.update(service, |spec| {
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert(name.to_owned(), value.to_owned());
    });
    world.settle();
}

/// The tasks that should run.
fn wanted(world: &World) -> Vec<String> {
    let is_wanted = |task: &&Arc<Task>| task.desired_state() <= TaskState::Complete;
    world.tables.iter::<Task>().filter(is_wanted).map(|task| task.id.clone()).collect()
}

/// The number of running tasks.
fn alive(world: &World) -> usize {
    let up = |task: &Task| task.is_running();
    world.tables.iter::<Task>().filter(|task| up(task)).count()
}

#[test]
fn held_tasks_that_return_in_time_are_not_touched() {
    for mode in [
        Mode::Global(GlobalService {}),
        Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 3, total_completions: 3 }),
        Mode::GlobalJob(GlobalJob {}),
    ] {
        let mut world = spread(&[("swarm.hold", "30s")]);
        world.service("other", mode);
        world.change::<Service>("other", |service| {
            let job_iteration = Some(Version::default());
            service.job_status = Some(JobStatus { job_iteration, ..Default::default() });
        });
        label(&mut world, "other", "swarm.hold", "30s");
        let before = wanted(&world);
        for leader in [false, true] {
            world.down("swarm1");
            world.pass(20);
            if leader {
                world.new_leader();
            }
            world.pass(9);
            assert_eq!(wanted(&world), before);
            world.up("swarm1");
            world.pass(600);
            assert_eq!((wanted(&world), alive(&world)), (before.clone(), before.len()));
        }
        assert_eq!(world.tables.len::<Task>(), before.len(), "no other tasks were created");
    }
}

fn is_outgoing(world: &World) -> bool {
    has_outgoing_tasks(&world.tables, world.tables.get::<Service>("s").expect("a service"))
}

#[test]
fn a_held_task_of_an_earlier_version_is_outgoing_until_it_is_given_up() {
    let mut world = World::new(1);
    world.replicated("s", 1);
    label(&mut world, "s", "swarm.hold", "30s");
    world.down("swarm1");
    world.pass(1);
    world.update("s", |spec| set_image(spec, "next"));
    assert!(is_outgoing(&world));
    world.pass(600);
    assert!(!is_outgoing(&world));
}

#[test]
fn a_task_that_is_replaced_before_its_start_is_reported_is_outgoing_until_it_ends() {
    let mut world = World::new(1);
    world.replicated("s", 1);
    world.settle();
    let id = world.tables.iter::<Task>().next().expect("a task").id.clone();
    world.report(&id, TaskState::Starting);
    world.update("s", |spec| set_image(spec, "next"));
    world.plan();
    let task = world.tables.get::<Task>(&id).expect("a task");
    assert_eq!((task.state(), task.desired_state()), (TaskState::Starting, TaskState::Shutdown));
    assert!(is_outgoing(&world));
    world.report(&id, TaskState::Shutdown);
    assert!(!is_outgoing(&world));
}

#[test]
fn held_tasks_are_replaced_when_the_time_is_over_under_any_leader() {
    for (leaders, clock) in [(0_u64, 0_u64), (1, 0), (2, 0), (1, 5)] {
        let mut world = spread(&[("swarm.hold", "30s")]);
        let before = wanted(&world);
        world.down("swarm1");
        for _ in 0..leaders {
            world.pass(10);
            // The clock of the next leader may be behind.
            world.now -= Duration::from_secs(clock);
            world.new_leader();
        }
        let left = 30 - leaders * 10 + leaders * clock;
        world.pass(left - 1);
        assert_eq!(wanted(&world), before, "{leaders} {clock}");
        world.pass(1);
        assert_eq!(world.running().get("swarm1"), None);
        assert_eq!(world.running().into_values().sum::<usize>(), 6);
    }
}

#[test]
fn a_task_with_data_on_its_node_waits_as_long_as_under_docker() {
    const UNSEEN: &str = "heartbeat failure for node in \"unknown\" state";
    for (kind, source, hold, message, seconds) in [
        (Type::Volume, "data", None, "", 16),
        (Type::Volume, "", None, "", 16),
        (Type::Bind, "/srv/db", None, "", 16),
        (Type::Volume, "data", None, UNSEEN, 32),
        (Type::Volume, "data", Some("5s"), "", 4),
        (Type::Volume, "data", Some("0s"), "", 0),
        (Type::Bind, "/var/run/docker.sock", None, "", 0),
        (Type::Tmpfs, "", None, "", 0),
    ] {
        let mut world = spread(hold.map(|it| ("swarm.hold", it)).as_slice());
        world.update("s", |spec| {
            let runtime = spec.task.get_or_insert_default().runtime.as_mut();
            let Some(Runtime::Container(container)) = runtime else { panic!("no container") };
            container.mounts =
                vec![Mount { r#type: kind.into(), source: source.into(), ..Mount::default() }];
        });
        world.pass(600);
        let before = wanted(&world);
        world.change::<Node>("swarm1", |node| {
            node.status.get_or_insert_default().message = message.to_owned();
        });
        world.down("swarm1");
        if seconds > 0 {
            world.pass(seconds);
            assert_eq!(wanted(&world), before, "{kind:?} {source} {hold:?}");
        }
        world.pass(1);
        assert_ne!(wanted(&world), before, "{kind:?} {source} {hold:?}");
    }
}

#[test]
fn only_an_anonymous_volume_at_a_scratch_path_holds_no_task() {
    for (source, target, is_held) in [
        ("", "/cache/", false),
        ("", "/tmp", false),
        ("", "/data", true),
        ("named", "/cache", true),
    ] {
        let mut world = spread(&[("swarm.deploy.scratch", "/logs, /cache")]);
        world.update("s", |spec| {
            let runtime = spec.task.get_or_insert_default().runtime.as_mut();
            let Some(Runtime::Container(container)) = runtime else { panic!("no container") };
            let mount = Mount { source: source.into(), target: target.into(), ..Mount::default() };
            container.mounts = vec![Mount { r#type: Type::Volume.into(), ..mount }];
        });
        world.pass(600);
        let before = wanted(&world);
        world.down("swarm1");
        world.pass(1);
        assert_eq!(wanted(&world) == before, is_held, "{source}:{target}");
    }
}

#[test]
fn a_hold_ends_early_if_its_reason_is_gone() {
    type Reason = fn(&mut World);
    let reasons: [(&str, Reason); 5] = [
        ("drained", |world| world.availability("swarm1", Availability::Drain)),
        ("removed", |world| world.delete::<Node>("swarm1")),
        ("a shorter hold", |world| label(world, "s", "swarm.hold", "5s")),
        ("none", |world| label(world, "s", "swarm.hold", "0s")),
        ("updated", |world| world.update("s", |spec| set_image(spec, "newer"))),
    ];
    for (reason, act) in reasons {
        let mut world = spread(&[("swarm.hold", "1h")]);
        world.down("swarm1");
        world.pass(10);
        assert_eq!(world.running().len(), 3);
        act(&mut world);
        world.pass(120);
        assert_eq!(world.running().get("swarm1"), None, "{reason}");
        assert_eq!(world.running().into_values().sum::<usize>(), 6, "{reason}");
    }
}

#[test]
fn removing_a_node_by_force_does_not_count_as_a_failure() {
    for labels in [&[("swarm.hold", "1h")][..], &[]] {
        for down in [true, false] {
            let mut world = spread(labels);
            if down {
                world.down("swarm1");
                world.pass(10);
            }
            // The control service removes a node like this.
            let tasks = world.tables.tasks_by_node("swarm1");
            let lives = tasks.filter(|task| task.is_running());
            for id in lives.map(|task| task.id.clone()).collect::<Vec<_>>() {
                world.report(&id, TaskState::Orphaned);
            }
            world.delete::<Node>("swarm1");
            world.settle();
            assert_eq!(world.running().into_values().sum::<usize>(), 6, "{labels:?} {down}");
        }
    }
}

#[test]
fn a_service_is_scaled_while_its_tasks_are_held() {
    for (replicas, on_first) in [(9, 2), (4, 0)] {
        let mut world = spread(&[("swarm.hold", "1h")]);
        world.down("swarm1");
        world.pass(10);
        world.scale("s", replicas as u64);
        let wanted_on_first = world.tables.tasks_by_node("swarm1");
        let wanted_on_first =
            wanted_on_first.filter(|task| task.desired_state() == TaskState::Running).count();
        assert_eq!((wanted(&world).len(), wanted_on_first), (replicas, on_first));
    }
}

#[test]
fn tasks_that_had_not_started_are_replaced_immediately() {
    let mut world = World::new(2);
    world.replicated("s", 2);
    world.plan();
    label_only(&mut world);
    world.down("swarm1");
    world.settle();
    assert_eq!(world.running().get("swarm2"), Some(&2));
}

fn label_only(world: &mut World) {
    world.change::<Service>("s", |service| {
        let spec = service.spec.get_or_insert_default();
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert("swarm.hold".to_owned(), "1h".to_owned());
    });
}

#[test]
fn the_original_stays_if_the_service_prefers_it() {
    for (reaction, keeps) in [("newest", false), ("original", true)] {
        for leader in [false, true] {
            let mut world = spread(&[("swarm.return", reaction)]);
            let before = wanted(&world);
            world.down("swarm1");
            world.pass(30);
            assert_eq!(world.running().get("swarm1"), None);
            world.up("swarm1");
            world.pass(2);
            if leader {
                world.new_leader();
            }
            world.pass(60);
            assert_eq!(wanted(&world) == before, keeps, "{reaction}");
            assert_eq!((wanted(&world).len(), alive(&world)), (6, 6));
            let status = world.tables.get::<Service>("s").and_then(|it| it.update_status.clone());
            assert_eq!(status, None, "this is not an update");
        }
    }
}

#[test]
fn an_original_that_no_longer_runs_changes_nothing() {
    for lost_again in [false, true] {
        let mut world = spread(&[("swarm.return", "original")]);
        let first = |world: &World| -> Vec<String> {
            world.tables.tasks_by_node("swarm1").map(|task| task.id.clone()).collect()
        };
        let originals = first(&world);
        world.down("swarm1");
        world.pass(30);
        let replaced = wanted(&world);
        world.up("swarm1");
        world.settle();
        assert_eq!(wanted(&world).len(), 8, "both run until the originals have settled");
        if lost_again {
            world.down("swarm1");
        } else {
            // The machine had lost power.
            originals.iter().for_each(|id| world.report(id, TaskState::Failed));
        }
        world.pass(60);
        assert_eq!(wanted(&world), replaced, "nothing was stopped or started");
        // A task that fails later is replaced as usual.
        let one = replaced
            .iter()
            .find(|id| world.tables.get::<Task>(id).is_some_and(|task| task.node_id == "swarm2"));
        world.report(&one.cloned().expect("one is there"), TaskState::Failed);
        world.pass(60);
        assert_eq!(wanted(&world).len(), 6);
    }
}

#[test]
fn the_oldest_of_several_returning_tasks_stays() {
    let mut world = World::new(3);
    world.replicated("s", 1);
    label(&mut world, "s", "swarm.return", "original");
    let original = wanted(&world);
    let mut lost = Vec::new();
    for _ in 0..2 {
        world.pass(1);
        let node = world.running().into_keys().next().expect("it runs").to_owned();
        world.down(&node);
        world.pass(10);
        lost.push(node);
    }
    for node in lost.iter().rev() {
        world.up(node);
        world.pass(1);
    }
    world.pass(60);
    assert_eq!((wanted(&world), alive(&world)), (original, 1));
}

#[test]
fn an_outdated_original_is_not_restored() {
    let mut world = spread(&[("swarm.return", "original")]);
    let before = wanted(&world);
    world.down("swarm1");
    world.pass(30);
    world.update("s", |spec| set_image(spec, "newer"));
    world.pass(120);
    world.up("swarm1");
    world.pass(120);
    assert_eq!((wanted(&world).len(), alive(&world)), (6, 6));
    assert!(wanted(&world).iter().all(|id| !before.contains(id)));
}

#[test]
fn an_update_s_new_task_is_not_taken_for_a_replacement() {
    let mut world = spread(&[("swarm.return", "original")]);
    world.update("s", |spec| {
        set_image(spec, "new");
        let order = UpdateOrder::StartFirst as i32;
        spec.update = Some(UpdateConfig { parallelism: 1, order, ..Default::default() });
    });
    world.plan();
    let is_new = |task: &&Arc<Task>| image(task) == Some("new");
    let new = world.tables.iter::<Task>().find(is_new).map(|task| task.id.clone());
    let new = new.expect("an update begins");
    // The update takes some time, and a new leader finds both tasks in the slot.
    world.new_leader();
    world.plan();
    world.skip(Duration::from_secs(30));
    world.plan();
    let desired = world.tables.get::<Task>(&new).map(|task| task.desired_state());
    assert!(desired.is_some_and(|desired| desired <= TaskState::Running), "{desired:?}");
    world.pass(120);
    let olds = world.tables.iter::<Task>().filter(|task| !is_new(task) && is_running(task));
    assert_eq!(olds.count(), 0);
}
