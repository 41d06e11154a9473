//! The promise to a service with three members: the managers stop one only while the other two serve.

use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::select;
use swarm_proto::v1::node_spec::Availability::{Active, Drain};
use swarm_proto::v1::update_config::UpdateOrder;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{Node, Service, Task};
use swarm_store::Tables;

use super::command::{Command, Deployment, Mounts};
use super::{MACHINES, Model};
use crate::task::{is_runnable, is_serving, status_at};

#[derive(Debug, Clone, Copy)]
enum Action {
    Update,
    Other(Command),
}

impl Model {
    fn with_members(label: Option<&'static str>) -> Self {
        let mut model = Self::new();
        let order = UpdateOrder::StopFirst;
        model.run(Command::Deploy(
            "db",
            Deployment { label, mounts: Mounts::Own, replicas: 3, order },
        ));
        model.settle();
        model
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Update => self.checked(|model| {
                model.update("db", |spec| spec.task.get_or_insert_default().force_update += 1)
            }),
            Action::Other(Command::Work(rounds)) => {
                for _ in 0..rounds {
                    self.checked(|model| model.world.skip(Duration::from_secs(3)));
                    (0..self.machines.len())
                        .for_each(|it| self.checked(|model| model.step(it, None)));
                }
            }
            Action::Other(command) => self.checked(|model| model.run(command)),
        }
    }

    /// Makes a change, lets the managers react, and checks the rule.
    fn checked(&mut self, change: impl FnOnce(&mut Self)) {
        let before = self.world.tables.clone();
        change(self);
        self.world.plan();
        let after = &self.world.tables;
        // A member that has just restarted may be in a crash loop, which an update may repair.
        let is_steady = |task: &Task| status_at(task) + Duration::from_secs(10) <= self.world.now;
        let was_stopped = |task: &Task| {
            let present = after.get::<Task>(&task.id);
            present.is_some_and(|it| it.is_running() && !is_runnable(it) && is_up(after, it))
        };
        if before.iter::<Task>().any(|it| is_serving(it) && is_steady(it) && was_stopped(it)) {
            assert!(self.serving() >= 2, "a second member was stopped:\n{}", self.describe());
        }
    }

    fn serving(&self) -> usize {
        let tasks = self.wanted("db");
        tasks.iter().filter(|task| is_serving(task) && is_up(&self.world.tables, task)).count()
    }

    fn update_of_members(&self) -> (UpdateState, String) {
        let service = self.world.tables.by_name::<Service>("db").expect("it exists");
        self.world.update_status(&service.id)
    }

    fn act_and_work(&mut self, actions: &[Action]) {
        actions.iter().for_each(|action| self.act(*action));
        self.act(Action::Other(Command::Work(60)));
    }
}

fn is_up(tables: &Tables, task: &Task) -> bool {
    tables.get::<Node>(&task.node_id).is_some_and(|node| !node.is_down())
}

fn actions() -> impl Strategy<Value = Action> {
    let machine = || 0..MACHINES;
    let other = prop_oneof![
        8 => (1..6_usize).prop_map(Command::Work),
        5 => (machine(), select(vec![Active, Drain])).prop_map(|(index, to)| Command::Availability(index, to)),
        2 => select(vec![Command::RollBack("db"), Command::NewLeader]),
        1 => machine().prop_map(Command::PowerOff),
        1 => machine().prop_map(Command::Fail),
        2 => machine().prop_map(Command::Up),
    ];
    prop_oneof![1 => Just(Action::Update), 6 => other.prop_map(Action::Other)]
}

#[test]
fn an_update_waits_for_a_lost_member_until_it_returns_or_the_operator_decides() {
    for returns in [true, false] {
        let mut model = Model::with_members(Some("keep"));
        model.act_and_work(&[Action::Other(Command::PowerOff(2)), Action::Update]);
        let (_, message) = model.update_of_members();
        assert!(message.ends_with("use --update-parallelism 2"), "{message}");
        assert_eq!(model.serving(), 2);
        if returns {
            model.act_and_work(&[Action::Other(Command::Up(2))]);
            assert_eq!(model.update_of_members().0, UpdateState::Completed);
        } else {
            model.update("db", |spec| spec.update.get_or_insert_default().parallelism = 2);
            model.settle();
            assert_eq!(model.serving(), 2);
        }
        let is_new = |task: &Task| task.spec.as_ref().is_some_and(|spec| spec.force_update == 1);
        assert!(model.wanted("db").iter().all(|task| is_new(task)), "{}", model.describe());
    }
}

#[test]
fn two_drains_take_turns() {
    let to = |index, availability| Action::Other(Command::Availability(index, availability));
    let mut model = Model::with_members(Some("keep"));
    model.act_and_work(&[to(0, Drain), to(1, Drain)]);
    assert!(model.describe().contains("the drain waits while db."), "{}", model.describe());
    model.act_and_work(&[to(0, Active)]);
    assert!(model.machines[1].containers.is_empty(), "{}", model.describe());
    assert!(!model.describe().contains("the drain waits"), "{}", model.describe());

    let mut model = Model::with_members(Some("move"));
    model.act_and_work(&[to(0, Drain), to(1, Drain)]);
    assert_eq!(model.machines[2].containers.len(), 3, "{}", model.describe());
}

proptest! {
    #![proptest_config(super::super::config())]

    #[test]
    fn no_update_or_drain_stops_a_second_member(
        label in select(vec!["keep", "move"]),
        actions in prop::collection::vec(actions(), 1..40),
    ) {
        let mut model = Model::with_members(Some(label));
        actions.into_iter().for_each(|action| model.act(action));
        model.recover();
        model.settle();
        let (state, message) = model.update_of_members();
        let is_open = matches!(state, UpdateState::Updating | UpdateState::RollbackStarted);
        assert!(!is_open, "{message}:\n{}", model.describe());
    }
}
