use serde_json::{Value, json};
use swarm_status::Lists;

use super::*;

/// A service with one slot and a port. Each task is a desired and a present state, the oldest first.
fn state(update: &str, tasks: &[(&str, &str)]) -> Lists {
    fn parsed<T: serde::de::DeserializeOwned>(value: Value) -> T {
        serde_json::from_str(&value.to_string()).expect("an object")
    }
    let time = |second| format!("2020-01-01T00:00:0{second}Z");
    let tasks = tasks.iter().enumerate().map(|(index, (desired, state))| {
        json!({"ID": index.to_string(), "CreatedAt": time(index), "Slot": 1, "DesiredState": desired, "Status": {"State": state}})
    });
    let service = json!({
        "Spec": {"Name": "web", "Mode": {"Replicated": {"Replicas": 1}}},
        "Endpoint": {"Ports": [{}]},
        "UpdateStatus": {"State": update, "StartedAt": (!update.is_empty()).then(|| time(0))},
    });
    Lists {
        nodes: parsed(json!([{}])),
        services: parsed(json!([service])),
        tasks: parsed(tasks.collect()),
        networks: Vec::new(),
        observations: None,
    }
}

/// The first verdict other than waiting, with its time in seconds.
fn outcome(before: &Lists, after: &Lists) -> Option<String> {
    let mut watch = Watch::new(Swarm(before), "web");
    (0..600).find_map(|second| {
        match watch.judge(Duration::from_secs(second), Swarm(after), &after.services[0], &[]) {
            Verdict::Waiting(_) => None,
            verdict => Some(format!("{second}: {verdict}")),
        }
    })
}

const RUNS: (&str, &str) = ("running", "running");
const CRASHED: (&str, &str) = ("shutdown", "failed");
const REJECTED: (&str, &str) = ("shutdown", "rejected");
const AWAITS_RESTART: (&str, &str) = ("ready", "ready");

#[test]
fn new_tasks_must_keep_running() {
    for (update, tasks, expected) in [
        ("", &[RUNS][..], Some("5: is running")),
        ("", &[CRASHED, RUNS], Some("15: is running")),
        ("", &[CRASHED, ("running", "starting")], None),
        ("updating", &[RUNS], None),
        ("", &[CRASHED, AWAITS_RESTART], Some("60: FAILED: its tasks keep ending")),
        ("", &[REJECTED, REJECTED, AWAITS_RESTART], Some("15: FAILED: its tasks can't start")),
        (
            "",
            &[("shutdown", "complete")],
            Some("5: FAILED: its tasks don't run, and won't be restarted"),
        ),
        (
            "rollback_completed",
            &[RUNS, CRASHED],
            Some("0: FAILED: the update has failed, and was rolled back"),
        ),
    ] {
        assert_eq!(
            outcome(&state("", &[]), &state(update, tasks)).as_deref(),
            expected,
            "{tasks:?}"
        );
    }
}

#[test]
fn what_failed_before_the_deployment_does_not_count() {
    let rolled_back = state("rollback_completed", &[RUNS, CRASHED]);
    assert_eq!(outcome(&rolled_back, &rolled_back).as_deref(), Some("1: is up to date"));
    let stopped = state("", &[CRASHED]);
    assert_eq!(outcome(&stopped, &stopped).as_deref(), Some("5: has stopped; starting it again"));
}
