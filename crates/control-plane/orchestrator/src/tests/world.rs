//! A simulated cluster: tables, all control loops in the driver's order, and agents that do what they are told.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarm_proto::id::{IdSource, format_id};
use swarm_proto::timestamp::{from_system_time, to_system_time};
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{
    Annotations, Cluster, ContainerSpec, Meta, Node, NodeDescription, NodeSpec, NodeStatus,
    ReplicatedService, Secret, Service, ServiceSpec, Task, TaskSpec, TaskState, TaskStatus,
    Version, node_status,
};
use swarm_store::{Change, Commit, ControlLoop, Stored, Tables, Write};
use swarm_task_rules::lifecycle::Interruption;

use crate::{Reports, revise};

/// The clusters of these tests settle in fewer rounds; more means that two loops work against each other.
pub(crate) const ROUNDS_MAX: usize = 100;

/// Tasks of a [build](build_of) that begins with this fail when they have run for [`CRASH_AFTER`].
pub(crate) const CRASHING: &str = "sha256:dead";
const CRASH_AFTER: Duration = Duration::from_secs(3);

pub(crate) struct World {
    pub(crate) now: SystemTime,
    pub(crate) tables: Tables,
    version: u64,
    loops: Vec<Box<dyn ControlLoop>>,
    pub(crate) reports: Reports,
    /// Tasks whose image fails as soon as it starts.
    pub(crate) broken_image: Option<String>,
    /// An image that nodes can't fetch.
    pub(crate) absent_image: Option<String>,
    /// An image whose fetch doesn't end.
    pub(crate) stalled_image: Option<String>,
    /// A node on which tasks fail once they have run for this long.
    pub(crate) failing_node: Option<(String, Duration)>,
    /// How long a running task takes to stop.
    pub(crate) stop_time: Duration,
    /// When each agent began to stop a task.
    stopping_since: BTreeMap<String, SystemTime>,
}

