use serde_json::{Value, json};

use crate::tests::{parsed, snapshot};
use crate::{Finding, Kind, Report, Severity, Snapshot};

/// The time of [`snapshot`].
const NOW_MS: i64 = 1_800_000_000_000;

/// The findings about `db`, whose data is on `a`, and whose standby is on `b`. The node `old` had the data before.
fn findings(down: &str, changes: &Value, has_returned: bool) -> Vec<Finding> {
    about_db(&swarm(down, changes, has_returned))
}

fn about_db(snapshot: &Snapshot) -> Vec<Finding> {
    Report::of(snapshot).findings.into_iter().filter(|it| it.subject == "db").collect()
}

fn swarm(down: &str, changes: &Value, has_returned: bool) -> Snapshot {
    let node = |id: &str| {
        let (state, report) = if id == down { ("down", json!(null)) } else { ("ready", json!({})) };
        json!({ "ID": id, "Description": { "Hostname": id }, "Status": { "State": state }, "Report": report })
    };
    let spec = json!({ "Name": "db", "Mode": { "Replicated": { "Replicas": 1 } } });
    let status = match down {
        "a" => json!({ "State": "pending", "Err": "waiting for node a" }),
        _ => json!({ "State": "running" }),
    };
    let mut snapshot = snapshot(&json!({
        "nodes": [node("a"), node("b"), node("old")],
        "services": [{ "ID": "s", "Spec": spec }],
        "tasks": [{ "ServiceID": "s", "Slot": 1, "DesiredState": "running", "Status": status }],
        "slots": [{ "ServiceId": "s", "Slot": 1, "NodeId": "a" }],
    }));
    let mut standby = json!({
        "Slot": "db.1", "ServiceId": "s", "NodeId": "b", "TakenMs": NOW_MS - 5000, "OverdueMs": NOW_MS + 5000,
        "WantsFailover": true,
    });
    for (name, value) in changes.as_object().expect("an object") {
        standby[name] = value.clone();
    }
    let observations = snapshot.lists.as_mut().and_then(|it| it.observations.as_mut());
    let observations = observations.expect("observations");
    observations.standbys.push(parsed(standby));
    let returned = json!({ "Slot": "db.1", "NodeId": "old", "CopyId": "c0" });
    observations.returned_copies.extend(has_returned.then(|| parsed(returned)));
    snapshot
}

fn failover(age_hours: i64, is_lossless: bool) -> Value {
    json!({ "Failover": {
        "SwitchedMs": NOW_MS - age_hours * 3_600_000, "LostNodeId": "old", "LostHostname": "old", "Hostname": "a",
        "MissingFromMs": 60_000, "MissingUntilMs": 100_000, "LostCopyId": "c0", "IsLossless": is_lossless,
    } })
}

#[test]
fn each_state_of_a_standby_has_its_findings() {
    for (down, changes, expect) in [
        ("", json!({}), ""),
        ("", json!({ "TakenMs": 0, "FailoverObstacle": "no copy" }), ""),
        ("", json!({ "OverdueMs": 0 }), ""),
        ("", json!({ "OverdueMs": 1, "FailoverObstacle": "too old" }), "standby-overdue"),
        ("b", json!({ "FailoverObstacle": "b is down" }), "failover-blocked"),
        ("a", json!({ "OverdueMs": 1 }), "waiting-for-data"),
        ("a", json!({ "FailoverObstacle": "too old" }), "failover-blocked waiting-for-data"),
        ("old", failover(23, false), "failed-over"),
        ("old", failover(25, false), ""),
        // The node is back, and somebody has removed its copy.
        ("", failover(1, false), ""),
    ] {
        let kinds = findings(down, &changes, false).into_iter().map(|it| it.kind.to_string());
        assert_eq!(Vec::from_iter(kinds).join(" "), expect, "{down}: {changes}");
    }
}

#[test]
fn a_failover_names_the_missing_writes_and_their_place() {
    let lossy = findings("", &failover(1, false), true).remove(0);
    assert_eq!((lossy.kind, lossy.severity), (Kind::FailedOver, Severity::Critical));
    assert_eq!(
        lossy.problem,
        "db.1 has failed over from old to a, and lacks the writes from 1970-01-01T00:01:00Z to 1970-01-01T00:01:40Z"
    );
    assert_eq!(lossy.remedies[0].command, "swarm volume try db.1 c0 COMMAND");
    let lossless = findings("old", &failover(1, true), false).remove(0);
    assert_eq!(lossless.severity, Severity::Warning);
    assert!(lossless.reason.ends_with("no write is missing"));
}

#[test]
fn a_switch_that_does_not_come_is_no_longer_promised() {
    let mut snapshot = swarm("a", &json!({}), false);
    snapshot.lists.as_mut().expect("lists").nodes[0].updated_at =
        parsed(json!("2020-01-01T00:00:00Z"));
    let found = about_db(&snapshot);
    assert_eq!(found[0].kind, Kind::FailoverBlocked);
    assert!(!format!("{found:?}").contains("the swarm switches"));
}

#[test]
fn the_user_is_offered_a_switch_only_if_the_swarm_makes_none() {
    for (obstacle, is_offered) in [("", false), ("too old", true)] {
        let waiting = findings("a", &json!({ "FailoverObstacle": obstacle }), false).pop();
        let waiting = waiting.expect("a finding");
        let has_offer = waiting.remedies.iter().any(|it| it.command.ends_with("use db.1 standby"));
        assert_eq!(has_offer, is_offered);
        assert_eq!(waiting.reason.contains("the swarm switches"), !is_offered);
    }
}

#[test]
fn a_standby_comes_before_the_backups_and_a_failover_makes_both_needless() {
    for (obstacle, expected) in [
        ("", &["systemctl start swarm", "swarm volume ls db"][..]),
        (
            "too old",
            &[
                "systemctl start swarm",
                "swarm volume use db.1 standby",
                "swarm volume recover",
                "swarm volume ls db",
            ],
        ),
    ] {
        let mut snapshot = swarm("a", &json!({ "FailoverObstacle": obstacle }), false);
        let observations = snapshot.lists.as_mut().and_then(|lists| lists.observations.as_mut());
        observations.expect("observations").repository = Some(Default::default());
        let waiting = about_db(&snapshot).pop().expect("a finding");
        let mut commands = Vec::from_iter(waiting.remedies.iter().map(|remedy| &*remedy.command));
        commands.retain(|command| !command.starts_with("docker"));
        assert_eq!(commands, expected, "{obstacle}");
    }
}
