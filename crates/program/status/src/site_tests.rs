//! What lies behind a failing site, ambiguous names, and jobs that complain.

use serde_json::{Value, json};

use crate::finding::Kind::{self, *};
use crate::tests::{ago, parsed, snapshot};
use crate::{Report, Snapshot};

/// It is on the network `net`. A name with `_` has a stack, and its short form as an alias.
fn service(name: &str, variable: &str) -> Value {
    let (stack, alias) = name.split_once('_').unwrap_or(("", name));
    json!({
        "ID": name, "CreatedAt": ago(9000), "UpdatedAt": ago(9000),
        "Endpoint": { "VirtualIPs": [{ "NetworkID": "net", "Addr": format!("10.0.0.{}/24", name.len()) }] },
        "Spec": {
            "Name": name, "Labels": { "com.docker.stack.namespace": stack }, "Mode": { "Replicated": { "Replicas": 1 } },
            "TaskTemplate": { "ContainerSpec": { "Env": [variable] }, "Networks": [{ "Target": "net", "Aliases": [alias] }] },
        },
    })
}

fn swarm(services: &[Value], peers: &Value) -> Snapshot {
    let tasks = services.iter().map(|it| {
        json!({ "ID": "t", "ServiceID": it["ID"], "NodeID": "a", "CreatedAt": it["CreatedAt"], "DesiredState": "running", "Status": { "State": "running" } })
    });
    let node = json!({ "ID": "a", "Status": { "State": "ready" }, "Report": { "Resources": { "Peers": peers } } });
    let networks = json!([{ "Id": "own", "Name": "a_default" }]);
    snapshot(
        &json!({ "nodes": [node], "services": services, "tasks": tasks.collect::<Value>(), "networks": networks }),
    )
}

/// The site `shop` uses `db`, which has the address 10.0.0.2.
fn shop() -> Value {
    let mut shop = service("shop", "URL=postgres://db/shop");
    shop["Spec"]["Labels"]["swarm.http"] = json!("a.test");
    shop
}

fn with_site(others: &[Value], peers: &Value, trouble: &Value) -> Snapshot {
    with_trouble(&[&[shop()], others].concat(), peers, trouble)
}

/// The site of the service `shop` has this trouble.
fn with_trouble(services: &[Value], peers: &Value, trouble: &Value) -> Snapshot {
    let mut snapshot = swarm(services, peers);
    let route = json!({ "Name": "a.test", "ServiceName": "shop", "ServiceId": "shop", "Tls": "off", "Trouble": trouble });
    let observations = snapshot.lists.as_mut().and_then(|it| it.observations.as_mut());
    observations.expect("observations").routes = vec![parsed(route)];
    snapshot
}

fn text(snapshot: &Snapshot, kind: Kind) -> String {
    Report::of(snapshot)
        .findings
        .iter()
        .filter(|it| it.kind == kind)
        .map(ToString::to_string)
        .collect()
}

#[test]
fn a_failing_site_names_what_is_behind_it_and_nothing_else() {
    let mut db = service("db", "SECRET=new");
    db["PreviousSpec"] = service("db", "SECRET=old")["Spec"].take();
    db["UpdatedAt"] = json!(ago(100));
    let mut job = service("migrate", "PGHOST=db");
    job["CreatedAt"] = json!(ago(70));
    job["JobStatus"] = json!({});
    job["Spec"]["Mode"] = json!({ "ReplicatedJob": {} });
    let mut stranger = service("stranger", "A=b");
    stranger["CreatedAt"] = json!(ago(70));
    let peers = json!([
        { "ServiceId": "indexer", "Address": "10.0.0.2:5432", "Open": 17 },
        { "ServiceId": "shop", "Address": "10.0.0.2:5432", "Open": 2 },
        { "ServiceId": "shop", "Address": "192.0.2.7:443", "Unanswered": 3 },
    ]);
    let trouble = json!({
        "Outcomes": { "Errors": 9 }, "Status": 500, "FirstAgeMs": 60_000, "Output": "no slot",
        "RelatedOutput": { "db": "too many", "stranger": "hello" },
    });
    let shown = text(
        &with_site(&[db, job, service("indexer", "A=b"), stranger], &peers, &trouble),
        RouteFailing,
    );
    for part in [
        "indexer holds 17 of the 19",
        "--force indexer",
        "to 192.0.2.7:443 get no answer",
        "the job migrate, which uses db too, has been running for 70 seconds",
        "db was updated (variable SECRET), and migrate was created",
        "| db: too many\n    | shop: no slot",
    ] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    assert!(!shown.contains("stranger") && !shown.contains("=new"), "{shown}");
}

#[test]
fn a_failover_behind_a_site_is_a_better_suspect_than_its_last_release() {
    let trouble = json!({ "Outcomes": { "Errors": 9 }, "Status": 500, "FirstAgeMs": 60_000 });
    for (failover_age_ms, is_cause) in [(30_000, true), (90_000, true), (3_600_000, false)] {
        let mut shop = shop();
        shop["PreviousSpec"] = service("shop", "A=b")["Spec"].take();
        shop["UpdateStatus"] = json!({ "State": "completed", "StartedAt": ago(600) });
        let mut snapshot = with_trouble(&[shop, service("db", "A=b")], &json!([]), &trouble);
        let observations = snapshot.lists.as_mut().and_then(|it| it.observations.as_mut());
        let observations = observations.expect("observations");
        let switched_ms = observations.clock_ms - failover_age_ms;
        let failover = json!({ "SwitchedMs": switched_ms, "LostHostname": "b", "Hostname": "a" });
        let standby = json!({ "Slot": "db.1", "ServiceId": "db", "Failover": failover });
        observations.standbys.push(parsed(standby));

        let shown = text(&snapshot, RouteFailing);
        assert_eq!(shown.contains("db.1 has failed over from b to a"), is_cause, "{shown}");
        assert_eq!(shown.contains("rollback"), !is_cause, "{shown}");
    }
}

