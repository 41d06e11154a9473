//! Many concurrent creations: the scheduler also counts containers that are still being created.

use std::collections::BTreeMap;
use std::thread;

use swarm_testkit::{Engine, Output};

use crate::standalone::FIRST_NAME;
use crate::standalone::basics::pool;
use swarm_e2e::IMAGE;

const CREATIONS: usize = 30;

#[test]
#[ignore = "long: it creates many containers on Docker Engines"]
fn a_burst_of_creations_spreads_evenly() {
    let Some((_lab, _engines, manager)) = pool(3) else { return };
    thread::scope(|scope| {
        for number in 0..CREATIONS {
            let name = format!("burst-{number}");
            let manager = &manager;
            scope.spawn(move || manager.docker(&["create", "--name", &name, IMAGE]).ok());
        }
    });
    let listed = manager.docker(&["ps", "--all", "--no-trunc", FIRST_NAME]).ok();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for name in listed.lines() {
        *counts.entry(name.split('/').next().unwrap_or_default()).or_default() += 1;
    }
    let even = CREATIONS / 3;
    assert_eq!(counts, [("node1", even), ("node2", even), ("node3", even)].into());

    // The manager keeps only a few connections, however many requests there were.
    let table = Output::of(manager.host().command("cat").arg("/proc/net/tcp")).ok();
    let is_open = |line: &&str| {
        let mut fields = line.split_whitespace().skip(2);
        fields.next().is_some_and(|remote| remote.ends_with(&format!(":{:04X}", 2375)))
            && fields.next() == Some("01")
    };
    let open = table.lines().filter(is_open).count();
    assert!((3..=18).contains(&open), "{open} connections to three engines");

    // Only one container with this label fits on each engine, even if several are created at once.
    let alone = ["--label", "alone=yes", "--env", "affinity:alone!=yes"];
    let made: usize = thread::scope(|scope| {
        let runs = (0..5).map(|_| {
            let manager = &manager;
            scope.spawn(move || {
                manager.docker(&[&["create"], &alone[..], &[IMAGE]].concat()).success()
            })
        });
        let runs: Vec<_> = runs.collect();
        runs.into_iter().map(|run| usize::from(run.join().expect("it ran"))).sum()
    });
    assert_eq!(made, 3, "one on each engine");
    for (dependency, expect) in [
        (["--link", "burst-1:db"], "burst-1"),
        (["--volumes-from", "burst-2"], "burst-2"),
        (["--network", "container:burst-3"], "burst-3"),
        (["--pid", "container:burst-4"], "burst-4"),
    ] {
        let name = format!("with-{expect}");
        manager.docker(&[&["create", "--name", &name], &dependency[..], &[IMAGE]].concat()).ok();
        assert_eq!(manager.node_of(&name), manager.node_of(expect), "{dependency:?}");
    }
}
