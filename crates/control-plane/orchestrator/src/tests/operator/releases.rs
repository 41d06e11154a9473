//! The operator of a stack, who deploys it with releases and interferes with them.
//!
//! [`project`] is the stack, [`command`] what happens to it, [`manager`] runs the real services and the real
//! `release::advance`, [`nodes`] runs the programs, and [`rules`] has the promises. They rest on what the operator has
//! sent and on what the tasks do, never on the verdict of a step.

mod command;
mod manager;
mod nodes;
mod project;
mod rules;
mod scenarios;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use swarm_proto::releases::Release;
use swarm_proto::releases::release::State;
use swarm_proto::v1::{LocalImage, Node, NodeRole, Service, Task};
use swarm_store::{Tables, releases};

use crate::task::is_wanted;
use crate::tests::properties::NODES;
use crate::tests::world::{ROUNDS_MAX, World, build};
use command::{Command, Deployment, commands};
use manager::Manager;
use nodes::{Nodes, Quality, SLOW};
use project::{Name, Project, STACK};
use rules::Rules;

/// The value of `--timeout`. A slow program takes longer.
const TIMEOUT: Duration = Duration::from_secs(40);
/// Each case carries out several releases second by second, so there are fewer than in the other models.
const CASES: u32 = 24;

/// A cluster with one stack, whose operator checks the rules after every step.
struct Model {
    world: World,
    manager: Manager,
    nodes: Nodes,
    rules: Rules,
    /// What the operator's files say.
    project: Project,
    /// The build that has the name of each service's image.
    named_builds: BTreeMap<Name, LocalImage>,
    /// Makes builds, secrets and requests unique.
    serial: u64,
}

impl Model {
    fn new() -> Self {
        let mut world = World::sharing_images(NODES.len());
        world.change::<Node>(NODES[0], |node| node.set_role(NodeRole::Manager));
        for id in NODES {
            // A stock engine can't be sent a build.
            world.change::<Node>(id, |node| node.status.get_or_insert_default().swift = true);
        }
        world.limit_history(2);
        Self {
            manager: Manager::new(),
            nodes: Nodes::new(world.now),
            rules: Rules::new(&world),
            world,
            project: Project::new(),
            named_builds: BTreeMap::new(),
            serial: 0,
        }
    }

    /// A cluster whose first release is deployed.
    fn deployed() -> Self {
        let mut model = Self::new();
        model.expect(State::Deployed, Deployment::default());
        model
    }

    fn run(&mut self, command: &Command) {
        self.world.skip(Duration::from_millis(10));
        self.apply(command);
        self.plan();
        self.rules.when_planned(&self.world.tables);
    }

    fn plan(&mut self) {
        self.world.plan();
        self.rules.after_step(&self.world, &self.nodes);
    }

    /// Lets each agent and the running release take one step. Returns whether a task has changed.
    fn step(&mut self) -> bool {
        let has_moved = self.nodes.work(&mut self.world);
        if has_moved || self.world.is_due() {
            self.plan();
        }
        if let Some(running) = self.running() {
            let before = self.world.tables.clone();
            if self.manager.advance(&mut self.world, &self.nodes, running.number) {
                self.rules.after_advance(&before, &self.world, &self.nodes, running.number);
                self.plan();
                return true;
            }
            self.rules.is_in_time(&self.world);
        }
        has_moved
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            assert!((0..ROUNDS_MAX).any(|_| !self.step()), "the cluster does not settle");
            self.world.skip(Duration::from_secs(1));
        }
    }

    /// Waits for the end of the running release, if there is one. The rules limit that time.
    fn finish(&mut self) {
        while self.running().is_some() {
            self.wait(1);
        }
    }

    /// Deploys, and requires this outcome.
    fn expect(&mut self, outcome: State, deployment: Deployment) -> Release {
        let number = self.last().map_or(0, |release| release.number) + 1;
        self.run(&Command::Deploy(deployment));
        self.expect_end(outcome, number)
    }

    fn expect_end(&mut self, outcome: State, number: u64) -> Release {
        self.finish();
        let release = releases::get(&self.world.tables, STACK, number).expect("it was accepted");
        assert_eq!(release.state(), outcome, "{}", describe(&self.world.tables));
        release
    }

    /// Ends the faults. A good version must then be deployed, and deploying it again must replace nothing.
    fn recover(&mut self) {
        (0..NODES.len()).for_each(|node| self.run(&Command::Return(node)));
        self.finish();
        // What is left running may block a release, and slow tasks of a database may follow each other.
        for _ in 0..3 {
            let is_idle = (0..SLOW.as_secs() * 3).any(|_| {
                self.wait(1);
                !self.nodes.is_busy(&self.world)
            });
            assert!(is_idle, "slow work does not end\n{}", describe(&self.world.tables));
            self.wait(5);
        }
        let builds = self.project.services.keys().map(|name| (*name, Quality::Good)).collect();
        self.expect(State::Deployed, Deployment { builds, prunes: true, ..Deployment::default() });
        let before = self.task_ids();
        let release = self.expect(State::Deployed, Deployment::default());
        self.wait(2);
        assert_eq!(self.task_ids(), before, "an unchanged release has replaced a task");
        assert!(release.steps.iter().all(|step| step.changes.is_empty()), "{release:?}");
        self.rules.when_planned(&self.world.tables);
    }

    fn last(&self) -> Option<Release> {
        releases::of_stack(&self.world.tables, STACK).pop()
    }

    fn running(&self) -> Option<Release> {
        let number = self.rules.last_number();
        releases::get(&self.world.tables, STACK, number).filter(|it| it.state() == State::Running)
    }

    fn task_ids(&self) -> BTreeSet<String> {
        let tasks = self.world.tables.iter::<Task>().filter(|task| is_wanted(task));
        tasks.map(|task| task.id.clone()).collect()
    }
}

fn service(tables: &Tables, name: Name) -> Option<&Service> {
    tables.by_name::<Service>(name.full()).map(|service| &**service)
}

fn tasks(tables: &Tables, name: Name) -> impl Iterator<Item = &Task> {
    let all = service(tables, name).into_iter().flat_map(|it| tables.tasks_by_service(&it.id));
    all.map(|task| &**task)
}

/// What `swarm releases` and `docker stack ps` show.
fn describe(tables: &Tables) -> String {
    let mut lines = Vec::new();
    for release in releases::of_stack(tables, STACK) {
        let Release { number, rollback_to, error, .. } = &release;
        lines.push(format!("{number} (back to {rollback_to}): {:?} {error}", release.state()));
        for step in &release.steps {
            let state = step.state();
            lines
                .push(format!("  {} {:?} {state:?}: {}", step.service, step.changes, step.message));
        }
    }
    for task in tables.iter::<Task>() {
        let states = (task.desired_state(), task.state());
        let build = format!("{:?} {}", Quality::of(build(task)), &build(task)[66..]);
        let place = format!("{:?}.{} on {}", Name::of_task(task), task.slot, task.node_id);
        lines.push(format!("{place}: {build} {states:?} {}", task.error()));
    }
    lines.join("\n")
}

proptest! {
    #![proptest_config(ProptestConfig { cases: CASES, ..super::config() })]

    #[test]
    fn what_is_deployed_is_what_runs(
        is_deployed in prop::bool::weighted(0.8),
        commands in prop::collection::vec(commands(), 1..30),
    ) {
        let mut model = if is_deployed { Model::deployed() } else { Model::new() };
        commands.iter().for_each(|command| model.run(command));
        model.recover();
    }
}
