//! Scripts in virtual time: events in, a trace of commands out.

use super::*;

/// Runs lines of `<second> <event> <arguments>`, where `@x` is the caller's address and `~x` a round trip in
/// milliseconds, and returns `<second> <command>` for every command.
fn trace(script: &str) -> Vec<String> {
    let timing = Timing { heartbeat_epsilon: Duration::ZERO, ..Timing::default() };
    let mut core = Core::new(timing, "own", 1);
    let start = Instant::now();
    let mut stream = 0;
    let mut trace = Vec::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (line, round_trip) = line.split_once('~').unwrap_or((line, "0"));
        let round_trip = Duration::from_millis(round_trip.parse().expect("a round trip"));
        let words: Vec<&str> = line.split_whitespace().collect();
        let second: f64 = words[0].parse().expect("a time");
        let node_id = NodeId::from(words.get(2).copied().unwrap_or_default());
        let session = |i: usize| {
            let word = words.get(i).filter(|word| !word.starts_with('@'));
            SessionId::from(word.copied().unwrap_or_default())
        };
        let addr = words.iter().find_map(|word| word.strip_prefix('@')).unwrap_or_default();
        let event = match words[1] {
            "lead" => Event::Lead(
                words[2..]
                    .iter()
                    .map(|word| word.split_once('@').unwrap_or((*word, "")))
                    .map(|(word, addr)| KnownNode {
                        node_id: word.split('(').next().unwrap_or_default().into(),
                        is_down: word.ends_with("(down)"),
                        is_swift: word.ends_with("(swift)") || word.ends_with("(restarting)"),
                        is_restarting: word.ends_with("(restarting)"),
                        addr: addr.to_owned(),
                        round_trip: if word.starts_with("near") {
                            Duration::ZERO
                        } else {
                            round_trip
                        },
                    })
                    .collect(),
            ),
            "configure" => {
                Event::Configure(Duration::from_secs_f64(words[2].parse().expect("a period")))
            }
            kind @ ("register" | "swift") => {
                stream += 1;
                Event::Register(Registration {
                    node_id,
                    session_id: session(3),
                    fresh_session_id: format!("s{stream}").into(),
                    stream,
                    is_swift: kind == "swift",
                    addr: addr.to_owned(),
                    round_trip,
                })
            }
            "waiting" => {
                Event::KeptWaiting { node_id, stream: words[3].parse().expect("a stream") }
            }
            "heartbeat" => Event::Heartbeat { node_id, session_id: session(3) },
            "datagram" => Event::Datagram { node_id, session_id: session(3) },
            "measured" => Event::Measured { node_id, session_id: session(3), round_trip },
            "retired" => Event::TurnedAway(node_id),
            "sign" => Event::SignOfLife(node_id),
            "broken" => Event::StreamEnded { node_id, stream: words[3].parse().expect("a stream") },
            "restarting" => Event::Restarting(node_id),
            "shut-down" => Event::ShutDown(node_id),
            "removed" => Event::NodeRemoved(node_id),
            "tick" => Event::Tick,
            other => panic!("unknown event {other}"),
        };
        let now = start + Duration::from_secs_f64(second);
        trace.extend(
            core.step(now, event)
                .into_iter()
                .map(|command| format!("{} {}", words[0], show(command))),
        );
    }
    trace
}

fn show(command: Command) -> String {
    match command {
        Command::Accept { node_id, session_id } => format!("accept {node_id} {session_id}"),
        Command::NextHeartbeat(period) => format!("heartbeat {period:?}"),
        Command::Refuse(SessionError::Copied { .. }) => "refuse the copy".to_owned(),
        Command::Refuse(error) => format!("refuse: {error}"),
        Command::CloseSession { node_id, session_id, reason } => {
            format!("close {node_id} {session_id}: {reason}")
        }
        Command::SetState { node_id, state, message } => format!("{node_id} {state:?}: {message}"),
        Command::OrphanTasks { node_id } => format!("orphan {node_id}"),
        Command::ReportClone { node_id, addr, clone_addr } => {
            format!("{clone_addr} copies {node_id} at {addr}")
        }
    }
}

fn check(script: &str, expect: &[&str]) {
    assert_eq!(trace(script), expect);
}

