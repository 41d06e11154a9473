//! What an operator does, and what happens to the cluster meanwhile.

use proptest::prelude::*;
use proptest::sample::select;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Node, Task, TaskState};

use super::Operator;
use super::shape::Kind;
use crate::options::scale::set_replicas;
use crate::tests::properties::{Event, NODES, apply_event};
use crate::tests::world::is_running;

/// How a version behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Quality {
    Good,
    /// Its tasks exit with an error three seconds after their start.
    Crashing,
}

/// Where an image is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Registry,
    Manager,
}

#[derive(Debug, Clone)]
pub(super) enum Command {
    Deploy(Quality, Source),
    /// Builds an unfinished version under the service's name, and does not deploy it.
    Rebuild,
    /// Deploys the version that the service has.
    Redeploy,
    /// The same while the registry is down, and on a manager that has only an old build.
    RedeployInDoubt,
    /// Changes a label of the service, which replaces no task.
    Relabel,
    /// Adds a constraint that every node meets, which replaces no task either.
    Constrain,
    Scale(u64),
    RollBack,
    /// One of the running tasks exits with the status 0.
    Finish(usize),
    /// A node restarts so quickly that it is never down, and reports its tasks as failed.
    Reboot(usize),
    Cluster(Event),
    Wait(u64),
}

impl Command {
    /// Whether the command gives the service another version.
    pub(super) fn changes_version(&self) -> bool {
        matches!(self, Self::Deploy(..) | Self::RollBack)
    }
}

pub(super) fn commands() -> impl Strategy<Value = Command> {
    use Availability::{Active, Drain, Pause};
    let node = || 0..NODES.len();
    let availability = (node(), select(vec![Active, Active, Drain, Pause]));
    let qualities = select(vec![Quality::Good, Quality::Crashing]);
    let sources = select(vec![Source::Registry, Source::Manager]);
    let cluster = prop_oneof![
        4 => any::<u64>().prop_map(Event::Agents),
        3 => availability.prop_map(|(node, to)| Event::Availability(node, to)),
        1 => node().prop_map(Event::Down),
        2 => node().prop_map(Event::Up),
        1 => Just(Event::NewLeader),
    ];
    prop_oneof![
        8 => select(vec![1, 1, 2, 4, 7, 20, 100]).prop_map(Command::Wait),
        11 => cluster.prop_map(Command::Cluster),
        3 => (qualities, sources).prop_map(|(quality, source)| Command::Deploy(quality, source)),
        1 => Just(Command::Rebuild),
        1 => Just(Command::RedeployInDoubt),
        1 => Just(Command::Redeploy),
        1 => select(vec![Command::Relabel, Command::Constrain]),
        2 => (0..7_u64).prop_map(Command::Scale),
        1 => Just(Command::RollBack),
        1 => (0..6_usize).prop_map(Command::Finish),
        1 => node().prop_map(Command::Reboot),
    ]
}

impl Operator {
    /// Carries out a command. Returns the build that the command deploys, if it names one.
    pub(super) fn apply(&mut self, command: &Command) -> Option<String> {
        let world = &mut self.world;
        match *command {
            Command::Wait(seconds) => self.wait(seconds),
            Command::Cluster(ref event) => apply_event(world, event),
            Command::Finish(which) => {
                let tasks = world.tables.iter::<Task>();
                let task = tasks.filter(|task| is_running(task)).nth(which).cloned();
                if let Some(task) = task.filter(|task| self.answers(&task.node_id)) {
                    self.world.report(&task.id, TaskState::Complete);
                }
            }
            Command::Reboot(node) => {
                if self.answers(NODES[node]) {
                    self.world.reboot(NODES[node]);
                }
            }
            // Any update runs a job again, as in Docker, so the model leaves a job's specification alone.
            _ if self.shape.is_job() => {}
            // Stock engines can't fetch a manager's build.
            Command::Deploy(quality, Source::Manager) if self.shape.shares_images => {
                let id = self.client.build(world, quality);
                self.client.deploy_build(world);
                return Some(id);
            }
            Command::Deploy(quality, _) => return Some(self.client.release(world, quality)),
            Command::Rebuild => drop(self.client.build(world, Quality::Crashing)),
            Command::RedeployInDoubt => self.client.redeploy_in_doubt(world),
            Command::Redeploy => self.client.update(world, |_| {}),
            Command::Relabel => self.client.update(world, |spec| {
                let labels = &mut spec.annotations.get_or_insert_default().labels;
                labels.entry("team".to_owned()).or_default().push('x');
            }),
            Command::Constrain => self.client.update(world, |spec| {
                let placement = spec.task.get_or_insert_default().placement.get_or_insert_default();
                let number = placement.constraints.len();
                placement.constraints.push(format!("node.hostname!=absent{number}"));
            }),
            Command::Scale(replicas) if self.shape.kind == Kind::Replicated => {
                self.client.update(world, |spec| set_replicas(spec, replicas));
            }
            Command::Scale(_) => {}
            Command::RollBack => self.client.roll_back(world),
        }
        None
    }

    fn answers(&self, node_id: &str) -> bool {
        self.world.tables.get::<Node>(node_id).is_some_and(|node| !node.is_down())
    }
}
