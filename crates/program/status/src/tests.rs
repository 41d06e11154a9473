//! Findings for states that take long to reach in a real swarm.

use std::time::{Duration, UNIX_EPOCH};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarm_base::log::rfc3339;
use swarm_client::CertificateExpiry;

use crate::finding::Kind::{self, *};
use crate::snapshot::Lists;
use crate::{Health, Report, Snapshot};

const NOW: u64 = 1_800_000_000;
const MILLISECOND: u64 = 1_000_000;

pub(crate) fn ago(seconds: u64) -> String {
    rfc3339(UNIX_EPOCH + Duration::from_secs(NOW - seconds))
}

pub(crate) fn parsed<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("an object of the API")
}

pub(crate) fn snapshot(lists: &Value) -> Snapshot {
    let list = |name| lists.get(name).cloned().unwrap_or(json!([]));
    let nodes: Vec<Value> = parsed(list("nodes"));
    let reports = nodes.iter().map(|node| {
        let offset = node["Offset"].as_i64().unwrap_or(0);
        json!({ "NodeId": node["ID"].as_str().unwrap_or(""), "Report": node["Report"], "ClockOffsetMs": offset })
    });
    let observations = json!({ "ClockMs": NOW * 1000, "Nodes": reports.collect::<Value>(), "Slots": list("slots") });
    Snapshot {
        info: parsed(json!({ "SystemTime": ago(0), "Swarm": { "Warnings": null } })),
        expiry: CertificateExpiry::default(),
        lists: Some(Lists {
            nodes: parsed(list("nodes")),
            services: parsed(list("services")),
            tasks: parsed(list("tasks")),
            networks: parsed(list("networks")),
            volumes: parsed(list("volumes")),
            observations: Some(parsed(observations)),
        }),
    }
}

pub(crate) fn kinds(lists: &Value) -> Vec<Kind> {
    Report::of(&snapshot(lists)).findings.iter().map(|finding| finding.kind).collect()
}

pub(crate) fn service() -> Value {
    json!({ "UpdatedAt": ago(9000), "Spec": { "Name": "web", "Mode": { "Replicated": { "Replicas": 1 } } } })
}

/// Each task of the slot is `STATE AGE [ERROR]`, with commas between them.
pub(crate) fn slot(service: &Value, history: &str) -> Value {
    let tasks = history.split(", ").map(|task| {
        let words: Vec<_> = task.splitn(3, ' ').collect();
        let at = ago(words[1].parse().expect("an age"));
        let status = json!({ "State": words[0], "Err": words.get(2) });
        json!({ "CreatedAt": at, "UpdatedAt": at, "DesiredState": "running", "Status": status })
    });
    json!({ "services": [service], "tasks": tasks.collect::<Value>() })
}

#[test]
fn the_history_of_a_slot_decides_its_finding() {
    for (history, expected) in [
        ("running 5", None),
        ("preparing 100", None),
        ("preparing 130", Some(TasksWaiting)),
        ("pending 1 no suitable node", Some(TasksWaiting)),
        ("pending 1 waiting for node a", Some(WaitingForData)),
        ("running 1 starts on an empty volume", Some(EmptyVolume)),
        ("running 9 not ready: 503", Some(TasksNotReady)),
        ("ready 1, failed 2", Some(TasksFailing)),
        ("running 1, failed 2", None),
        ("running 1, failed 2, failed 500", Some(TasksFailing)),
        ("running 1, failed 2, failed 700", None),
        ("running 1, shutdown 2, failed 3, failed 4", None),
        ("ready 1, complete 2, complete 8", Some(TasksFailing)),
        ("ready 900, complete 901, complete 4500", None),
        ("running 40, failed 41, failed 46", None),
        ("running 1, rejected 2, rejected 8", None),
        ("ready 1, failed 2 the machine was shut down", None),
        ("running 1, failed 2, failed 3600, failed 7200", Some(TasksFailing)),
        ("starting 9 not ready: 503", None),
        ("starting 30 not ready: 503", Some(TasksNotReady)),
        ("starting 9 not healthy yet: its health check fails", None),
        ("starting 30 not healthy yet: its health check fails", Some(TasksWaiting)),
        (
            "running 1, failed 2 the machine was shut down, failed 90 the machine was shut down",
            None,
        ),
        ("running 1, failed 2 the machine was shut down, failed 60, failed 70", Some(TasksFailing)),
        ("failed 5000", Some(TasksFailing)),
        ("complete 5000, failed 5001", None),
        ("shutdown 5000", Some(NoTasks)),
    ] {
        assert_eq!(kinds(&slot(&service(), history)), expected.as_slice(), "{history}");
    }
}

