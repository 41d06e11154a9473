//! Ordinary troubles on real nodes: `swarm status` names each, its advice helps, and the finding then goes.
//!
//! `troubles/table.txt` has the troubles, and explains their steps. `TROUBLE=WORDS` selects them by their titles.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::Value;
use swarm_e2e::{IMAGE, can_run};
use swarm_testkit::{
    Cluster, Daemon, Engine, busybox_image_tar, require_command, stretched, swarm_binary,
};

use super::status::{operate, status};

/// A crash loop counts as over half a minute after its last crash.
const PATIENCE: Duration = Duration::from_secs(90);
/// The troubles mostly wait.
const AT_ONCE: usize = 4;

#[test]
fn a_few_troubles_are_named_and_cured() {
    cause_all(|title| title.ends_with("(quick)"));
}

#[test]
#[ignore = "long: a swarm for each of more than 50 troubles"]
fn all_troubles_are_named_and_cured() {
    let wanted = std::env::var("TROUBLE").unwrap_or_default();
    if require_command("ufw") && require_command("faketime") {
        cause_all(|title| wanted.split(',').any(|words| title.contains(words)));
    }
}

fn cause_all(is_wanted: impl Fn(&str) -> bool) {
    if !can_run() {
        return;
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("suite/operations/troubles/table.txt");
    let table = fs::read_to_string(path).expect("the table");
    let troubles = table.split("\n## ").skip(1).filter_map(|trouble| trouble.split_once('\n'));
    let troubles: Vec<_> = troubles.filter(|(title, _)| is_wanted(title)).collect();
    assert!(!troubles.is_empty());
    let queue = Mutex::new(troubles.into_iter());
    let failed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                for (title, steps) in std::iter::from_fn(|| queue.lock().next()) {
                    if std::panic::catch_unwind(|| cause(title, steps)).is_err() {
                        failed.lock().push(title);
                    }
                }
            });
        }
    });
    assert_eq!(failed.into_inner(), [""; 0]);
}

fn cause(title: &str, steps: &str) {
    let mut steps = steps.lines().filter_map(|line| line.split_once(' ')).peekable();
    let roles = steps.next_if(|(verb, _)| *verb == "swarm").map_or("manager", |(_, roles)| roles);
    let mut cluster =
        Cluster::swarm_of(roles.matches("manager").count(), roles.matches("worker").count());
    cluster.load(&busybox_image_tar(IMAGE));
    let mut finding = Value::Null;
    for (verb, rest) in steps {
        match verb {
            "finds" => finding = await_finding(&cluster[0], title, rest),
            "lacks" => assert!(!finding.to_string().contains(rest), "{title}: {finding:#}"),
            "follow" => follow(&cluster, &finding, rest),
            "kill" => cluster[index(rest)].kill(),
            "power-off" => cluster[index(rest)].kill_machine(),
            "start" => start(
                &mut cluster[index(rest)],
                rest.split_once(" as ").map_or("DAEMON", |(_, line)| line),
            ),
            node => drop(operate(&cluster[index(node)], rest).ok()),
        }
    }
    assert!(!finding.is_null(), "{title}: nothing was found");
    await_report(&cluster[0], title, |report| {
        let is_settled = report["Provisional"] == false && report["Summary"]["WaitingTasks"] == 0;
        (report["Health"] == "healthy" && is_settled).then_some(())
    });
}

/// The position of the node whose name begins the text.
fn index(text: &str) -> usize {
    text.strip_prefix("node").and_then(|rest| rest[..1].parse::<usize>().ok()).expect("a node") - 1
}

fn start(daemon: &mut Daemon, line: &str) {
    let path = daemon.host().directory().join("start");
    let line = line.replace("DAEMON", &format!("{} \"$@\"", swarm_binary().display()));
    // Another process writes the file, since a fork of this one might still have it open when it is run.
    let script = format!("#!/bin/sh\ncd \"$(dirname \"$0\")\"\nexec {line}\n");
    daemon
        .host()
        .run("sh", &["-c", "printf %s \"$0\" >\"$1\"", &script, &path.to_string_lossy()])
        .ok();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("a script");
    daemon.restart_from(path);
}

fn await_finding(manager: &Daemon, title: &str, wanted: &str) -> Value {
    let (kind, phrases) = wanted.split_once(": ").expect("a kind and phrases");
    await_report(manager, &format!("{title}: {wanted}"), |report| {
        let mut findings = report["Findings"].as_array()?.iter().filter(|it| it["Kind"] == kind);
        findings
            .find(|it| phrases.split(" | ").all(|phrase| it.to_string().contains(phrase)))
            .cloned()
    })
}

fn await_report<T>(manager: &Daemon, what: &str, judge: impl Fn(&Value) -> Option<T>) -> T {
    let deadline = Instant::now() + stretched(PATIENCE);
    loop {
        let report = serde_json::from_str(&status(manager, &["--format", "json"]).stdout)
            .unwrap_or_default();
        if let Some(found) = judge(&report) {
            return found;
        }
        assert!(Instant::now() < deadline, "{what}: {report}");
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// Runs an advised command, on the node that its purpose names.
fn follow(cluster: &Cluster, finding: &Value, step: &str) {
    let mut parts = step.split(" | ");
    let wanted = parts.next().unwrap_or_default();
    let remedies = finding["Remedies"].as_array().into_iter().flatten();
    let mut remedies = remedies.filter_map(|it| it["Purpose"].as_str().zip(it["Command"].as_str()));
    let (purpose, command) = remedies
        .find(|(purpose, _)| purpose.contains(wanted))
        .unwrap_or_else(|| panic!("no advice {wanted:?} in {finding}"));
    let blanks = parts.filter_map(|part| part.split_once('='));
    let command =
        blanks.fold(command.to_owned(), |command, (blank, value)| command.replace(blank, value));
    let place = purpose.split("; ").find_map(|part| part.strip_prefix("on "));
    operate(&cluster[place.map_or(0, index)], &command).ok();
}