#[test]
fn a_stock_agent_dies_after_three_periods_of_silence() {
    check(
        "0 register n
         5 heartbeat n s1
         19.9 tick
         20 tick
         20 heartbeat n s1
         21 register n s1",
        &[
            "0 accept n s1",
            "5 heartbeat 5s",
            "20 n Down: heartbeat failure",
            "20 close n s1: node not registered",
            "20 refuse: node not registered",
            "21 accept n s2",
        ],
    );
}

#[test]
fn our_agents_send_two_heartbeats_a_second_and_die_after_three_seconds() {
    check(
        "0 swift n
         1 heartbeat n s1
         3.9 tick
         4 tick",
        &[
            "0 accept n s1",
            "1 heartbeat 500ms",
            "4 n Down: heartbeat failure",
            "4 close n s1: node not registered",
        ],
    );
}

#[test]
fn agents_of_large_clusters_send_heartbeats_less_often() {
    let usual = Timing::default();
    let patient = Timing { heartbeat_period: Duration::from_secs(10), ..usual.clone() };
    for (timing, nodes, swift_ms, stock_ms) in [
        (&usual, 1, 500, 5000),
        (&usual, 500, 500, 5000),
        (&usual, 1250, 1250, 5000),
        (&usual, 100_000, 1500, 5000),
        (&patient, 1000, 1000, 10_000),
        (&patient, 100_000, 3000, 10_000),
    ] {
        let periods = [timing.period(true, nodes), timing.period(false, nodes)];
        let expect = [swift_ms, stock_ms].map(Duration::from_millis);
        assert_eq!(periods, expect, "{nodes} nodes");
    }
}

#[test]
fn the_configured_period_applies_to_all_agents() {
    check(
        "0 configure 0.5
         0 register a
         0 swift b
         0 heartbeat a s1
         0 heartbeat b s2
         1 configure 60
         1 heartbeat a s1
         1 heartbeat b s2
         2 configure 1
         2 heartbeat b s2
         3 configure 5
         3 heartbeat b s2",
        &[
            "0 accept a s1",
            "0 accept b s2",
            "0 heartbeat 500ms",
            "0 heartbeat 250ms",
            "1 heartbeat 60s",
            "1 heartbeat 6s",
            "2 heartbeat 500ms",
            "3 heartbeat 500ms",
        ],
    );
}

#[test]
fn a_node_dies_three_seconds_after_its_stream_breaks() {
    check(
        "0 register n
         1 broken n 1
         3.9 tick
         4 tick",
        &["0 accept n s1", "4 n Down: heartbeat failure", "4 close n s1: node not registered"],
    );
}

#[test]
fn a_fast_reconnect_keeps_the_node_up() {
    // Resumed by its ID, created again, and with the old stream's end noticed only after the new one began.
    check(
        "0 register n
         1 broken n 1
         2 register n s1
         5 tick
         6 broken n 2
         7 register n
         9 tick
         12 register n
         13 broken n 3
         16 tick",
        &[
            "0 accept n s1",
            "2 accept n s1",
            "7 close n s1: session invalid",
            "7 accept n s3",
            "12 close n s3: session invalid",
            "12 accept n s4",
        ],
    );
}

#[test]
fn heartbeats_keep_a_suspect_node_alive() {
    check(
        "0 swift n
         1 broken n 1
         3 heartbeat n s1
         5.9 tick
         6 tick",
        &[
            "0 accept n s1",
            "3 heartbeat 500ms",
            "6 n Down: heartbeat failure",
            "6 close n s1: node not registered",
        ],
    );
}

#[test]
fn a_new_leader_gives_every_node_time_to_register() {
    check(
        "0 lead a b c(down)
         29 swift a
         29 heartbeat b old
         29.9 tick
         30 tick
         32 tick
         86399 tick
         86400 tick
         86430 tick
         86432 tick",
        &[
            "0 a Unknown: Node moved to \"unknown\" state due to leadership change in cluster",
            "0 b Unknown: Node moved to \"unknown\" state due to leadership change in cluster",
            "29 accept a s1",
            "29 refuse: session invalid",
            "30 b Down: heartbeat failure for node in \"unknown\" state",
            "32 a Down: heartbeat failure",
            "32 close a s1: node not registered",
            "86400 orphan c",
            "86430 orphan b",
            "86432 orphan a",
        ],
    );
}

