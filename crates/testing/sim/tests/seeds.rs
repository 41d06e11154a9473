//! Runs a fixed set of seeds. Also tests the simulation itself: a seed must be reproducible, and the checks must detect
//! injected bugs.

use std::time::Duration;

use swarm_sim::{Bug, Options, Report, run};

fn expect(seed: u64, options: Options) -> Report {
    run(seed, options).unwrap_or_else(|failure| panic!("{failure}"))
}

/// The first seeds of each of the long tests.
#[test]
fn every_check_holds_for_a_few_seeds() {
    let usual = Options::default();
    for (seeds, options) in [
        (0..4, usual),
        (2000..2002, Options { has_labels: true, ..usual }),
        (3000..3001, Options { loses_admissions: true, ..usual }),
        (4000..4001, Options { expires_certificates: true, ..usual }),
        (5000..5002, Options { has_night: true, ..usual }),
        (6000..6002, Options { is_rough: true, ..usual }),
        (7000..7002, Options { has_chunks: true, ..usual }),
        (8000..8001, Options { has_releases: true, ..usual }),
    ] {
        for seed in seeds {
            assert!(expect(seed, options).terms > 0, "seed {seed} elected no leader");
        }
    }
}

#[test]
#[ignore = "long: many seeds"]
fn every_check_holds() {
    let mut terms = 0;
    let mut acknowledged = 0;
    let mut reads = 0;
    let mut tasks = 0;
    let mut endpoints = 0;
    let mut drains = 0;
    let mut reuses = 0;
    for seed in 0..50 {
        let report = expect(seed, Options::default());
        terms += report.terms;
        acknowledged += report.acknowledged;
        reads += report.reads;
        tasks += report.tasks;
        endpoints += report.endpoints;
        drains += report.drains;
        reuses += report.reuses;
    }
    // A simulation without any activity would pass every check.
    assert!(terms > 350, "{terms} terms");
    assert!(acknowledged > 1200, "{acknowledged} acknowledged writes");
    assert!(reads > 2500, "{reads} reads");
    assert!(tasks > 1500, "{tasks} tasks");
    assert!(endpoints > 10_000, "{endpoints} endpoints");
    assert!(drains > 200, "{drains} drains");
    assert!(reuses > 10, "{reuses} reused addresses");
}

#[test]
#[ignore = "long: many seeds"]
fn every_check_holds_with_features_that_docker_lacks() {
    let options = Options { has_labels: true, ..Options::default() };
    let mut replacements = 0;
    let mut scalings = 0;
    for seed in 2000..2025 {
        let report = expect(seed, options);
        replacements += report.replacements;
        scalings += report.scalings;
    }
    assert!(replacements > 30, "{replacements} replaced configs");
    assert!(scalings > 15, "{scalings} scalings");
}

/// New managers must learn that they were admitted when they ask again, with or without a leader.
#[test]
#[ignore = "long: many seeds"]
fn every_check_holds_if_answers_to_new_managers_are_lost() {
    let options = Options { loses_admissions: true, ..Options::default() };
    for seed in 3000..3025 {
        expect(seed, options);
    }
}

/// All managers are offline for a long time, and lose their leader soon after they have reconnected. Others are
/// restored from backups that are older than their demotion.
#[test]
#[ignore = "long: many seeds"]
fn every_check_holds_if_certificates_expire() {
    let options = Options { expires_certificates: true, ..Options::default() };
    for seed in 4000..4030 {
        expect(seed, options);
    }
}

#[test]
#[ignore = "long: many seeds"]
fn every_check_holds_through_a_bad_night() {
    let options = Options { has_night: true, ..Options::default() };
    for seed in 5000..5025 {
        expect(seed, options);
    }
}

#[test]
#[ignore = "long: many seeds"]
fn every_check_holds_far_apart_and_on_slow_disks() {
    let options = Options { is_rough: true, ..Options::default() };
    for seed in 6000..6025 {
        expect(seed, options);
    }
}

#[test]
#[ignore = "long: many seeds"]
fn every_check_holds_when_streams_of_chunks_break() {
    for seed in 7000..7025 {
        expect(seed, Options { has_chunks: true, ..Options::default() });
    }
}

#[test]
#[ignore = "long: many seeds"]
fn every_check_holds_with_releases() {
    // A release takes about a quarter of a minute, and many fail during the faults.
    let fault_time = Duration::from_secs(180);
    let options = Options { has_releases: true, fault_time, ..Options::default() };
    let mut deployments = 0;
    let mut rollbacks = 0;
    for seed in 8000..8015 {
        let report = expect(seed, options);
        deployments += report.deployments;
        rollbacks += report.rollbacks;
    }
    // One deployment of each run comes after the faults.
    assert!(deployments > 22, "{deployments} deployments");
    assert!(rollbacks > 5, "{rollbacks} rollbacks");
    assert_eq!(expect(8000, options), expect(8000, options), "the run is reproducible");
}

#[test]
#[ignore = "long: many seeds"]
fn detects_a_release_of_another_build() {
    find(Bug::FindBuildByName, &["what is deployed is what runs"]);
}