#[test]
fn a_failed_job_of_a_deployment_is_not_run_alone() {
    for (labels, expect) in
        [(json!({}), "--force"), (json!({ "swarm.rerun": "on-change" }), "swarm deploy")]
    {
        let spec = json!({ "Name": "migrate", "Labels": labels, "Mode": { "ReplicatedJob": {} } });
        let mut lists = slot(&json!({ "Spec": spec, "JobStatus": {} }), "failed 5000");
        lists["tasks"][0]["DesiredState"] = json!("shutdown");
        let remedies = format!("{:?}", Report::of(&snapshot(&lists)).findings[0].remedies);
        for command in ["--force", "swarm deploy"] {
            assert_eq!(remedies.contains(command), command == expect, "{remedies}");
        }
    }
}

#[test]
fn a_patient_task_is_not_advised_to_take_more_time() {
    let mut lists = slot(&service(), "starting 9000 not healthy yet");
    lists["tasks"][0]["Status"]["Reason"] = json!({ "Kind": "unhealthy", "Output": "importing" });
    let finding = Report::of(&snapshot(&lists)).findings.remove(0);
    assert!(finding.problem.ends_with("waiting to pass the health check"), "{finding:?}");
    assert_eq!(finding.output, "importing");
    assert!(!finding.is_tentative);
    assert!(!format!("{:?}", finding.remedies).contains("start-period"), "{finding:?}");
}

#[test]
fn a_task_without_its_build_is_reported_at_once() {
    for (state, reason, kind, advice) in [
        ("preparing", "missing_build", TasksWaiting, "build it again"),
        ("rejected", "missing_image", TasksFailing, "build it again"),
        ("running", "missing_build", OtherImage, "one version"),
    ] {
        let mut lists = slot(&service(), &format!("{state} 11 no node has the service's build"));
        lists["tasks"][0]["Status"]["Reason"] = json!({ "Kind": reason });
        let findings = Report::of(&snapshot(&lists)).findings;
        let [finding] = &findings[..] else { panic!("{findings:?}") };
        assert_eq!((finding.kind, finding.is_tentative), (kind, false));
        assert!(finding.remedies[0].purpose.contains(advice), "{finding:?}");
    }
}

#[test]
fn a_slot_without_its_node_is_led_to_a_finished_restore_first() {
    let purposes = |state: &str, node: &str| -> Vec<String> {
        let waits = "pending 1 waiting for node a: the node was removed";
        let mut lists = slot(&service(), waits);
        let spec = json!({ "Name": "restore", "Labels": { "swarm.volumes.restore": "web" } });
        let job = json!({ "ID": "job", "Spec": spec, "JobStatus": {} });
        let status = json!({ "State": state });
        let run =
            json!({ "ServiceID": "job", "NodeID": "b", "UpdatedAt": ago(5), "Status": status });
        lists["nodes"] = json!([{ "ID": "b", "Status": { "State": node } }]);
        lists["services"] = json!([service(), job]);
        lists["tasks"] = json!([lists["tasks"][0], run]);
        let findings = Report::of(&snapshot(&lists)).findings;
        let waiting = findings.into_iter().find(|it| it.kind == WaitingForData).expect("a finding");
        waiting.remedies.into_iter().map(|it| it.purpose).collect()
    };
    let finished = purposes("complete", "ready");
    assert!(finished[0].ends_with(&format!("the copy restored at {}", ago(5))), "{finished:?}");
    assert!(finished[1].starts_with("to restore a backup"), "{finished:?}");
    assert!(finished[2].contains("join again"), "{finished:?}");
    assert_eq!(purposes("failed", "ready"), finished[1..]);
    assert_eq!(purposes("complete", "down"), finished[1..]);
}