#[test]
fn our_own_agents_get_less_time_to_find_a_new_leader() {
    let unknown = "Unknown: Node moved to \"unknown\" state due to leadership change in cluster";
    let down = "Down: heartbeat failure for node in \"unknown\" state";
    check(
        "0 lead a(swift) b(swift) c
         1.4 swift a
         2.9 heartbeat a s1
         3.1 tick
         5.8 heartbeat a s1
         8.7 tick",
        &[
            &format!("0 a {unknown}"),
            &format!("0 b {unknown}"),
            &format!("0 c {unknown}"),
            "1.4 accept a s1",
            "2.9 heartbeat 500ms",
            &format!("3.1 b {down}"),
            "5.8 heartbeat 500ms",
        ],
    );
    // A node that is alive but cannot register yet gets more time, but not for ever.
    check(
        "0 lead a(swift) b(swift)
         2 sign a
         3.1 tick
         4.9 sign a
         7.8 sign a
         10 sign b
         10.7 sign a
         13.6 sign a
         16.5 sign a
         19.4 sign a
         22.3 sign a
         25.2 sign a
         28.1 sign a
         29.9 tick
         30.1 tick",
        &[
            &format!("0 a {unknown}"),
            &format!("0 b {unknown}"),
            &format!("3.1 b {down}"),
            &format!("30.1 a {down}"),
        ],
    );
    // A manager that hears no node from the start may be isolated itself.
    check(
        "0 lead a(swift) b(swift)
         3.1 tick
         14.9 tick
         15.2 tick",
        &[
            &format!("0 a {unknown}"),
            &format!("0 b {unknown}"),
            &format!("15.2 a {down}"),
            &format!("15.2 b {down}"),
        ],
    );
}

#[test]
fn rate_limited_registrations_still_prove_that_the_node_is_alive() {
    check(
        "0 register n
         1 register n
         2 register n
         3 register n
         4 broken n 4
         5 register n
         7.5 tick
         8 tick
         11 register n",
        &[
            "0 accept n s1",
            "1 close n s1: session invalid",
            "1 accept n s2",
            "2 close n s2: session invalid",
            "2 accept n s3",
            "3 close n s3: session invalid",
            "3 accept n s4",
            "5 refuse: node n exceeded rate limit count of registrations",
            "8 n Down: heartbeat failure",
            "8 close n s4: node not registered",
            "11 accept n s6",
        ],
    );
}

#[test]
fn a_removed_node_loses_its_session() {
    check(
        "0 register n
         1 removed n
         2 heartbeat n s1
         60 tick",
        &["0 accept n s1", "1 close n s1: node not found", "2 refuse: node not registered"],
    );
}

#[test]
fn wakeup_is_the_earliest_deadline() {
    let mut core = Core::new(Timing::default(), "own", 1);
    let now = Instant::now();
    assert_eq!(core.wakeup(), None);
    let known = |node_id: &str, is_down| KnownNode {
        round_trip: Duration::ZERO,
        node_id: node_id.into(),
        is_down,
        is_swift: false,
        is_restarting: false,
        addr: String::new(),
    };
    core.step(now, Event::Lead(vec![known("a", false), known("b", true)]));
    assert_eq!(core.wakeup(), Some(now + Duration::from_secs(30)));
}

#[test]
fn no_node_dies_because_the_manager_was_stalled() {
    check(
        "0 swift a
         0 swift b
         10 tick
         11 heartbeat a s1
         12 heartbeat a s1
         13 tick",
        &[
            "0 accept a s1",
            "0 accept b s2",
            "11 heartbeat 500ms",
            "12 heartbeat 500ms",
            "13 b Down: heartbeat failure",
            "13 close b s2: node not registered",
        ],
    );
}

#[test]
fn silence_of_all_nodes_suggests_that_the_manager_is_isolated() {
    check(
        "0 swift own
         0 swift a
         0 swift b
         1 heartbeat a s2
         1.5 heartbeat b s3
         4 heartbeat own s1
         4.1 tick
         4.6 tick
         6.5 heartbeat own s1
         9 heartbeat own s1
         11.5 heartbeat own s1
         14 heartbeat own s1
         16.2 tick",
        &[
            "0 accept own s1",
            "0 accept a s2",
            "0 accept b s3",
            "1 heartbeat 500ms",
            "1.5 heartbeat 500ms",
            "4 heartbeat 500ms",
            "6.5 heartbeat 500ms",
            "9 heartbeat 500ms",
            "11.5 heartbeat 500ms",
            "14 heartbeat 500ms",
            "16.2 a Down: heartbeat failure",
            "16.2 close a s2: node not registered",
        ],
    );
}

