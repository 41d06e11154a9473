//! What a report says about the contents of backups, and about data without one.

use serde_json::{Value, json};

use crate::Report;
use crate::tests::{parsed, snapshot};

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
        let sizes = json!([{ "Name": "data", "Target": "/data" }]);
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
            json!([{ "UncoveredNames": ["/srv"], "StrayPaths": ["/spool"] }]),
            "the data of db (/spool, /srv) has no backup, since it is in no named volume",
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