#[test]
fn an_update_or_a_new_run_of_a_job_clears_earlier_failures() {
    for (key, value) in [
        ("UpdateStatus", json!({ "State": "completed", "StartedAt": ago(9) })),
        ("JobStatus", json!({ "JobIteration": { "Index": 1 } })),
    ] {
        let mut service = service();
        service[key] = value;
        assert_eq!(kinds(&slot(&service, "running 5, failed 10, failed 20")), []);
    }
}

#[test]
fn a_rejected_task_is_given_up_only_once_it_is_shut_down() {
    for (desired, expected) in [("ready", "can't start"), ("shutdown", "won't be restarted")] {
        let mut lists = slot(&service(), "rejected 1 No such image");
        lists["tasks"][0]["DesiredState"] = json!(desired);
        assert!(Report::of(&snapshot(&lists)).findings[0].problem.ends_with(expected));
    }
}

#[test]
fn a_copy_that_a_slot_has_left_behind_counts_if_it_was_written() {
    for (copy, was_empty, expected) in [
        (json!({ "Name": "data" }), true, Some(EmptyVolume)),
        (json!({ "Name": "data" }), false, Some(StaleVolume)),
        (json!({ "Name": "data", "IsUnwritten": true }), true, Some(EmptyVolume)),
        (json!({ "Name": "data", "IsUnwritten": true }), false, None),
        (json!({ "Name": "data", "IsEmpty": true }), true, None),
        (json!({ "Name": "data", "HasOptions": true }), false, None),
        (json!({ "Name": "other" }), true, None),
    ] {
        let mut service = service();
        service["Spec"]["TaskTemplate"] =
            json!({ "ContainerSpec": { "Mounts": [{ "Source": "data" }] } });
        let mut lists = slot(&service, "running 9");
        lists["nodes"] = json!([{ "ID": "$(x)", "Report": { "Volumes": [copy] } }]);
        let empty = Vec::from_iter(was_empty.then_some("data"));
        lists["slots"] =
            json!([{ "VolumeNames": ["data"], "EarlierHostnames": ["$(x)"], "EmptyNames": empty }]);
        assert_eq!(kinds(&lists), expected.as_slice(), "{copy} {was_empty}");
        assert_eq!(
            Report::of(&snapshot(&lists)).to_string().contains("'node.hostname==$(x)'"),
            expected.is_some()
        );
    }
}

fn subjects(nodes: &Value) -> String {
    Report::of(&snapshot(&json!({ "nodes": nodes })))
        .findings
        .into_iter()
        .map(|it| it.subject)
        .collect()
}

#[test]
fn the_wrong_clock_is_the_one_that_differs_from_most() {
    for (seconds, expected) in
        [(&[0, 20][..], ""), (&[0, 90], "1"), (&[0, -90], "1"), (&[0, 90, 91], "0")]
    {
        let nodes = seconds
            .iter()
            .enumerate()
            .map(|(id, offset)| json!({ "ID": id.to_string(), "Offset": offset * 1000 }));
        assert_eq!(subjects(&nodes.collect()), expected, "{seconds:?}");
    }
}

#[test]
fn a_program_that_runs_periodically_does_not_crash() {
    let mut service = service();
    service["Spec"]["TaskTemplate"] = json!({ "RestartPolicy": { "Delay": 30_000 * MILLISECOND } });
    assert_eq!(kinds(&slot(&service, "ready 1, complete 2, complete 35")), []);
    assert_eq!(kinds(&slot(&service, "ready 1, failed 2, complete 35")), [TasksFailing]);
}