#[test]
fn one_heartbeat_shows_that_the_manager_is_not_isolated() {
    check(
        "0 swift a
         0 swift b
         3.1 tick
         5 heartbeat a s1
         7.9 heartbeat a s1
         8.1 tick",
        &[
            "0 accept a s1",
            "0 accept b s2",
            "5 heartbeat 500ms",
            "7.9 heartbeat 500ms",
            "8.1 b Down: heartbeat failure",
            "8.1 close b s2: node not registered",
        ],
    );
}

#[test]
fn closed_connections_or_a_single_silent_worker_do_not_suggest_isolation() {
    check(
        "0 swift a
         0 swift b
         1 broken a 1
         1 broken b 2
         4.1 tick",
        &[
            "0 accept a s1",
            "0 accept b s2",
            "4.1 a Down: heartbeat failure",
            "4.1 close a s1: node not registered",
            "4.1 b Down: heartbeat failure",
            "4.1 close b s2: node not registered",
        ],
    );
    check(
        "0 swift own
         0 swift a
         2 heartbeat own s1
         3.1 tick",
        &[
            "0 accept own s1",
            "0 accept a s2",
            "2 heartbeat 500ms",
            "3.1 a Down: heartbeat failure",
            "3.1 close a s2: node not registered",
        ],
    );
}

#[test]
fn a_new_leader_waits_while_nodes_are_still_registering() {
    let unknown = "Unknown: Node moved to \"unknown\" state due to leadership change in cluster";
    check(
        "0 lead a(swift) b(swift) c(swift)
         2.5 swift a
         3.1 tick
         3.3 swift b
         4.2 tick
         4.4 tick",
        &[
            &format!("0 a {unknown}"),
            &format!("0 b {unknown}"),
            &format!("0 c {unknown}"),
            "2.5 accept a s1",
            "3.3 accept b s2",
            "4.4 c Down: heartbeat failure for node in \"unknown\" state",
        ],
    );
    for (nodes, grace_ms) in [(3, 3000), (500, 3000), (1250, 5250), (100_000, 6000)] {
        let grace = Timing::default().unknown_grace(true, nodes);
        assert_eq!(grace, Duration::from_millis(grace_ms), "{nodes} nodes");
    }
}

#[test]
fn a_clone_is_refused_while_the_node_is_alive() {
    check(
        "0 swift n @a
         0.5 heartbeat n s1
         1 swift n @b
         1.4 heartbeat n s1
         2 swift n @b
         3 broken n 1
         3.1 swift n @b
         3.2 swift n s1 @a
         3.3 heartbeat n s1
         5 swift n @b
         6.4 tick
         7 swift n @b",
        &[
            "0 accept n s1",
            "0.5 heartbeat 500ms",
            "1 b copies n at a",
            "1 refuse the copy",
            "1.4 heartbeat 500ms",
            "2 refuse the copy",
            "3.1 refuse the copy",
            "3.2 accept n s1",
            "3.3 heartbeat 500ms",
            "5 refuse the copy",
            "6.4 n Down: heartbeat failure",
            "6.4 close n s1: node not registered",
            "7 accept n s7",
        ],
    );
}

#[test]
fn a_clone_does_not_take_the_new_session_of_a_restarted_node() {
    check(
        "0 swift n @a
         0.1 heartbeat n s1
         0.2 swift n @b
         0.3 broken n 1
         0.6 swift n @a
         0.61 swift n @b",
        &[
            "0 accept n s1",
            "0.1 heartbeat 500ms",
            "0.2 b copies n at a",
            "0.2 refuse the copy",
            "0.6 close n s1: session invalid",
            "0.6 accept n s3",
            "0.61 refuse the copy",
        ],
    );
}

#[test]
fn a_restarted_node_gets_a_session_at_once() {
    // Its connection was closed, and it may have a new address.
    check(
        "0 register n @a
         0.1 heartbeat n s1
         1 broken n 1
         1.1 register n @b",
        &[
            "0 accept n s1",
            "0.1 heartbeat 5s",
            "1.1 close n s1: session invalid",
            "1.1 accept n s2",
        ],
    );
    // Its machine lost power and closed nothing. Only a clone requests a session while heartbeats still arrive.
    check(
        "0 register n @a
         0.1 heartbeat n s1
         4 register n @a
         10 swift m @a
         10.1 heartbeat m s3
         10.2 swift m @a
         11 swift m @a",
        &[
            "0 accept n s1",
            "0.1 heartbeat 5s",
            "4 close n s1: session invalid",
            "4 accept n s2",
            "10 accept m s3",
            "10.1 heartbeat 500ms",
            "10.2 a copies m at a",
            "10.2 refuse the copy",
            "11 close m s3: session invalid",
            "11 accept m s5",
        ],
    );
}