impl World {
    pub(crate) fn new(nodes: usize) -> Self {
        let reports = Reports::default();
        let mut world = Self {
            now: SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000),
            tables: Tables::default(),
            version: 0,
            loops: loops(0, &reports),
            reports,
            broken_image: None,
            absent_image: None,
            stalled_image: None,
            failing_node: None,
            stop_time: Duration::ZERO,
            stopping_since: BTreeMap::new(),
        };
        for number in 1..=nodes {
            world.create(node(&format!("swarm{number}")));
        }
        world
    }

    /// A cluster whose nodes report their images, and fetch a `next_image`.
    pub(crate) fn sharing_images(nodes: usize) -> Self {
        let mut world = Self::new(0);
        for number in 1..=nodes {
            let mut node = node(&format!("swarm{number}"));
            node.description.get_or_insert_default().state_level();
            world.create(node);
        }
        world
    }

    fn show(&mut self, change: &Change) {
        for control_loop in &mut self.loops {
            control_loop.observe(self.now, &self.tables, change);
        }
    }

    pub(crate) fn create<T: Stored>(&mut self, mut object: T) {
        self.version += 1;
        let now = from_system_time(self.now);
        let version = Some(Version { index: self.version });
        *meta(&mut object) = Meta { version, created_at: Some(now), updated_at: Some(now) };
        let change = self.tables.create(object).expect("the identifier is new");
        self.show(&change);
    }

    pub(crate) fn change<T: Stored>(&mut self, id: &str, change: impl FnOnce(&mut T)) {
        let mut object = T::clone(self.tables.get::<T>(id).expect("the object exists"));
        change(&mut object);
        self.put(object);
    }

    /// Updates an object like the store does: only if it is based on the current version.
    fn put<T: Stored>(&mut self, mut object: T) {
        let stored = self.tables.get::<T>(object.id()).expect("the object exists");
        assert_eq!(stored.version(), object.version(), "update out of sequence");
        self.version += 1;
        meta(&mut object).version = Some(Version { index: self.version });
        meta(&mut object).updated_at = Some(from_system_time(self.now));
        let change = self.tables.update(object).expect("the object exists");
        self.show(&change);
    }

    pub(crate) fn delete<T: Stored>(&mut self, id: &str) {
        let change = self.tables.delete::<T>(id).expect("the object exists");
        self.show(&change);
    }

    /// Takes over what a store has committed on top of a copy of these tables.
    pub(crate) fn follow(&mut self, commit: &Commit) {
        self.tables = commit.tables.clone();
        self.version = self.version.max(self.tables.version());
        commit.changes.iter().for_each(|change| self.show(change));
    }

    /// Runs the loops like the driver does: each one sees the writes of the previous ones, until none plans anything.
    pub(crate) fn plan(&mut self) {
        self.plan_counting();
    }

    /// Like [`World::plan`]; returns the number of writes in the largest plan.
    pub(crate) fn plan_counting(&mut self) -> usize {
        let mut most = 0;
        for _ in 0..ROUNDS_MAX {
            let mut quiet = true;
            // The nodes apply the removals of endpoints at once.
            self.loops.iter_mut().for_each(|it| it.observe_followers(u64::MAX));
            for index in 0..self.loops.len() {
                let tables = self.tables.clone();
                let writes =
                    self.loops.get_mut(index).map_or_default(|it| it.plan(self.now, &tables));
                quiet &= writes.is_empty();
                most = most.max(writes.len());
                writes.into_iter().for_each(|write| self.write(write));
            }
            if quiet {
                return most;
            }
        }
        panic!("the loops do not settle");
    }

    pub(crate) fn write(&mut self, write: Write) {
        match write {
            Write::CreateTask(task) => self.create(*task),
            Write::UpdateTask(task) => self.put(*task),
            Write::DeleteTask(id) => self.delete::<Task>(&id),
            Write::UpdateService(service) => self.put(*service),
            Write::CreateExtension(extension) => self.create(*extension),
            Write::CreateResource(resource) => self.create(*resource),
            Write::UpdateResource(resource) => self.put(*resource),
            Write::DeleteSecret(id) => self.delete::<Secret>(&id),
            other => panic!("no loop plans {other:?}"),
        }
    }

    /// Lets every agent that is up advance each of its tasks by one step towards the desired state; returns whether any
    /// did.
    pub(crate) fn agents(&mut self) -> bool {
        self.agents_with(|_| true)
    }

    /// Lets the agents advance only the tasks that `picks` selects.
    pub(crate) fn agents_with(&mut self, mut picks: impl FnMut(&Task) -> bool) -> bool {
        let mut moved = self.fail_old_tasks();
        let tasks: Vec<Arc<Task>> =
            self.tables.iter::<Task>().filter(|task| picks(task)).cloned().collect();
        for task in tasks {
            let up = self
                .tables
                .get::<Node>(&task.node_id)
                .is_some_and(|node| node.state() == node_status::State::Ready);
            let broken =
                self.broken_image.is_some() && self.broken_image.as_deref() == image(&task);
            let next = next_state(&task, broken).and_then(|next| self.after_fetch(&task, next));
            if up && next == Some(TaskState::Shutdown) && self.is_still_stopping(&task) {
                continue;
            }
            if let Some(next) = next.filter(|_| up) {
                self.report(&task.id, next);
                moved = true;
            } else if up && is_running(&task) {
                moved |= self.fetch_next_image(&task);
            }
        }
        moved
    }

    fn is_still_stopping(&mut self, task: &Task) -> bool {
        let since = *self.stopping_since.entry(task.id.clone()).or_insert(self.now);
        task.is_running() && self.now < since + self.stop_time
    }

    /// The state that a task reaches instead of `next` if its image can't be had.
    fn after_fetch(&self, task: &Task, next: TaskState) -> Option<TaskState> {
        let is_image = |name: &Option<String>| name.is_some() && name.as_deref() == image(task);
        match next {
            TaskState::Ready if is_image(&self.stalled_image) => None,
            TaskState::Ready if is_image(&self.absent_image) => Some(TaskState::Rejected),
            _ => Some(next),
        }
    }

    /// Lets the agent of a running task answer its `next_image`; returns whether the answer is new.
    fn fetch_next_image(&mut self, task: &Task) -> bool {
        let reference = task.next_image.as_ref().map(|request| request.reference.clone());
        let is_stalled = reference.is_some() && reference == self.stalled_image;
        let fetched = task.next_image.clone().filter(|_| !is_stalled);
        if task.status.as_ref().is_some_and(|status| status.fetched_image == fetched) {
            return false;
        }
        let is_absent = fetched.is_some() && reference == self.absent_image;
        self.change::<Task>(&task.id, |task| {
            let status = task.status.get_or_insert_default();
            status.fetched_image = fetched;
            status.fetch_error = if is_absent { "No such image" } else { "" }.to_owned();
        });
        true
    }

    /// Lets tasks fail that have run for too long; returns whether any did.
    pub(crate) fn fail_old_tasks(&mut self) -> bool {
        let tasks = self.tables.iter::<Task>().filter(|task| self.fails(task));
        let killed: Vec<String> = tasks.map(|task| task.id.clone()).collect();
        killed.iter().for_each(|id| self.report(id, TaskState::Failed));
        !killed.is_empty()
    }

    /// Whether a running task has reached the end of its life, on a node that can report that.
    fn fails(&self, task: &Task) -> bool {
        let life = match &self.failing_node {
            Some((node, after)) if *node == task.node_id => *after,
            _ if build(task).starts_with(CRASHING) => CRASH_AFTER,
            _ => return false,
        };
        let since = task.status.as_ref().and_then(|status| status.timestamp.as_ref());
        let node = self.tables.get::<Node>(&task.node_id);
        is_running(task)
            && since.is_some_and(|since| self.now >= to_system_time(since) + life)
            && node.is_some_and(|node| node.state() == node_status::State::Ready)
    }

    /// Restarts a node so quickly that it is never down. It reports the tasks that ran as failed.
    pub(crate) fn reboot(&mut self, node: &str) {
        let tasks = self.tables.tasks_by_node(node);
        let running = tasks.filter(|task| task.is_running());
        let running: Vec<String> = running.map(|task| task.id.clone()).collect();
        let status = TaskStatus {
            state: TaskState::Failed.into(),
            timestamp: Some(from_system_time(self.now)),
            err: Interruption::Shutdown.text().to_owned(),
            ..TaskStatus::default()
        };
        for id in running {
            self.change::<Task>(&id, |task| task.status = Some(status.clone()));
        }
    }

    pub(crate) fn report(&mut self, id: &str, state: TaskState) {
        let timestamp = Some(from_system_time(self.now));
        self.change::<Task>(id, |task| {
            task.status =
                Some(TaskStatus { state: state as i32, timestamp, ..TaskStatus::default() });
        });
    }

    /// Plans and lets the agents work until both settle, without any time passing.
    pub(crate) fn settle(&mut self) {
        for _ in 0..ROUNDS_MAX {
            self.plan();
            if !self.agents() {
                self.check();
                return;
            }
        }
        panic!("the cluster does not settle");
    }

    /// Lets time pass, and wakes the loops when they ask for it.
    pub(crate) fn pass(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        self.settle();
        while let Some(at) =
            self.loops.iter().filter_map(|it| it.wakeup()).min().filter(|at| *at <= end)
        {
            assert!(at > self.now, "a loop asks to be woken in the past");
            self.now = at;
            self.settle();
        }
        self.now = end;
        self.settle();
    }

    /// Whether a loop has asked to be woken by now.
    pub(crate) fn is_due(&self) -> bool {
        self.loops.iter().filter_map(|it| it.wakeup()).any(|at| at <= self.now)
    }

    /// Lets time pass without waking the loops.
    pub(crate) fn skip(&mut self, duration: Duration) {
        self.now += duration;
    }

    /// Simulates a change of leader: the new loops know only the tables.
    pub(crate) fn new_leader(&mut self) {
        self.loops = loops(self.version, &self.reports);
        for control_loop in &mut self.loops {
            control_loop.resync(self.now, &self.tables);
        }
    }

    /// Like [`World::new_leader`], but also simulates the new dispatcher: the state of each node is unknown until it
    /// has registered again.
    pub(crate) fn change_leader(&mut self) {
        self.new_leader();
        let known =
            self.tables.iter::<Node>().filter(|node| node.state() != node_status::State::Down);
        let known: Vec<String> = known.map(|node| node.id.clone()).collect();
        for state in [node_status::State::Unknown, node_status::State::Ready] {
            for id in &known {
                self.change::<Node>(id, |node| {
                    node.status.get_or_insert_default().set_state(state)
                });
            }
            self.plan();
        }
    }

    /// Checks an invariant of settled clusters: no slot has more than two tasks that should run.
    fn check(&self) {
        let mut slots = BTreeMap::new();
        for task in
            self.tables.iter::<Task>().filter(|task| task.desired_state() <= TaskState::Running)
        {
            let slot = (
                task.service_id.clone(),
                task.slot,
                if task.slot == 0 { task.node_id.clone() } else { String::new() },
            );
            *slots.entry(slot).or_insert(0) += 1;
        }
        assert!(slots.values().all(|count| *count <= 2), "{slots:?}");
    }

    /// The number of running tasks, by node.
    pub(crate) fn running(&self) -> BTreeMap<&str, usize> {
        let mut counts = BTreeMap::new();
        for task in self.tables.iter::<Task>().filter(|task| is_running(task)) {
            *counts.entry(task.node_id.as_str()).or_default() += 1;
        }
        counts
    }

    pub(crate) fn service(&mut self, id: &str, mode: Mode) {
        let container = ContainerSpec { image: "alpine".into(), ..Default::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let spec = ServiceSpec {
            annotations: Some(Annotations { name: id.into(), ..Default::default() }),
            task: Some(task.into()),
            mode: Some(mode),
            ..Default::default()
        };
        let spec_version = Some(Version { index: self.version + 1 });
        self.create(Service {
            id: id.into(),
            spec: Some(spec),
            spec_version,
            ..Default::default()
        });
    }

    pub(crate) fn replicated(&mut self, id: &str, replicas: u64) {
        self.service(id, Mode::Replicated(ReplicatedService { replicas }));
    }

    /// Updates a service's specification, with the code that the control service calls.
    pub(crate) fn update(&mut self, id: &str, change: impl FnOnce(&mut ServiceSpec)) {
        let tables = self.tables.clone();
        let now = self.now;
        self.change::<Service>(id, |service| {
            let mut spec = service.spec.clone().unwrap_or_default();
            change(&mut spec);
            revise::update(&tables, service, spec, now);
        });
    }

    /// Sets `--task-history-limit`.
    pub(crate) fn limit_history(&mut self, limit: i64) {
        let mut cluster = Cluster { id: "cluster".into(), ..Cluster::default() };
        let spec = cluster.spec.get_or_insert_default();
        spec.annotations.get_or_insert_default().name = "default".into();
        spec.orchestration.get_or_insert_default().task_history_retention_limit = limit;
        self.create(cluster);
    }

    pub(crate) fn scale(&mut self, id: &str, replicas: u64) {
        self.update(id, |spec| spec.mode = Some(Mode::Replicated(ReplicatedService { replicas })));
        self.pass(60);
    }

    pub(crate) fn availability(&mut self, node: &str, availability: Availability) {
        self.change::<Node>(node, |node| {
            node.spec.get_or_insert_default().set_availability(availability)
        });
    }

    pub(crate) fn down(&mut self, node: &str) {
        let down_since = Some(from_system_time(self.now));
        self.change::<Node>(node, |node| {
            let status = node.status.get_or_insert_default();
            status.set_state(node_status::State::Down);
            status.down_since = down_since;
        });
    }

    pub(crate) fn up(&mut self, node: &str) {
        self.change::<Node>(node, |node| {
            let status = node.status.get_or_insert_default();
            status.set_state(node_status::State::Ready);
            status.down_since = None;
        });
    }

    /// The state of a service's update, and its message.
    pub(crate) fn update_status(&self, service: &str) -> (UpdateState, String) {
        let service = self.tables.get::<Service>(service).expect("exists");
        let status = service.update_status.clone().unwrap_or_default();
        (status.state(), status.message)
    }
}