#[test]
fn one_firewall_makes_one_finding() {
    let node = |id, silent| json!({ "ID": id, "Report": { "SilentPeers": [{ "NodeId": silent, "Number": 1 }] } });
    assert_eq!(subjects(&json!([node("a", "b"), node("b", "a"), node("c", "a")])), "a");
}

#[test]
fn links_are_explained_by_their_cause() {
    let silent = |encrypted, own_nat, other_nat| {
        json!({ "SilentPeers": [{ "NodeId": "b", "Number": 2, "Port": 4790, "IsEncrypted": encrypted,
            "IsReporterBehindNat": own_nat, "IsBehindNat": other_nat }] })
    };
    let readable = |number, is_older, port| json!({ "ReadableLinks": [{ "NodeId": "b", "Number": number, "IsOlder": is_older, "AwaitedPort": port }] });
    for (setting, report, expect, has_ufw) in [
        ("public", silent(true, true, true), "joined with private addresses", false),
        ("public", silent(true, true, false), "UDP port 4790 of b", true),
        ("public", silent(true, false, true), "UDP port 4790 of a", true),
        ("unset", silent(false, false, true), "swarm network encrypt public", false),
        ("unset", readable(2, false, 0), "swarm network encrypt public", false),
        ("public", readable(2, true, 0), "an older version", false),
        ("public", readable(0, false, 0), "on the links to b; Docker Engine", false),
        ("none", readable(2, false, 4790), "until WireGuard answers on UDP port 4790", true),
        ("none", readable(2, false, 0), "The swarm is healthy", false),
        ("none", readable(2, false, 0), "public links between a and b, as chosen", false),
    ] {
        let node =
            |id, report| json!({ "ID": id, "Description": { "Hostname": id }, "Report": report });
        let mut snapshot = snapshot(&json!({ "nodes": [node("a", report), node("b", json!({}))] }));
        let observations = snapshot.lists.iter_mut().flat_map(|it| &mut it.observations);
        observations.for_each(|it| it.link_encryption = setting.to_owned());
        let text =
            Report::of(&snapshot).to_string().split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains(expect) && text.contains("ufw") == has_ufw, "{text}");
    }
}

#[test]
fn a_link_that_waits_for_a_node_that_is_down_blames_no_firewall() {
    let link = json!({ "NodeId": "b", "Number": 2, "AwaitedPort": 4790 });
    let nodes = json!([{ "ID": "a", "Report": { "ReadableLinks": [link] } }, { "ID": "b", "Status": { "State": "down" } }]);
    let text = Report::of(&snapshot(&json!({ "nodes": nodes }))).to_string();
    assert!(text.contains("switches when the node returns") && !text.contains("ufw"), "{text}");
}

#[test]
fn links_are_named_in_pairs() {
    use crate::finding::between;
    assert_eq!(between([["c", "a"], ["a", "c"], ["c", "b"]]), "between a and c, between b and c");
    let many = between(["b", "c", "d", "e", "f"].map(|other| ["a", other]));
    assert!(many.ends_with("between a and d, and 2 more pairs"), "{many}");
}

#[test]
fn nodes_with_different_ip_versions_blame_no_firewall() {
    let node = |id, silent, address| json!({ "ID": id, "Report": { "SilentPeers": [{ "NodeId": silent, "Number": 1, "Address": address }] } });
    let nodes = [node("a", "b", "192.0.2.2"), node("b", "a", "2001:db8::1")];
    let text = Report::of(&snapshot(&json!({ "nodes": nodes }))).to_string();
    assert!(text.contains("IPv4 on b and IPv6 on a") && !text.contains("ufw"), "{text}");
}

