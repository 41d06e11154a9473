//! A model of the operator: draws a service, and commands and faults at any moment, and checks what a user relies on.
//!
//! [`shape`] draws the service, [`command`] what happens to it, [`client`] sends the commands, and [`rules`] has the promises. The seed is fixed.
//! `PROPTEST_CASES=100000 PROPTEST_RNG_SEED=7` searches further. [`volumes`] is the same for services with data, and
//! [`releases`] for a stack.

mod client;
mod command;
mod releases;
mod rules;
mod shape;
mod volumes;

use std::time::Duration;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use swarm_proto::v1::node_spec::Availability;

use super::properties::{Event, NODES};
use super::world::{ROUNDS_MAX, World};
use client::Client;
use command::{Command, Quality, Source, commands};
use rules::Rules;
use shape::{Shape, shapes};

/// The name and the ID of the service.
const SERVICE: &str = "s";
/// Long enough for an update of all slots, even if each task is slow to stop.
const LONG_SECONDS: u64 = 600;

/// A cluster with one service, whose operator checks the rules after every step.
struct Operator {
    world: World,
    shape: Shape,
    rules: Rules,
    client: Client,
}

impl Operator {
    fn new(shape: Shape) -> Self {
        let mut world = shape.world();
        let client = Client::new(&mut world);
        let mut operator = Self { world, shape, rules: Rules::new(shape), client };
        operator.wait(60);
        operator
    }

    fn run(&mut self, command: &Command) {
        let before = self.world.tables.clone();
        let asked_for = self.apply(command);
        rules::only_the_operator_chooses_the_build(command, asked_for, &before, &self.world.tables);
        self.world.plan();
        self.rules.after_command(command, &before, &self.world.tables);
        self.rules.after_step(&self.world.tables);
    }

    /// Lets time pass, while the agents do what they are told.
    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let mut rounds = 0;
            while self.world.agents() || self.world.is_due() {
                rounds += 1;
                assert!(rounds < ROUNDS_MAX, "the cluster does not settle");
                self.world.plan();
                self.rules.after_step(&self.world.tables);
            }
            self.world.skip(Duration::from_secs(1));
        }
    }

    /// Ends the faults and deploys a good version. The service must settle before, between and after these steps.
    fn recover(&mut self) {
        self.wait(LONG_SECONDS);
        self.rules.when_settled(&self.world.tables);
        for node in 0..NODES.len() {
            self.run(&Command::Cluster(Event::Up(node)));
            self.run(&Command::Cluster(Event::Availability(node, Availability::Active)));
        }
        self.wait(LONG_SECONDS);
        self.rules.when_settled(&self.world.tables);
        self.rules.when_healthy(&self.world.tables);

        let before = self.world.tables.clone();
        self.run(&Command::Deploy(Quality::Good, Source::Registry));
        self.wait(LONG_SECONDS);
        self.rules.when_settled(&self.world.tables);
        self.rules.after_good_update(&before, &self.world.tables);
    }
}

fn config() -> ProptestConfig {
    let from_environment = ProptestConfig::default();
    let rng_seed = match from_environment.rng_seed {
        RngSeed::Random => RngSeed::Fixed(1),
        chosen @ RngSeed::Fixed(_) => chosen,
    };
    ProptestConfig { rng_seed, failure_persistence: None, ..from_environment }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn no_command_at_any_moment_breaks_a_promise(
        shape in shapes(),
        commands in prop::collection::vec(commands(), 1..40),
    ) {
        let mut operator = Operator::new(shape);
        for command in &commands {
            operator.run(command);
        }
        operator.recover();
    }
}
