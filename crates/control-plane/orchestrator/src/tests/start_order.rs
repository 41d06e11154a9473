//! Services that start after others.

use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_status::RuntimeStatus;
use swarm_proto::v1::{
    ContainerStatus, GlobalJob, GlobalService, ReplicatedJob, RestartPolicy, Service, Task,
    TaskState,
};

use super::world::{World, image, is_running, set_image};

fn after(world: &mut World, id: &str, names: &str) {
    world.update(id, |spec| {
        let labels = &mut spec.annotations.get_or_insert_default().labels;
        labels.insert("swarm.after".into(), names.into());
    });
}

/// Three nodes, and a service "web" with two replicas that starts after others.
fn waiting_for(names: &str) -> World {
    let mut world = World::new(3);
    world.replicated("web", 2);
    after(&mut world, "web", names);
    world
}

fn live(world: &World, service: &str) -> Vec<Task> {
    let tasks = world
        .tables
        .tasks_by_service(service)
        .filter(|task| task.desired_state() <= TaskState::Complete && !task.has_ended());
    tasks.map(|task| Task::clone(task)).collect()
}

#[track_caller]
fn assert_waits(world: &mut World, service: &str, reason: &str) {
    world.plan();
    let tasks = live(world, service);
    assert!(!tasks.is_empty());
    for status in tasks.iter().filter_map(|task| task.status.as_ref()) {
        assert_eq!((status.state(), status.err.as_str()), (TaskState::Pending, reason));
    }
}

#[track_caller]
fn assert_runs(world: &mut World, service: &str, count: usize) {
    world.pass(60);
    assert_eq!(live(world, service).iter().filter(|task| is_running(task)).count(), count);
}

#[test]
fn waits_until_all_tasks_are_healthy_and_only_once() {
    let mut world = waiting_for("db,cache");
    assert_waits(&mut world, "web", "waiting for db (no such service), cache (no such service)");
    world.replicated("db", 0);
    world.replicated("cache", 1);
    world.settle();
    assert_waits(&mut world, "web", "waiting for db (it has 0 replicas)");
    world.update("db", |spec| crate::options::scale::set_replicas(spec, 2));
    world.plan();
    let db = live(&world, "db");
    world.report(&db[0].id, TaskState::Running);
    world.change::<Task>(&db[1].id, |task| {
        let status = task.status.get_or_insert_default();
        status.set_state(TaskState::Running);
        status.is_unready = true;
    });
    assert_waits(&mut world, "web", "waiting for db (not healthy yet)");
    world.change_leader();
    assert_waits(&mut world, "web", "waiting for db (not healthy yet)");
    world.report(&db[1].id, TaskState::Running);
    assert_runs(&mut world, "web", 2);

    world.delete::<Service>("db");
    world.scale("web", 0);
    world.change_leader();
    world.scale("web", 3);
    assert_runs(&mut world, "web", 3);
}

#[test]
fn global_services_wait_and_are_waited_for() {
    let mut world = World::new(3);
    world.service("web", Mode::Global(GlobalService {}));
    after(&mut world, "web", "agent");
    world.service("agent", Mode::Global(GlobalService {}));
    world.plan();
    for task in live(&world, "agent") {
        assert_waits(&mut world, "web", "waiting for agent (not healthy yet)");
        world.report(&task.id, TaskState::Running);
    }
    assert_runs(&mut world, "web", 3);
}

#[test]
fn waits_for_all_completions_of_a_job_and_says_when_it_has_failed() {
    let replicated = Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 3, total_completions: 3 });
    for mode in [replicated, Mode::GlobalJob(GlobalJob {})] {
        let mut world = waiting_for("job");
        world.service("job", mode);
        world.update("job", |spec| {
            let never =
                RestartPolicy { condition: RestartCondition::None.into(), ..Default::default() };
            spec.task.get_or_insert_default().restart = Some(never);
        });
        world.settle();
        let ends = [TaskState::Complete, TaskState::Failed, TaskState::Complete];
        for (task, end) in live(&world, "job").iter().zip(ends) {
            assert_waits(&mut world, "web", "waiting for job (not complete yet)");
            world.report(&task.id, end);
        }
        assert_waits(&mut world, "web", "waiting for job (the job has failed)");
        let now = world.now;
        world.change::<Service>("job", |job| {
            crate::cron::begin_run(job.job_status.get_or_insert_default(), now)
        });
        world.settle();
        for task in live(&world, "job") {
            assert_waits(&mut world, "web", "waiting for job (not complete yet)");
            world.report(&task.id, TaskState::Complete);
        }
        assert_runs(&mut world, "web", 2);
    }
}

#[test]
fn names_a_cycle_until_it_is_broken() {
    let mut world = waiting_for("a");
    for (name, next) in [("a", "b"), ("outside", "a"), ("b", "web")] {
        world.replicated(name, 1);
        after(&mut world, name, next);
        world.settle();
    }
    assert_waits(&mut world, "web", "waiting in a cycle: web -> a -> b -> web");
    assert_waits(&mut world, "a", "waiting in a cycle: a -> b -> web -> a");
    assert_waits(&mut world, "outside", "waiting for a (not healthy yet)");
    world.update("b", |spec| spec.annotations.get_or_insert_default().labels.clear());
    assert_waits(&mut world, "web", "waiting for a (not healthy yet)");
    assert_runs(&mut world, "web", 2);
    assert_runs(&mut world, "outside", 1);
}

#[test]
fn a_running_service_and_an_invalid_label_do_not_wait() {
    let mut world = waiting_for("not a name");
    assert_runs(&mut world, "web", 2);
    world.replicated("old", 1);
    world.settle();
    after(&mut world, "old", "absent");
    world.scale("old", 4);
    assert_runs(&mut world, "old", 4);
}

#[test]
fn a_service_does_not_wait_again_after_a_stock_leader_has_updated_it() {
    let mut world = World::new(1);
    world.replicated("web", 1);
    world.settle();
    for task in live(&world, "web") {
        world.change::<Task>(&task.id, |task| {
            let container = ContainerStatus { container_id: "c".into(), ..Default::default() };
            let status = task.status.get_or_insert_default();
            status.runtime_status = Some(RuntimeStatus::Container(container));
            status.set_state(TaskState::Shutdown);
            task.set_desired_state(TaskState::Shutdown);
        });
    }
    // The service has the label, and a stock leader drops `has_started`.
    after(&mut world, "web", "removed");
    world.new_leader();
    assert_runs(&mut world, "web", 1);
}

#[test]
fn an_update_of_a_waiting_service_reaches_all_its_tasks() {
    let mut world = waiting_for("db");
    world.scale("web", 600);
    assert_waits(&mut world, "web", "waiting for db (no such service)");
    world.scale("web", 3);
    world.update("web", |spec| set_image(spec, "new"));
    world.pass(60);
    assert!(live(&world, "web").iter().all(|task| image(task) == Some("new")));
    world.replicated("db", 1);
    assert_runs(&mut world, "web", 3);
}

#[test]
fn a_global_service_that_waits_is_updated_on_all_nodes() {
    let mut world = World::new(3);
    world.service("web", Mode::Global(GlobalService {}));
    after(&mut world, "web", "db");
    assert_waits(&mut world, "web", "waiting for db (no such service)");
    world.update("web", |spec| set_image(spec, "new"));
    world.pass(60);
    for task in world.tables.tasks_by_service("web") {
        assert!(image(task) == Some("new") || task.state() == TaskState::Shutdown, "{task:?}");
    }
    world.replicated("db", 1);
    assert_runs(&mut world, "web", 3);
}
