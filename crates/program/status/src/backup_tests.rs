//! What a report says about the contents of backups, and about data without one.

use serde_json::{Value, json};

use crate::tests::{parsed, snapshot};
use crate::{Kind, Report};

/// The problems and notes for a service with these labels, a volume and a bind mount, and these backups.
fn said(labels: &Value, backups: &Value) -> String {
    let mounts = json!([
        { "Type": "volume", "Source": "data", "Target": "/data" },
        { "Type": "bind", "Source": "/var/run/docker.sock", "Target": "/sock" },
    ]);
    let spec = json!({
        "Name": "db", "Labels": labels, "Mode": { "Replicated": { "Replicas": 0 } },
        "TaskTemplate": { "ContainerSpec": { "Mounts": mounts } },
    });
    let mut snapshot = snapshot(&json!({ "services": [{ "ID": "s", "Spec": spec }] }));
    let complete = |fields: Value| {
        let sizes = json!([{ "Name": "data", "Target": "/data", "Bytes": 1 }]);
        let mut backup = json!({ "ServiceId": "s", "JobId": "j", "Slot": "db.1", "Sizes": sizes });
        for (name, value) in fields.as_object().expect("an object") {
            backup[name] = value.clone();
        }
        parsed(backup)
    };
    let observations = snapshot.lists.as_mut().and_then(|it| it.observations.as_mut());
    observations.expect("observations").backups =
        parsed::<Vec<Value>>(backups.clone()).into_iter().map(complete).collect();
    let report = Report::of(&snapshot);
    let findings = report.findings.iter().map(|it| format!("{}: {}", it.kind, it.problem));
    findings.chain(report.notes).collect::<Vec<_>>().join("\n")
}

#[test]
fn the_last_backup_of_a_slot_decides() {
    let unbacked =
        "the data of db (data) has no backup; \"swarm volume repository set\" starts daily backups";
    for (backups, expect) in [
        (json!([]), unbacked),
        (json!([{ "JobId": "", "Doubt": "empty" }]), unbacked),
        (json!([{}]), ""),
        (json!([{ "Doubt": "empty" }]), "backup-shrunk: the last backup of db.1 is empty"),
        (json!([{ "Doubt": "empty" }, { "SucceededMs": 1 }]), ""),
        (
            json!([{ "UncoveredNames": ["share"] }]),
            "backup-incomplete: the backup of db lacks the volume share",
        ),
        (
            json!([{ "StrayPaths": ["/data/pg"] }]),
            "backup-incomplete: the backup of db lacks the anonymous volume at /data/pg",
        ),
        (
            json!([{ "UncoveredNames": ["/no/longer/mounted"], "StrayPaths": ["/spool"] }]),
            "the data of db (/spool) gets no backup while it is in no named volume; for a folder of a Compose project, \
             the label swarm.deploy.upload makes one",
        ),
        (
            json!([{ "Sizes": [{ "Target": "/data" }] }]),
            "the last backup of db (/data) is empty; if there should be files by now, check that the service writes \
             them there, and back it up again",
        ),
    ] {
        assert_eq!(said(&json!({}), &backups), expect, "{backups}");
    }
}

#[test]
fn labels_silence_what_the_user_knows() {
    assert_eq!(said(&json!({ "swarm.backup": "off" }), &json!([])), "");
    let ignoring = json!({ "swarm.status.ignore": "backup-incomplete" });
    assert_eq!(said(&ignoring, &json!([{ "UncoveredNames": ["share"] }])), "");
}

/// A swarm with a repository, in which `db` waits for a node that is in this state.
fn without_its_node(state: &str, is_held: bool, job_labels: &Value) -> Report {
    let mounts = json!([{ "Type": "volume", "Source": "data" }]);
    let spec = json!({
        "Name": "db", "Mode": { "Replicated": { "Replicas": 1 } },
        "TaskTemplate": { "ContainerSpec": { "Mounts": mounts } },
    });
    let job =
        json!({ "ID": "j", "JobStatus": {}, "Spec": { "Name": "load", "Labels": job_labels } });
    let status = json!({ "State": "pending", "Err": "waiting for node a" });
    let mut snapshot = snapshot(&json!({
        "nodes": [{ "ID": "a", "Status": { "State": state } }],
        "services": [{ "ID": "s", "Spec": spec }, job],
        "tasks": [{ "ServiceID": "s", "Slot": 1, "DesiredState": "running", "Status": status }],
        "slots": [{ "ServiceId": "s", "Slot": 1, "NodeId": "a" }],
    }));
    let observations = snapshot.lists.as_mut().and_then(|it| it.observations.as_mut());
    observations.expect("observations").repository = Some(parsed(json!({ "IsHeld": is_held })));
    Report::of(&snapshot)
}

fn commands(report: &Report, kind: Kind) -> String {
    let findings = report.findings.iter().filter(|it| it.kind == kind);
    findings.flat_map(|it| &it.remedies).map(|it| it.command.clone() + "\n").collect()
}

#[test]
fn a_restored_swarm_is_offered_its_backups() {
    for (state, is_offered) in [("unknown", true), ("ready", false)] {
        let report = without_its_node(state, true, &json!({}));
        assert_eq!(report.notes, [""; 0]);
        assert_eq!(commands(&report, Kind::BackupsHeld).contains("volume recover"), is_offered);
    }
}

#[test]
fn only_a_users_own_restore_job_is_advised() {
    let advice = |labels| commands(&without_its_node("down", false, &labels), Kind::WaitingForData);
    assert!(advice(json!({ "swarm.volumes.restore": "db" })).contains("--force load"));
    let internal = advice(json!({ "swarm.volumes.restore": "db", "swarm.repository": "restore" }));
    assert!(internal.contains("swarm volume recover") && !internal.contains("load"), "{internal}");
}