#[test]
fn a_promotion_is_stuck_after_half_a_minute() {
    for (age, state, member, expected) in [
        (10, "ready", Value::Null, None),
        (40, "ready", Value::Null, Some(PromotionStuck)),
        (40, "ready", json!({ "Leader": true }), None),
        (40, "down", Value::Null, Some(NodeDown)),
    ] {
        let node = json!({
            "UpdatedAt": ago(age), "Spec": { "Role": "manager" }, "Status": { "State": state }, "ManagerStatus": member,
        });
        assert_eq!(kinds(&json!({ "nodes": [node] })), expected.as_slice(), "{node}");
    }
}

#[test]
fn a_node_that_was_shut_down_has_five_minutes_to_return() {
    for (message, age, expected) in [
        ("the machine was shut down", 200, true),
        ("the machine was shut down", 400, false),
        ("heartbeat failure", 1, false),
    ] {
        let nodes =
            json!([{ "UpdatedAt": ago(age), "Status": { "State": "down", "Message": message } }]);
        assert_eq!(
            Report::of(&snapshot(&json!({ "nodes": nodes }))).findings[0].is_tentative,
            expected
        );
    }
}

#[test]
fn a_service_without_a_sound_task_is_critical() {
    for history in ["running 9 not ready: 503", "running 1, failed 2, failed 8"] {
        assert_eq!(Report::of(&snapshot(&slot(&service(), history))).health, Health::Critical);
    }
}

#[test]
fn an_update_is_stuck_five_minutes_after_its_delay() {
    let mut service = service();
    service["UpdateStatus"] = json!({ "State": "updating" });
    service["Spec"]["UpdateConfig"] = json!({ "Delay": 600_000_000_000_u64 });
    assert_eq!(kinds(&slot(&service, "running 890")), []);
    assert_eq!(kinds(&slot(&service, "running 910")), [UpdateStuck]);
}

#[test]
fn the_quorum_is_critical_when_losses_have_left_no_spare_manager() {
    use Health::{Critical, Healthy, Warning};
    for (count, lost, expected) in [
        (1, 0, Healthy),
        (2, 0, Warning),
        (4, 0, Healthy),
        (4, 1, Critical),
        (5, 1, Warning),
        (5, 2, Critical),
    ] {
        let states = (0..count).map(|index| if index < lost { "unreachable" } else { "reachable" });
        let nodes: Value =
            states.map(|it| json!({ "ManagerStatus": { "Reachability": it } })).collect();
        assert_eq!(
            Report::of(&snapshot(&json!({ "nodes": nodes }))).health,
            expected,
            "{lost} of {count}"
        );
    }
}

#[test]
fn a_manager_that_is_down_is_named_as_any_node_is() {
    for (availability, expected) in
        [("active", &[Kind::Quorum, Kind::NodeDown][..]), ("drain", &[Kind::Quorum])]
    {
        let lost = json!({
            "Spec": { "Role": "manager", "Availability": availability }, "Status": { "State": "down" },
            "ManagerStatus": { "Reachability": "unreachable" },
        });
        let other = json!({ "ManagerStatus": { "Reachability": "reachable" } });
        assert_eq!(kinds(&json!({ "nodes": [lost, other, other] })), expected);
    }
}

/// The report for manager `m` with these measurements, and a worker `w` at this distance in milliseconds.
fn timed(mut manager: Value, worker_round_trip: u64) -> Report {
    manager["NodeID"] = json!("m");
    let nodes = json!([{ "ID": "m", "ManagerStatus": {} }, { "ID": "w" }]);
    let worker = json!({ "NodeID": "w", "RoundTrip": worker_round_trip * MILLISECOND, "Timeout": 3800 * MILLISECOND });
    let timing = json!({ "ElectionTimeout": 720 * MILLISECOND, "Managers": [manager], "FarthestNode": worker });
    let mut snapshot = snapshot(&json!({ "nodes": nodes }));
    snapshot.info.swarm.timing = Some(parsed(timing));
    Report::of(&snapshot)
}

