//! The proof that every acknowledged vote is counted exactly once: a crowd votes while parts are killed in turn.
//!
//! `loss` runs it with plain processes, and `swarm` with the stack on three hosts. `VOTES` sets the number of votes.

#![expect(clippy::print_stdout, reason = "benchmarks print their results")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_testkit::wait_until;
use swarm_voting_app::crowd::{self, Outcome, Plan, Target, Verdict};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::stack::PATIENCE;

/// The default of `VOTES`.
const VOTES: u64 = 5000;
/// The number of votes per kill, if there are many votes.
const VOTES_PER_KILL: u64 = 2500;
/// How long a voter retries, and how long the count may take after the last vote.
pub(crate) const TIMEOUT: std::time::Duration = PATIENCE.saturating_mul(2);

/// A running application whose parts can fail.
pub(crate) trait Application {
    /// The parts, in the order in which they are killed.
    const PARTS: &[&str];

    /// The addresses of the voting page.
    fn entry_points(&self) -> Vec<String>;
    /// Kills a part, as in a power failure.
    fn kill(&mut self, part: &str);
    /// Returns when a part that was killed runs again.
    fn restore(&mut self, part: &str);
    /// Compares the votes in Postgres with the acknowledged ones.
    fn check(&self, runtime: &Runtime, outcome: &Outcome) -> Verdict;
}

/// Runs the proof. The voters run on `runtime`.
pub(crate) fn prove<A: Application>(application: &mut A, runtime: &Runtime) {
    let votes = std::env::var("VOTES").map_or(VOTES, |votes| votes.parse().expect("a number"));
    let target =
        runtime.block_on(Target::new("http://votingapp.local/", &application.entry_points()));
    let (release, released) = watch::channel(0);
    let plan = Plan {
        target: target.expect("addresses need no resolver"),
        votes,
        at_once: 200,
        change_every: 5,
        timeout: TIMEOUT,
        released: Some(released),
    };
    let acknowledged = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&acknowledged);
    let crowd = runtime.spawn(async move { crowd::run(&plan, &count).await });
    let kills = kill_in_turn(application, votes, &release, &acknowledged);
    let outcome = runtime.block_on(crowd).expect("the voters finish");
    let verdict = application.check(runtime, &outcome);
    println!("killed        {kills} times in turn: {}", A::PARTS.join(", "));
    println!("{}\n{verdict}", outcome.report);
    assert_eq!(outcome.report.gave_up, 0);
    assert_eq!(outcome.report.votes() as u64, votes);
    assert!(
        outcome.report.broken > 0 && !outcome.report.refused.is_empty(),
        "the voters must have seen failures"
    );
    assert!(verdict.is_clean(), "{verdict}");
}

/// Gives each kill an equal share of the votes. The second half of a share is held back until the part is dead, so
/// that every failure meets votes, however fast or slow the machine is.
fn kill_in_turn<A: Application>(
    application: &mut A,
    votes: u64,
    release: &watch::Sender<u64>,
    acknowledged: &AtomicU64,
) -> u64 {
    let kills = (votes / VOTES_PER_KILL).max(A::PARTS.len() as u64);
    let reach = |count: u64| {
        wait_until(10 * PATIENCE, &format!("{count} votes"), || {
            (acknowledged.load(Ordering::Relaxed) >= count).then_some(())
        });
    };
    for (kill, part) in (0..kills).zip(A::PARTS.iter().cycle()) {
        let eighths = |count: u64| votes * (8 * kill + count) / (8 * kills);
        release.send_replace(eighths(4));
        reach(eighths(1));
        application.kill(part);
        release.send_replace(eighths(8));
        reach(eighths(5));
        application.restore(part);
    }
    kills
}