fn loops(seed: u64, reports: &Reports) -> Vec<Box<dyn ControlLoop>> {
    let ids = || -> IdSource {
        let mut next = u128::from(seed) << 64;
        Box::new(move || {
            next += 2;
            format_id(next)
        })
    };
    let orchestrators = crate::control_loops(ids, reports.clone());
    orchestrators
        .into_iter()
        .chain(swarm_allocator::control_loops())
        .chain(swarm_scheduler::control_loops())
        .collect()
}

/// The meta data of an object.
fn meta<T: Stored>(object: &mut T) -> &mut Meta {
    object.meta_mut()
}

pub(crate) fn node(id: &str) -> Node {
    Node {
        id: id.into(),
        spec: Some(NodeSpec::default()),
        status: Some(NodeStatus { state: node_status::State::Ready as i32, ..Default::default() }),
        description: Some(NodeDescription { hostname: id.into(), ..Default::default() }),
        ..Default::default()
    }
}

pub(crate) fn image(task: &Task) -> Option<&str> {
    image_of(task.spec.as_ref()?)
}

pub(crate) fn image_of(spec: &TaskSpec) -> Option<&str> {
    match spec.runtime.as_ref()? {
        Runtime::Container(container) => Some(&container.image),
        _ => None,
    }
}

pub(crate) fn build(task: &Task) -> &str {
    task.spec.as_deref().map_or_default(build_of)
}