#[test]
fn a_lost_node_behind_a_site_is_a_better_suspect_than_its_last_release() {
    let trouble = json!({ "Outcomes": { "Errors": 9 }, "Status": 500, "FirstAgeMs": 60_000 });
    // The node `b` is lost. It has the data of a service, or still runs its task and is only silent so far.
    for (owner, is_silent, is_cause) in
        [("db", false, true), ("db", true, true), ("other", false, false), ("other", true, false)]
    {
        let mut shop = shop();
        shop["PreviousSpec"] = service("shop", "A=b")["Spec"].take();
        shop["UpdateStatus"] = json!({ "State": "completed", "StartedAt": ago(600) });
        let services = [shop, service("db", "A=b"), service("other", "A=b")];
        let mut snapshot = with_trouble(&services, &json!([]), &trouble);
        let lists = snapshot.lists.as_mut().expect("lists");
        let observations = lists.observations.as_mut().expect("observations");
        if is_silent {
            let report = json!({ "SilentPeers": [{ "NodeId": "b", "Number": 1 }] });
            observations.nodes[0].report = Some(parsed(report));
            let task = lists.tasks.iter_mut().find(|task| task.service_id.0 == owner);
            task.expect("a task").node_id.0 = "b".to_owned();
        } else {
            let slot = json!({ "ServiceId": owner, "Slot": 1, "NodeId": "b" });
            observations.slots.push(parsed(slot));
        }

        let shown = text(&snapshot, RouteFailing);
        assert_eq!(shown.contains("rollback"), !is_cause, "{owner}, {is_silent}: {shown}");
    }
}

#[test]
fn a_status_of_the_service_itself_has_its_own_advice() {
    for (outcome, status, part, lacking) in [
        ("Errors", 301, "redirects in a loop", "--force"),
        ("Errors", 403, "turns its visitors away", "--force"),
        ("Errors", 503, "maintenance mode", "proxy's 503"),
        ("Refused", 0, "the proxy's 503", "maintenance"),
    ] {
        let trouble = json!({ "Outcomes": { outcome: 9 }, "Status": status });
        let shown = text(&with_site(&[], &json!([]), &trouble), RouteFailing);
        assert!(shown.contains(part) && !shown.contains(lacking), "{shown}");
    }
}

#[test]
fn a_site_without_a_ready_task_has_one_finding() {
    let mut snapshot = with_site(&[], &json!([]), &json!({ "Outcomes": { "Refused": 9 } }));
    let lists = snapshot.lists.as_mut().expect("lists");
    lists.tasks[0].status.err = "not ready: nothing listens on port 80".to_owned();
    let dead = json!({ "DeadPorts": [{ "TaskId": "t", "Protocol": "tcp", "TargetPort": 80, "Listeners": ["127.0.0.1:80"] }] });
    lists.observations.as_mut().expect("observations").nodes[0].report = Some(parsed(dead));
    let findings = Report::of(&snapshot).findings;
    assert_eq!(Vec::from_iter(findings.iter().map(|it| it.kind)), [TasksNotReady], "{findings:?}");
    assert!(findings[0].reason.contains("loopback") && findings[0].reason.contains("a.test"));
}

#[test]
fn a_shared_name_counts_only_for_those_who_use_it_as_a_host() {
    for (variable, has_own_network, is_ambiguous) in [
        ("DB_HOST=db", false, true),
        ("URL=postgres://u:p@db/x", false, true),
        ("CACHE=db:6379", false, true),
        ("DB_HOST=db", true, false),
        ("DB_HOST=a_db", false, false),
        ("DB_HOST=db.example.org", false, false),
        ("DB_NAME=db", false, false),
        ("URL=postgres://db:1234@a_db/db", false, false),
    ] {
        let mut services = ["a_web", "a_db", "b_web", "b_db"]
            .map(|name| service(name, if name == "a_web" { variable } else { "URL=http://x" }));
        for service in services.iter_mut().take(if has_own_network { 2 } else { 0 }) {
            let networks = &mut service["Spec"]["TaskTemplate"]["Networks"];
            *networks =
                json!([networks[0], { "Target": "own", "Aliases": networks[0]["Aliases"] }]);
        }
        let shown = text(&swarm(&services, &json!([])), AmbiguousName);
        assert_eq!(
            shown.matches("WARNING").count(),
            usize::from(is_ambiguous),
            "{variable}: {shown}"
        );
        assert_eq!(shown.contains("VARIABLE=a_db a_web"), is_ambiguous);
    }
}

#[test]
fn a_job_that_begins_to_complain_is_a_finding_and_one_that_always_does_is_a_note() {
    let log = "a\nb\nc\nd\ne";
    for (runs, findings, notes) in [
        (["", "", "no db 1", "no db 2"], 1, 0),
        (["", "", "", "no db"], 0, 1),
        (["no db"; 4], 0, 1),
        (["no db", "", "no db", "no db"], 0, 1),
        (["", "no db", "no db", ""], 0, 0),
        ([log; 4], 0, 0),
    ] {
        let job =
            json!({ "Spec": { "Name": "dump" }, "JobStatus": { "JobIteration": { "Index": 3 } } });
        let tasks = runs.iter().enumerate().map(|(index, output)| {
            json!({ "JobIteration": { "Index": index }, "Status": { "State": "complete", "Reason": { "Output": output } } })
        });
        let report =
            Report::of(&snapshot(&json!({ "services": [job], "tasks": tasks.collect::<Value>() })));
        assert_eq!((report.findings.len(), report.notes.len()), (findings, notes), "{runs:?}");
    }
}
