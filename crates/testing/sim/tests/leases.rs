//! Runs the simulation of the leases behind `swarm.volumes.failover`, and shows that it finds injected bugs.

use std::ops::Range;

use swarm_sim::leases::{Bug, Options, Report, run};

/// The sums over all seeds.
fn expect(seeds: Range<u64>, options: Options) -> Report {
    let mut sum = Report::default();
    for seed in seeds {
        let report = run(seed, options).unwrap_or_else(|failure| panic!("{failure}"));
        sum.failovers += report.failovers;
        sum.aborts += report.aborts;
        sum.witnessed += report.witnessed;
    }
    sum
}

fn expect_failure(options: Options, violation: &str) {
    let failure = (0..3000).find_map(|seed| run(seed, options).err());
    let failure = failure.unwrap_or_else(|| panic!("no seed finds {:?}", options.bug));
    assert!(failure.ends_with(violation), "{failure}");
}

#[test]
fn two_copies_never_run_at_once() {
    let sum = expect(0..40, Options::default());
    // A simulation without any activity would pass every check.
    assert!(sum.failovers > 80 && sum.aborts > 40 && sum.witnessed > 400, "{sum:?}");
    assert_eq!(run(1, Options::default()), run(1, Options::default()));
}

#[test]
fn a_lost_quorum_alone_freezes_nothing() {
    let options = Options { loses_only_quorum: true, ..Options::default() };
    assert!(expect(0..10, options).witnessed > 400);
    let options = Options { bug: Some(Bug::SkipsWitness), ..options };
    expect_failure(options, "a lost quorum has stopped the slot");
}

#[test]
fn finds_a_wait_that_is_too_short() {
    for bug in [Bug::ShortWait, Bug::ShortWitnessWait] {
        expect_failure(
            Options { bug: Some(bug), ..Options::default() },
            "two copies accept writes",
        );
    }
}

#[test]
#[ignore = "long: many seeds"]
fn every_check_holds() {
    expect(40..1000, Options::default());
    expect(10..200, Options { loses_only_quorum: true, ..Options::default() });
}

#[test]
#[ignore = "long: many seeds"]
fn finds_each_rule_that_is_left_out() {
    for bug in [
        Bug::ForgetsEarlierLeaders,
        Bug::SkipsQuorum,
        Bug::IgnoresNewFence,
        Bug::ForgetsRevocation,
        Bug::CountsFromAnswer,
    ] {
        expect_failure(
            Options { bug: Some(bug), ..Options::default() },
            "two copies accept writes",
        );
    }
}
