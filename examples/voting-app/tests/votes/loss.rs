//! Checks that every acknowledged vote is counted exactly once, while each part is killed and restarted in turn.
//!
//! `VOTES` sets the number of votes (5,000 by default), so that the test can be used as a benchmark:
//! `VOTES=100000 cargo test --release -p swarm-voting-app --test votes loss -- --ignored --nocapture`.

use swarm_testkit::wait_until;
use swarm_voting_app::crowd::{self, Outcome, Verdict};
use tokio::runtime::Runtime;

use crate::proof::{Application, TIMEOUT, prove};
use crate::stack::{PATIENCE, Stack, can_run};

#[test]
#[ignore = "long: the voting application"]
fn acknowledged_votes_survive_every_part() {
    if !can_run() {
        return;
    }
    let mut stack = Stack::start();
    prove(&mut stack, &Runtime::new().expect("start a runtime"));
    for number in 1..=2 {
        wait_until(PATIENCE, "the queues to be empty", || {
            (queue_length(&stack, number) == 0).then_some(())
        });
    }
}

impl Application for Stack {
    const PARTS: &[&str] = &["frontend01", "redis02", "worker01", "frontend02", "redis01", "pg"];

    fn entry_points(&self) -> Vec<String> {
        [1, 2].map(|number| self.front_end(number).to_string()).into()
    }

    fn kill(&mut self, part: &str) {
        Stack::kill(self, part);
    }

    fn restore(&mut self, part: &str) {
        self.restart(part);
    }

    fn check(&self, runtime: &Runtime, outcome: &Outcome) -> Verdict {
        let postgres = self.postgres().parse().expect("a URL");
        runtime.block_on(crowd::check(outcome, &postgres, TIMEOUT)).expect("Postgres answers")
    }
}

/// Returns the number of entries in a queue.
fn queue_length(stack: &Stack, number: u8) -> u64 {
    let client = redis::Client::open(stack.redis(number)).expect("a URL");
    let mut connection = client.get_connection().expect("connect to Redis");
    redis::cmd("XLEN").arg("votes").query(&mut connection).expect("ask Redis")
}