#[test]
fn detects_a_truncated_entry() {
    let options = Options { bug: Some(Bug::CancelStreams), has_chunks: true, ..Options::default() };
    let mut failures = (0..20).filter_map(|seed| run(seed, options).err());
    assert!(failures.any(|failure| failure.violation.contains("Undecodable")));
}

#[test]
#[ignore = "long: many seeds"]
fn detects_injected_bugs_of_the_transport() {
    for (bug, check) in [
        (Bug::AwaitEachReceipt, "a calm cluster writes quickly"),
        (Bug::AssumeLocalNetwork, "a calm cluster keeps its leader"),
    ] {
        let options = Options { bug: Some(bug), is_rough: true, ..Options::default() };
        // In other runs, the cluster does not even recover from its faults.
        let mut failures = (0..100).filter_map(|seed| run(seed, options).err());
        let failure = failures.find(|failure| failure.violation.contains(check));
        let failure = failure.unwrap_or_else(|| panic!("{bug:?} is not detected"));
        assert!(failure.to_string().ends_with(&format!("--rough --bug {bug:?}")), "{failure}");
    }
}

#[test]
#[ignore = "long: many seeds"]
fn detects_injected_bugs_of_bad_nights() {
    find(Bug::IgnoreRecipients, &["no packet reaches another service"]);
    find(Bug::TrustDatagrams, &["a node without a connection is down"]);
    find(Bug::KeepStatuses, &["services converge"]);
}

#[test]
#[ignore = "long: many seeds"]
fn runs_are_reproducible() {
    let options = Options { fault_time: Duration::from_secs(30), ..Options::default() };
    let digests = |seed| expect(seed, options).digest;
    for seed in 1000..1006 {
        assert_eq!(digests(seed), digests(seed), "seed {seed}");
    }
    assert_ne!(digests(1000), digests(1001));
}

/// Runs seeds until the bug is detected, which must be by one of these checks.
fn find(bug: Bug, checks: &[&str]) {
    let has_labels = [Bug::ForgetTick, Bug::BlindToPrevious, Bug::ReportServiceLoad].contains(&bug);
    let has_night = [Bug::TrustDatagrams, Bug::KeepStatuses].contains(&bug);
    let has_releases = bug == Bug::FindBuildByName;
    let options =
        Options { bug: Some(bug), has_labels, has_night, has_releases, ..Options::default() };
    // Any change in the product changes the runs, and the rarest bug shows in only a few of a hundred.
    let failure = (0..250).find_map(|seed| run(seed, options).err());
    let failure = failure.unwrap_or_else(|| panic!("{bug:?} is not detected"));
    let is_by = |check: &&str| failure.violation.contains(*check);
    assert!(checks.iter().any(is_by), "{bug:?} is detected by another check: {failure}");
    let labels = if has_labels { " --labels" } else { "" };
    let night = if has_night { " --night" } else { "" };
    let releases = if has_releases { " --releases" } else { "" };
    let replay = format!("--seed {}{labels}{night}{releases} --bug {bug:?}", failure.seed);
    assert!(failure.to_string().ends_with(&replay), "a failure includes the command to replay it");
    assert_eq!(run(failure.seed, options).err(), Some(failure), "the run is reproducible");
}

#[test]
#[ignore = "long: many seeds"]
fn detects_injected_bugs_of_the_log() {
    // The bug also loses votes, and admissions of new managers.
    let lost = [
        "acknowledged writes survive",
        "all managers hold the same state",
        "committed logs agree",
        "one leader a term",
        "one vote a term",
        "no crate panics",
        "members fail only because of disks",
    ];
    find(Bug::AcknowledgeBeforeFlush, &lost);
    find(Bug::ForgetVote, &["one vote a term"]);
}

#[test]
#[ignore = "long: many seeds"]
fn detects_injected_bugs_of_tasks_and_roles() {
    find(Bug::DropStatus, &["services converge"]);
    find(Bug::StatusGoesBack, &["task states move forward"]);
    find(Bug::SendToWrongNode, &["a task runs on one node"]);
    find(Bug::AdmitAnybody, &["roles have certificates"]);
    find(Bug::BlindToPorts, &["a port is given once"]);
    find(Bug::ForgetTick, &["a tick starts a job once"]);
}

#[test]
#[ignore = "long: many seeds"]
fn detects_injected_bugs_of_overlay_networks() {
    find(Bug::BlindToAddresses, &["an address is given once"]);
    find(Bug::PublishProposed, &["no follower is ahead of the log"]);
    find(Bug::LoseAdditions, &["every view equals the tables"]);
    find(Bug::StopWithoutDrain, &["no backend after its drain"]);
    find(Bug::ReuseAtOnce, &["an address is reused after its removal"]);
}

#[test]
#[ignore = "long: many seeds"]
fn detects_injected_bugs_of_configs_and_scaling() {
    find(Bug::BlindToPrevious, &["a config stays while it is needed"]);
    find(Bug::ReportServiceLoad, &["scaling follows the load"]);
}