/// What a task really runs: the ID of a manager's image, or else the digest, or else the name.
pub(crate) fn build_of(spec: &TaskSpec) -> &str {
    let Some(Runtime::Container(container)) = &spec.runtime else { return "" };
    match (&container.local_image, container.image.split_once('@')) {
        (Some(local), _) => &local.id,
        (None, Some((_, digest))) => digest,
        (None, None) => &container.image,
    }
}

pub(crate) fn set_image(spec: &mut ServiceSpec, image: &str) {
    if let Some(Runtime::Container(container)) = spec.task.get_or_insert_default().runtime.as_mut()
    {
        container.image = image.into();
    }
}

pub(crate) fn is_running(task: &Task) -> bool {
    task.is_running() && task.desired_state() == TaskState::Running
}

/// The next state that an agent reports, if any.
fn next_state(task: &Task, broken: bool) -> Option<TaskState> {
    let state = task.state();
    let desired = task.desired_state();
    if state < TaskState::Assigned || state > TaskState::Running {
        None
    } else if desired > TaskState::Complete {
        Some(TaskState::Shutdown)
    } else if state < TaskState::Ready {
        Some(TaskState::Ready)
    } else if desired < TaskState::Running || state == TaskState::Running {
        None
    } else if broken {
        Some(TaskState::Failed)
    } else {
        Some(TaskState::Running)
    }
}
