//! Runs whose nodes or clients have gone.

use swarm_proto::repository::Run;
use swarm_proto::repository::run::{Kind, State};
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::{ReplicatedJob, Service, SlotData, Task, TaskState, Version, VolumeOrder};

use super::{MIB, StartRequest, World, backup, listing, requests};

impl World {
    fn with_service(name: &str) -> Self {
        let mut world = Self::with_repository(&[backup("own", 100, MIB)]);
        world.service(name, &[("swarm.volumes", "keep"), ("swarm.backup", "on")]);
        world
    }

    fn start(&mut self, kind: Kind, subject: &str) -> Run {
        let request = StartRequest {
            kind: kind.into(),
            subject: subject.into(),
            backup_id: "00000100".into(),
        };
        let (writes, mut runs) = requests::start(&self.tables, &request, self.now()).expect("runs");
        self.write(writes);
        self.settle();
        runs.remove(0)
    }

    fn run(&self, run: &Run) -> Run {
        requests::run(&self.tables, &run.id).expect("a run")
    }

    fn job(&self, name: &str) -> Option<Service> {
        self.tables.by_name::<Service>(name).map(|it| Service::clone(it))
    }
}

/// A task of the first run that a client asks for.
fn unfinished(job: &Service, slot: u64, state: TaskState) -> Task {
    let mut task = Task {
        id: slot.to_string(),
        slot,
        job_iteration: Some(Version { index: 1 }),
        desired_state: TaskState::Complete.into(),
        ..World::task(job, Ok(""))
    };
    task.status.get_or_insert_default().set_state(state);
    task
}

#[test]
fn a_restore_names_its_slot_in_lower_case_and_does_not_wait_for_ever() {
    let mut world = World::with_service("DB");
    let run = world.start(Kind::Restore, "Db.1");
    assert_eq!(run.subject, "db.1");
    world.end("restore", Ok(""));
    assert_eq!(world.run(&run).state(), State::Waiting);
    world.day += 1;
    let next = crate::plan(&world.tables, world.now());
    world.write(next.writes);
    let run = world.run(&run);
    assert!(run.state() == State::Failed && run.message.contains("not reported"), "{run:?}");
}

#[test]
fn the_job_of_a_run_goes_without_its_client() {
    let mut world = World::with_service("db");
    let run = world.start(Kind::Check, "");
    assert!(world.job(&run.job_name).is_some());
    world.end("check", Ok(""));
    assert_eq!((world.run(&run).state(), world.job(&run.job_name)), (State::Succeeded, None));
}

#[test]
fn a_lost_node_fails_a_backup_only_after_the_other_slots() {
    let mut world = World::with_service("db");
    let mut job = world.job("swarm-backup-db").expect("a job");
    let mode = Mode::ReplicatedJob(ReplicatedJob { max_concurrent: 2, total_completions: 2 });
    job.spec.get_or_insert_default().mode = Some(mode);
    world.tables.update(job.clone()).expect("a job");
    let run = world.start(Kind::BackUp, "db");

    let data = SlotData {
        slot: "db.2".into(),
        node_id: "gone".into(),
        hostname: "node2".into(),
        ..SlotData::default()
    };
    let order = Box::new(VolumeOrder { data: Some(data), ..VolumeOrder::default() });
    let stranded = Task { local_volumes: Some(order), ..unfinished(&job, 1, TaskState::Pending) };
    let running = unfinished(&job, 0, TaskState::Running);
    world.tables.create(stranded).expect("a task");
    world.tables.create(running.clone()).expect("a task");
    world.settle();
    assert_eq!(world.run(&run).state(), State::Running);

    let status = World::task(&job, Ok(&listing(&[backup("own", 101, MIB)]))).status;
    world.tables.update(Task { status, ..running }).expect("a task");
    world.settle();
    let run = world.run(&run);
    assert_eq!((run.state(), run.backups.len()), (State::Failed, 1));
    assert!(run.message.contains("node2, which has the data of db.2, is down"), "{run:?}");
}

#[test]
fn a_backup_does_not_wait_for_an_earlier_one_on_a_lost_node() {
    let mut world = World::with_service("db");
    let job = world.job("swarm-backup-db").expect("a job");
    let earlier = Task {
        node_id: "gone".into(),
        job_iteration: Some(Version::default()),
        ..unfinished(&job, 0, TaskState::Running)
    };
    world.tables.create(earlier).expect("a task");
    let run = world.start(Kind::BackUp, "db");
    assert_eq!(world.run(&run).job_iteration, 1);
}