#[test]
fn clones_behind_one_address_do_not_alternate() {
    check(
        "0 register n @a
         0.1 heartbeat n s1
         6 register n @a
         6.1 heartbeat n s2
         6.2 register n s1 @a
         7 register n s1 @a
         8 register n s2 @a",
        &[
            "0 accept n s1",
            "0.1 heartbeat 5s",
            "6 close n s1: session invalid",
            "6 accept n s2",
            "6.1 heartbeat 5s",
            "6.2 a copies n at a",
            "6.2 refuse the copy",
            "7 refuse the copy",
            "8 accept n s2",
        ],
    );
}

#[test]
fn a_new_leader_prefers_the_node_to_its_clone() {
    check(
        "0 lead n(swift)@a
         0.3 heartbeat n old
         0.4 swift n @b
         0.6 swift n old @a",
        &[
            "0 n Unknown: Node moved to \"unknown\" state due to leadership change in cluster",
            "0.3 refuse: session invalid",
            "0.4 b copies n at a",
            "0.4 refuse the copy",
            "0.6 accept n s2",
        ],
    );
}

/// The moments at which nodes go down.
fn downs(script: &str) -> Vec<String> {
    trace(script).into_iter().filter(|line| line.contains(" Down: ")).collect()
}

#[test]
fn an_announced_restart_has_25_seconds() {
    let announced =
        "0 swift a\n1 restarting a\n1.1 heartbeat a s1\n1.2 broken a 1\n5 tick\n25 tick";
    assert_eq!(downs(&format!("{announced}\n26 tick")), ["26 a Down: heartbeat failure"]);
    // The next daemon has the usual timeout again.
    assert_eq!(
        downs(&format!("{announced}\n25 swift a\n26 tick\n28 tick")),
        ["28 a Down: heartbeat failure"]
    );
}

#[test]
fn a_new_leader_waits_for_a_node_that_restarts() {
    assert_eq!(
        downs("0 lead a(restarting)\n3 tick\n24 tick\n25 tick"),
        ["25 a Down: heartbeat failure for node in \"unknown\" state"]
    );
}

#[test]
fn a_retired_node_is_down_only_once_it_stops_asking() {
    let silent = "Down: heartbeat failure for node in \"unknown\" state";
    for (script, expect) in [
        (
            "0 lead a(swift)\n1 retired a\n3 tick\n20 retired a\n26 tick\n45 tick",
            format!("45 a {silent}"),
        ),
        ("0 lead a(down)\n1 retired a\n26 tick", format!("26 a {silent}")),
        ("0 swift a\n1 broken a 1\n2 retired a\n4 tick\n27 tick", format!("27 a {silent}")),
        // It is upgraded.
        ("0 retired a\n20 swift a\n23 tick", "23 a Down: heartbeat failure".to_owned()),
        // A copy of the machine does not disturb the session.
        ("0 swift a\n1 retired a\n3 tick", "3 a Down: heartbeat failure".to_owned()),
    ] {
        assert_eq!(downs(script), [expect], "{script}");
    }
}

#[test]
fn a_machine_that_has_shut_down_is_down_at_once() {
    assert_eq!(downs("0 swift a\n1 shut-down a\n5 tick"), ["1 a Down: the machine was shut down"]);
}

#[test]
fn datagrams_keep_a_node_alive_only_while_its_connection_works() {
    let states = |calls: &[u32]| {
        let second = |second: u32| {
            let kind = if calls.contains(&second) { "heartbeat" } else { "datagram" };
            format!("{second} {kind} n s1\n{second} tick\n")
        };
        let mut trace = trace(&format!("0 swift n\n{}", (1..30).map(second).collect::<String>()));
        trace.retain(|line| line.contains("Down"));
        trace
    };
    let down =
        "16 n Down: heartbeats arrive over UDP, but the node has no TCP connection to a manager";
    assert_eq!(states(&[]), [down]);
    assert_eq!(states(&[9, 18, 27]), [""; 0]);
    assert_eq!(states(&[15]), [""; 0], "a late call is in time");
}

