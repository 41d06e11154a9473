//! Small request bodies that could use a lot of memory: measures the memory of both daemons after them.

use std::thread;

use swarm_testkit::{Engine, Lab};

use crate::standalone::basics::Manager;
use swarm_e2e::{can_run, request, single};

/// The size of each body.
const BODY_BYTES: usize = 7 << 20;
/// The limit for the additional memory of a daemon for four bodies at once. Parsed into a tree of values they took two
/// gigabytes.
const MEMORY_KIB_MAX: u64 = 160 << 10;

/// Returns a JSON list of as many objects as fit, each with one entry.
fn objects() -> String {
    const OBJECT: &str = r#"{"":0},"#;
    format!("[{}{{}}]", OBJECT.repeat(BODY_BYTES / OBJECT.len()))
}

/// Returns the peak memory of a process in KiB.
fn peak_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).expect("a maximum");
    line.trim().trim_end_matches(" kB").parse().expect("a number")
}

fn check_memory(engine: &(impl Engine + Sync), pid: u32) {
    let before = peak_kib(pid);
    let list = objects();
    let bodies = [
        list.clone(),
        format!(r#"{{"Image":"x","HostConfig":{{"Mounts":{list}}}}}"#),
        format!(r#"{{"Image":"x","Unknown":{list}}}"#),
        format!(r#"{{"Labels":{{{}"a":"b"}}}}"#, r#""":"","#.repeat(BODY_BYTES / 6)),
    ];
    for path in ["/containers/create", "/volumes/create", "/networks/create"] {
        thread::scope(|scope| {
            for body in &bodies {
                scope.spawn(|| {
                    let (status, answer) = request(engine, "POST", path, body.as_bytes());
                    assert_eq!(status, 400, "{path}: {answer}");
                });
            }
        });
    }
    let used = peak_kib(pid) - before;
    assert!(used < MEMORY_KIB_MAX, "{used} KiB");
    let (status, answer) = request(engine, "GET", "/version", b"");
    assert_eq!(status, 200, "{answer}");
}

#[test]
fn small_bodies_use_little_memory() {
    if !can_run() {
        return;
    }
    let cluster = single();
    check_memory(&cluster[0], cluster[0].pid());
    let lab = Lab::new();
    let manager = Manager::start(lab.host("manager"), &[], "nodes://127.0.0.1:1");
    check_memory(&manager, manager.pid());
}
