//! Checks that a swarm stays calm while clients write: under rough conditions, nothing may happen but the writes.
#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use swarm_e2e::{PATIENCE, await_running, create_service, nodes, request, send_json};
use swarm_testkit::{Engine, wait_until};

/// The pause between a client's writes. It leaves processor time for other tests.
const PAUSE: Duration = Duration::from_millis(50);
const WATCH_PAUSE: Duration = Duration::from_millis(500);
const SERVICE: &str = "witness";

/// A manager of any kind, as several threads use it.
pub(crate) type Manager<'a> = &'a (dyn Engine + Sync);

/// Waits until this many nodes are ready and all managers are reachable, and starts a task on each node.
///
/// A node that counts as down even for a moment loses its task, so the tasks show what polling would miss.
#[track_caller]
pub(crate) fn start_witnesses(manager: &impl Engine, count: usize) {
    wait_until(PATIENCE, "all nodes to be ready", || {
        let lines = nodes(manager).concat();
        (lines.matches("Ready").count() == count && !lines.contains("Unreachable")).then_some(())
    });
    let replicas = count.to_string();
    let flags = ["--no-resolve-image", "--replicas", &replicas, "--replicas-max-per-node", "1"];
    create_service(manager, SERVICE, &flags, &["sleep", "1000"]).ok();
    await_running(manager, SERVICE, count);
}

/// Lists all tasks that [`start_witnesses`] has ever had, with their desired states.
#[track_caller]
pub(crate) fn witnesses(manager: &impl Engine) -> Vec<String> {
    let format = "{{.ID}} {{.Node}} {{.DesiredState}}";
    let listed = manager.docker(&["service", "ps", SERVICE, "--format", format]).ok();
    let mut lines: Vec<String> = listed.lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Writes through all managers at once for a while. Asserts that every write succeeds and is kept, that the leader and
/// the states of the nodes stay the same, and that no witness is replaced.
#[track_caller]
pub(crate) fn assert_calm(observer: &impl Engine, managers: &[Manager<'_>], duration: Duration) {
    let states = nodes(observer);
    let tasks = witnesses(observer);
    let end = Instant::now() + duration;
    let written: usize = thread::scope(|scope| {
        let start = |manager| scope.spawn(move || write_until(manager, end));
        let clients: Vec<_> = managers.iter().copied().map(start).collect();
        while Instant::now() < end {
            assert_eq!(nodes(observer), states);
            thread::sleep(WATCH_PAUSE);
        }
        clients.into_iter().map(|client| client.join().expect("every write succeeds")).sum()
    });
    assert_eq!(nodes(observer), states);
    assert_eq!(witnesses(observer), tasks);
    for manager in managers {
        let (_, configs) = request(*manager, "GET", "/configs", b"");
        assert_eq!(configs.as_array().map(Vec::len), Some(written), "{}", manager.host().name());
    }
}

/// Creates a config, and panics if that is refused.
#[track_caller]
pub(crate) fn write(manager: Manager<'_>, name: &str) {
    let config = json!({ "Name": name, "Data": "eA==" });
    let (status, answer) = send_json(manager, "POST", "/configs/create", &config);
    assert_eq!(status, 201, "{name}: {answer}");
}

/// Returns the number of writes.
fn write_until(manager: Manager<'_>, end: Instant) -> usize {
    let name = manager.host().name();
    let mut times = Vec::new();
    while Instant::now() < end {
        let start = Instant::now();
        write(manager, &format!("{name}-{}", times.len()));
        times.push(start.elapsed());
        thread::sleep(PAUSE);
    }
    times.sort();
    let count = times.len();
    let median = times[count / 2];
    println!("{name}: {count} writes, median {median:.0?}, longest {:.0?}", times[count - 1]);
    count
}
