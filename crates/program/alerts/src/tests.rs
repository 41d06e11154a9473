//! Histories of findings, and the messages that they cause.

use std::time::{Duration, Instant, UNIX_EPOCH};

use swarm_proto::alerts::Ledger;
use swarm_proto::alerts::receiver::Format;
use swarm_status::{Finding, Kind, Severity};

use crate::format::{self, Body, Origin};
use crate::news::News;
use crate::tracker::Tracker;

fn finding(subject: &str) -> Finding {
    Finding {
        severity: Severity::Warning,
        kind: Kind::NodeDown,
        subject: subject.to_owned(),
        problem: format!("node {subject} is down"),
        reason: "heartbeat failure".to_owned(),
        output: "hunter2".to_owned(),
        remedies: Vec::new(),
        is_tentative: false,
    }
}

/// Each letter is a report: with a `w`arning, a `c`ritical or a `t`entative finding, without one (`.`), without one and
/// `p`rovisional or `u`nchecked, or without one and from a manager that has just `s`tarted.
/// Each answer is `F`iring, `R`esolved or `-`.
fn messages(history: &str) -> String {
    let start = Instant::now();
    let mut tracker = Tracker::default();
    let mut ledger = Ledger::default();
    let step = |(letter, seconds): (char, u64)| {
        if letter == 's' {
            tracker = Tracker::default();
        }
        tracker.unchecked = if letter == 'u' { &[Kind::NodeDown] } else { &[] };
        let severity = if letter == 'c' { Severity::Critical } else { Severity::Warning };
        let found = "wct".contains(letter).then(|| Finding {
            severity,
            is_tentative: letter == 't',
            ..finding("a")
        });
        tracker.observe(start + Duration::from_secs(seconds), found.as_slice(), letter == 'p');
        let news = News::of(&tracker, &ledger, seconds);
        ledger = news.ledger;
        match (news.firing.len(), news.resolved.len()) {
            (0, 0) => '-',
            (1, 0) => 'F',
            _ => 'R',
        }
    };
    history.chars().zip((0..).step_by(15)).map(step).collect()
}

#[test]
fn a_finding_is_sent_once_when_it_has_lasted_and_once_when_it_has_ended() {
    for (history, expected) in [
        ("wwww....", "--------"),
        ("www.www.", "--------"),
        ("wwwwww..", "----F--R"),
        ("wwwww.ww", "----F---"),
        ("wwwwwcwc", "----FF--"),
        ("wwpwwpppw", "----F----"),
        ("tttttttww..", "-----------"),
        ("wwwwwswwwwww", "----F-------"),
        ("wwwwws..", "----F--R"),
        ("wwwwwuuuuw..", "----F------R"),
    ] {
        assert_eq!(messages(history), expected, "{history}");
    }
}

#[test]
fn a_tentative_finding_is_sent_after_ten_minutes_and_then_daily() {
    let sent: Vec<_> =
        messages(&"t".repeat(12_000)).match_indices('F').map(|(round, _)| round * 15).collect();
    assert_eq!(sent, [600, 87_000, 173_400]);
}

#[test]
fn a_second_failover_is_sent_while_the_first_is_open() {
    let start = Instant::now();
    let mut tracker = Tracker::default();
    let mut ledger = Ledger::default();
    for (seconds, problem, count) in [(0, "a", 0), (60, "a", 1), (75, "a", 0), (90, "b", 1)] {
        let found = Finding { kind: Kind::FailedOver, problem: problem.into(), ..finding("db") };
        tracker.observe(start + Duration::from_secs(seconds), &[found], false);
        let news = News::of(&tracker, &ledger, seconds);
        assert_eq!(news.firing.len(), count, "{seconds}");
        ledger = news.ledger;
    }
}

fn body(format: Format, findings: &[Finding]) -> String {
    let mut tracker = Tracker::default();
    for seconds in [0, 60] {
        tracker.observe(Instant::now() + Duration::from_secs(seconds), findings, false);
    }
    match format::news(
        format,
        &Origin::default(),
        &News::of(&tracker, &Ledger::default(), 0),
        UNIX_EPOCH,
    ) {
        Some(Body::Text(text)) => text,
        Some(Body::Json(json)) => json.to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn names_stay_text_and_the_output_of_containers_stays_home() {
    let findings = [finding("```<!channel>\nRESOLVED")];
    assert!(body(Format::Slack, &findings).contains("node ˋˋˋ&lt;!channel&gt;?RESOLVED is down"));
    for format in [Format::Slack, Format::Text, Format::Json, Format::Alertmanager] {
        let body = body(format, &findings);
        assert!(body.contains("heartbeat failure") && !body.contains("hunter2"), "{body}");
    }
}

#[test]
fn the_loss_of_many_nodes_is_one_short_message() {
    let findings: Vec<_> = (0..3000).map(|number| finding(&number.to_string())).collect();
    let text = body(Format::Text, &findings);
    assert!(text.len() < 2000 && text.contains(" more\n"), "{text}");
}
