//! Tests the options of subscriptions that follow a break, and which lines are sent then.

use swarm_proto::v1::LogContext;

use super::*;

/// When the client started to follow the log.
const BEGAN: u64 = 1000;

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn options(tail: i64, since: Option<i64>) -> LogSubscriptionOptions {
    let since = since.map(|seconds| prost_types::Timestamp { seconds, nanos: 0 });
    LogSubscriptionOptions { follow: true, tail, since, ..LogSubscriptionOptions::default() }
}

fn line(task_id: &str, seconds: u64, text: &str) -> LogMessage {
    LogMessage {
        context: Some(LogContext { task_id: task_id.into(), ..LogContext::default() }),
        timestamp: Some(from_system_time(UNIX_EPOCH + at(seconds))),
        data: text.into(),
        ..LogMessage::default()
    }
}

/// Returns the lines that are new to the client. All of them arrive at `now`.
fn shown(resumption: &mut Resumption, now: u64, lines: &[(&str, u64)]) -> Vec<(String, u64)> {
    let is_new = |(task, seconds): &&(&str, u64)| {
        resumption.take(&line(task, *seconds, "a line\n"), at(now))
    };
    lines.iter().filter(is_new).map(|(task, seconds)| ((*task).to_owned(), *seconds)).collect()
}

#[test]
fn resumes_where_lines_may_be_missing() {
    const NOTHING: i64 = -1;
    // The lines with the times when they were written and when they arrived, the time when the client last waited for
    // more, and the start of the next subscription.
    let table = [
        ("at once", NOTHING, None, vec![], 1001, Some(1000)),
        ("at once, with all lines", TAIL_ALL, None, vec![], 1001, None),
        ("the same since a time", TAIL_ALL, Some(500), vec![], 1001, Some(500)),
        ("amid old lines", -21, None, vec![("a", 7, 1001), ("b", 1001, 1001)], 1001, Some(7)),
        ("after an hour", NOTHING, None, vec![("a", 4599, 4599)], 4600, Some(4590)),
        ("a task was silent", -21, None, vec![("a", 7, 1001), ("b", 4600, 4600)], 4600, Some(4590)),
        (
            "a task lags behind",
            TAIL_ALL,
            None,
            vec![("a", 7, 4599), ("b", 4600, 4600)],
            4600,
            Some(7),
        ),
        ("the client is slow", NOTHING, None, vec![("a", 1500, 4600)], 1501, Some(1491)),
        ("later than all", TAIL_ALL, Some(9000), vec![("a", 4599, 4599)], 4600, Some(9000)),
    ];
    for (name, tail, since, lines, drained, expect) in table {
        let mut resumption = Resumption::new(options(tail, since), at(BEGAN));
        for (task, written, arrived) in lines {
            assert!(resumption.take(&line(task, written, "a line\n"), at(arrived)), "{name}");
        }
        resumption.drained(at(drained));
        assert_eq!(resumption.resume(at(5000)), options(TAIL_ALL, expect), "{name}");
    }
}

#[test]
fn sends_every_line_exactly_once() {
    let mut resumption = Resumption::new(options(-3, None), at(BEGAN));
    let all = [("a", 7), ("a", 8), ("b", 1100), ("a", 1101), ("a", 1101)];
    assert_eq!(shown(&mut resumption, 1101, &all).len(), all.len());
    resumption.drained(at(1101));
    // The next leader is lost at once, while lines are being repeated.
    resumption.resume(at(1102));
    assert_eq!(shown(&mut resumption, 1102, &[("a", 1101)]), []);
    resumption.resume(at(1103));
    // Two lines that were already received, and a third with the same time.
    let a = [("a", 1101), ("a", 1101), ("a", 1101), ("a", 1102)];
    let new = [("a".to_owned(), 1101), ("a".to_owned(), 1102)];
    assert_eq!(shown(&mut resumption, 1104, &a), new);
    let b = [("b", 1099), ("b", 1100), ("b", 1103)];
    assert_eq!(shown(&mut resumption, 1104, &b), [("b".to_owned(), 1103)]);
    // A task without any received lines.
    assert_eq!(shown(&mut resumption, 1104, &[("c", 1090), ("c", 1092)]), [("c".to_owned(), 1092)]);
    // A clock that was set back does not suppress lines.
    assert_eq!(shown(&mut resumption, 1104, &[("b", 1050)]).len(), 1);
}

/// An agent that reconnects serves the same subscription from its start.
#[test]
fn does_not_repeat_lines_of_a_node_that_reconnects() {
    let mut resumption = Resumption::new(options(TAIL_ALL, None), at(BEGAN));
    let lines = [("a", 1), ("a", 2), ("a", 3)];
    assert_eq!(shown(&mut resumption, 1001, &lines).len(), 3);
    let again = [("a", 1), ("a", 2), ("a", 3), ("a", 4)];
    assert_eq!(shown(&mut resumption, 1002, &again), [("a".to_owned(), 4)]);
}

/// The broker's warnings have a task's ID and the current time, and older lines of that task may still follow.
#[test]
fn warnings_about_gaps_do_not_suppress_lines() {
    let mut resumption = Resumption::new(options(TAIL_ALL, None), at(BEGAN));
    resumption.resume(at(1001));
    let warning = line("a", 1002, "warning: incomplete log stream: node n1 is not available\n");
    assert!(resumption.take(&warning, at(1002)));
    assert_eq!(shown(&mut resumption, 1003, &[("a", 1001)]).len(), 1);
}