#[test]
fn only_conditions_beyond_the_stated_ones_are_findings() {
    for (manager, worker, expected) in [
        (json!({ "RoundTrip": 310 * MILLISECOND, "SlowRoundTrip": 900 * MILLISECOND }), 310, None),
        (json!({ "FlushTime": 200 * MILLISECOND }), 0, None),
        (
            json!({ "RoundTrip": 400 * MILLISECOND, "SlowRoundTrip": 2000 * MILLISECOND }),
            0,
            Some(SlowLink),
        ),
        (json!({ "SlowRoundTrip": 2000 * MILLISECOND }), 0, Some(SlowLink)),
        (json!({}), 400, Some(SlowLink)),
        (json!({ "FlushTime": 1500 * MILLISECOND }), 0, Some(SlowDisk)),
        (json!({ "DiskStuck": true }), 0, Some(SlowDisk)),
    ] {
        let findings = timed(manager.clone(), worker).findings;
        let kinds: Vec<Kind> = findings.iter().map(|finding| finding.kind).collect();
        assert_eq!(kinds, Vec::from_iter(expected), "{manager}, worker at {worker} ms");
    }
}

#[test]
fn the_report_shows_the_delays_and_the_limits() {
    let text =
        timed(json!({ "RoundTrip": 80 * MILLISECOND, "FlushTime": 300_000 }), 81).to_string();
    let expected = "Delays:   the longest are 80 ms to a manager and back, 81 ms to a node and back, and 0.3 ms for a disk flush\n\
        Limits:   a silent leader is replaced after 720 ms, and the farthest node is down after 3.8 s of silence\n";
    assert!(text.ends_with(expected), "{text}");
}

#[test]
fn the_report_has_no_values_for_nodes_until_one_has_registered() {
    let mut snapshot = snapshot(&json!({}));
    snapshot.info.swarm.timing = Some(parsed(json!({ "ElectionTimeout": 400 * MILLISECOND })));
    let text = Report::of(&snapshot).to_string();
    let expected = "Delays:   the longest are 0.0 ms to a manager and back and 0.0 ms for a disk flush\n\
        Limits:   a silent leader is replaced after 400 ms\n";
    assert!(text.ends_with(expected), "{text}");
}

#[test]
fn a_swarm_is_only_healthy_so_far_while_a_node_is_unknown() {
    for (state, expected) in [
        ("ready", "The swarm is healthy."),
        ("down", "The swarm is healthy."),
        ("unknown", "The swarm is healthy so far, but not all nodes have reported to the leader."),
    ] {
        let node = json!({ "Spec": { "Availability": "drain" }, "Status": { "State": state } });
        let text = Report::of(&snapshot(&json!({ "nodes": [node] }))).to_string();
        assert_eq!(text.lines().next(), Some(expected), "{state}");
    }
}

#[test]
fn the_only_manager_is_not_advised_to_replace_itself() {
    for (ids, is_advised) in [(&["m"][..], false), (&["m", "n", "o"], true)] {
        let nodes: Value = ids.iter().map(|id| json!({ "ID": id, "ManagerStatus": {} })).collect();
        let mut snapshot = snapshot(&json!({ "nodes": nodes }));
        let timing = json!({ "Managers": [{ "NodeID": "m", "DiskStuck": true }] });
        snapshot.info.swarm.timing = Some(parsed(timing));
        let text = Report::of(&snapshot).to_string();
        assert!(text.contains("journalctl -k"), "{text}");
        assert_eq!(text.contains("docker node promote"), is_advised, "{text}");
    }
}

#[test]
fn a_certificate_is_named_a_month_before_its_end() {
    for (days, expected) in [(31, Health::Healthy), (29, Health::Warning), (0, Health::Critical)] {
        let mut snapshot = snapshot(&json!({}));
        snapshot.expiry.server = Some(UNIX_EPOCH + Duration::from_secs(NOW + days * 86_400));
        assert_eq!(Report::of(&snapshot).health, expected);
    }
}