#[test]
fn a_shorter_period_applies_to_a_connection_from_its_next_call_on() {
    let mut script = vec!["0 configure 60\n0 swift n\n0 heartbeat n s1\n1 configure 5".to_owned()];
    for second in 6..60 {
        let kind = if second == 36 { "heartbeat" } else { "datagram" };
        script.push(format!("{second} {kind} n s1\n{second} tick"));
    }
    let down =
        "52 n Down: heartbeats arrive over UDP, but the node has no TCP connection to a manager";
    assert_eq!(downs(&script.join("\n")), [down]);
}

#[test]
fn a_node_stays_up_while_the_answer_to_its_registration_is_late() {
    let seconds = (1..30).map(|second| format!("{second} sign n\n{second} tick\n"));
    let down =
        "16 n Down: heartbeats arrive over UDP, but the node has no TCP connection to a manager";
    assert_eq!(downs(&format!("0 swift n\n{}", seconds.collect::<String>())), [down]);
}

#[test]
fn an_overloaded_leader_gets_time_for_each_silent_connection() {
    let nodes = 1..=101;
    let mut script: Vec<String> = nodes.clone().map(|node| format!("0 swift n{node}")).collect();
    for second in 1..30 {
        for node in nodes.clone() {
            // All but the first node get through in the end.
            let kind = if node > 1 && second == 20 { "heartbeat" } else { "datagram" };
            script.push(format!("{second} {kind} n{node} s{node}"));
        }
        script.push(format!("{second} tick"));
    }
    let down =
        "26 n1 Down: heartbeats arrive over UDP, but the node has no TCP connection to a manager";
    assert_eq!(downs(&script.join("\n")), [down]);
}

#[test]
fn a_stalled_manager_reads_the_calls_before_it_doubts_a_connection() {
    check(
        "0 swift n
         60 datagram n s1
         60 datagram n s1
         60.1 tick
         60.2 heartbeat n s1
         63.1 tick",
        &["0 accept n s1", "60 heartbeat 500ms", "60 heartbeat 500ms", "60.2 heartbeat 500ms"],
    );
}

/// Checks that the node `n` is declared down at this second, and not a tenth of a second earlier.
fn check_down_at(script: &str, second: f64) {
    let trace = trace(&format!("{script}\n{} tick\n{second} tick", second - 0.1));
    let down = trace.iter().find(|line| line.contains(" n Down"));
    assert!(
        down.is_some_and(|line| line.starts_with(&format!("{second} "))),
        "{script}: {trace:?}"
    );
}

#[test]
fn every_timeout_is_longer_by_ten_round_trips() {
    for (script, second) in [
        ("0 swift n", 3.0),
        ("0 swift n ~300", 6.0),
        ("0 swift n ~60000", 13.0),
        ("0 swift n ~300\n1 datagram n s1", 7.0),
        ("0 swift n ~300\n1 swift n s1 ~100", 5.0),
        ("0 register n ~300\n1 broken n 1", 7.0),
        ("0 lead n(swift) ~300", 6.0),
        ("0 lead n(swift) ~300\n5 sign n", 11.0),
        ("0 lead n(swift) ~300\n1 swift n", 4.0),
    ] {
        check_down_at(script, second);
    }
}

#[test]
fn the_timeout_follows_the_round_trip_that_the_node_measures() {
    for (script, second) in [
        ("0 swift n ~80\n1 measured n s1 ~800\n1 datagram n s1", 12.0),
        ("0 swift n ~800\n1 measured n s1 ~0\n1 datagram n s1", 4.0),
        ("0 swift n\n1 measured n s0 ~800\n1 datagram n s1", 4.0),
    ] {
        check_down_at(script, second);
    }
}

#[test]
fn a_new_leader_takes_every_node_for_as_distant_as_the_farthest_live_one() {
    for (far, is_down) in [("far(swift)", false), ("far(down)", true)] {
        let trace = trace(&format!("0 lead near(swift) {far} ~300\n2.5 sign far\n3 tick"));
        assert_eq!(trace.iter().any(|line| line.contains("near Down")), is_down, "{trace:?}");
    }
}

#[test]
fn the_wait_for_the_answer_to_a_registration_is_no_silence() {
    check_down_at("0 swift n\n2 waiting n 1\n4 waiting n 1", 7.0);
    check_down_at("0 swift n\n1 swift n\n2 waiting n 1", 4.0);
}