#[test]
fn nodes_that_get_no_new_certificate_share_a_finding() {
    let node = |state: &str, error: &str| json!({ "Status": { "State": state }, "CertificateRenewal": { "Err": error } });
    let nodes = [node("ready", ""), node("ready", "policy violation"), node("unknown", "")];
    assert_eq!(kinds(&json!({ "nodes": [nodes[0]] })), [], "a request is under way");
    let findings = Report::of(&snapshot(&json!({ "nodes": nodes }))).findings;
    let [finding] = &findings[..] else { panic!("{findings:?}") };
    assert!(finding.problem.starts_with("2 nodes can't get a new certificate"), "{finding:?}");
    assert_eq!(finding.reason, "policy violation");
}

#[test]
fn many_lost_nodes_are_abridged_and_their_names_stay_text() {
    let node = json!({ "ID": "$(x)", "Description": { "Hostname": "a\n\u{1b}[2J" }, "Status": { "State": "down" } });
    let mut nodes = vec![node; 13];
    nodes[0]["Spec"] = json!({ "Availability": "drain" });
    let text = Report::of(&snapshot(&json!({ "nodes": nodes }))).to_string();
    assert_eq!(text.matches("WARNING: node a??[2J is down\n").count(), 10, "{text}");
    assert!(text.contains("docker node rm '$(x)'\n") && text.contains("and 2 more"), "{text}");
}

#[test]
fn a_disk_is_described_by_what_it_lacks() {
    let volume =
        json!({ "Kind": "volume", "Name": "a'; reboot", "Bytes": 3_u64 << 30, "Inodes": 900 });
    let builds = json!({ "Kind": "images", "Name": "shop", "Unbounded": true });
    for (disk, expected) in [
        (json!({ "Level": "exhausted" }), "CRITICAL: the disk of node n is full\n"),
        (
            json!({ "Level": "filling", "SecondsUntilFull": 108_000 }),
            "will be full in about 30 hours",
        ),
        (json!({ "Consumers": [volume] }), "3 GiB in volume"),
        (json!({ "Consumers": [volume, builds] }), "free; the largest part is 3 GiB in volume"),
        (json!({ "Consumers": [volume] }), r"docker volume rm 'a'\''; reboot'"),
        (json!({ "Consumers": [volume], "LacksInodes": true }), "900 inodes in volume"),
        (json!({ "Consumers": [builds] }), "keep-builds"),
    ] {
        let nodes = json!([{ "ID": "n", "Description": { "Disk": disk } }]);
        let text = Report::of(&snapshot(&json!({ "nodes": nodes }))).to_string();
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn the_removal_of_a_volume_is_not_offered_if_a_service_without_tasks_mounts_it() {
    for (name, source, is_owned) in [
        ("db-1", "db-1", true),
        ("db-1", "{{.Service.Name}}-{{.Task.Slot}}", true),
        ("db-1", "db", false),
        ("db-1", "", false),
        ("data.standby-db.1.b", "data", true),
    ] {
        let disk = json!({ "Consumers": [{ "Kind": "volume", "Name": name }] });
        let template = json!({ "ContainerSpec": { "Mounts": [{ "Source": source }] } });
        let lists = json!({
            "nodes": [{ "Description": { "Disk": disk } }],
            "services": [{ "Spec": { "Name": "db", "TaskTemplate": template } }],
        });
        let text = Report::of(&snapshot(&lists)).to_string();
        assert_eq!(
            (text.contains("(service db)"), !text.contains("volume rm")),
            (is_owned, is_owned),
            "{text}"
        );
    }
}

#[test]
fn a_stock_engine_with_other_keys_is_named_if_a_network_is_encrypted() {
    let is_named = |version: &str, options: Value| {
        let nodes = ["28.5.2+swarm.0.2.0", version]
            .map(|it| json!({ "Description": { "Engine": { "EngineVersion": it } } }));
        kinds(&json!({ "nodes": nodes, "networks": [{ "Options": options }] }))
            .contains(&PeersUnreachable)
    };
    assert!(is_named("29.1.3", json!({ "encrypted": "" })));
    assert!(!is_named("29.1.3", json!({})) && !is_named("29.2.1", json!({ "encrypted": "" })));
}
