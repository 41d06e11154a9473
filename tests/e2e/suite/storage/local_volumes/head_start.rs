//! A move begins with the slot's standby.

use std::time::SystemTime;

use swarm_proto::copies::copy::Kind;
use swarm_proto::timestamp::unix_ms;

use super::*;
use crate::support::terminal::Terminal;

fn received_bytes(node: &Daemon) -> u64 {
    let count = node.host().shell("awk '/eth0:/ { print $2 }' /proc/net/dev").ok();
    count.parse().expect("a number")
}

#[test]
fn a_drain_sends_only_what_the_standby_lacks() {
    const FILL: &str = "cd /data; dd if=/dev/urandom of=large bs=1M count=10
        for n in $(seq 100); do dd if=/dev/urandom of=small$n bs=100k count=1; done";
    const DIGEST: &str = "cat /data/* | md5sum";
    if !can_run() {
        return;
    }
    let cluster = swarm(3);
    let [manager, source, target] = [0, 1, 2].map(|index| &cluster[index]);
    set_availability(manager, manager, "pause");
    set_availability(manager, target, "pause");
    create(manager, "--label swarm.volumes=move --label swarm.volumes.standby=5s");
    await_node(&cluster, |index| index == 1);
    in_task(source, FILL);
    set_availability(manager, target, "active");
    // This makes the manager the node with the least load.
    create_idle_service(
        manager,
        "web",
        &words("--no-resolve-image --constraint node.hostname==node3"),
    );
    let terminal = Terminal::on(manager);
    // The standby's node fills its two sides in turn, and that traffic must not count.
    for _ in 0..2 {
        in_task(source, "echo more >> /data/log");
        let changed_ms = unix_ms(SystemTime::now());
        wait_until(PATIENCE, "a standby", || {
            terminal.copies("db", Kind::Standby).into_iter().find(|it| it.time_ms > changed_ms)
        });
    }
    set_availability(manager, manager, "active");

    let before = received_bytes(target);
    let digest = in_task(source, &format!("echo late > /data/small7; {DIGEST}"));
    set_availability(manager, source, "drain");
    assert_eq!(await_node(&cluster, |index| index != 1), 2);
    let bytes = received_bytes(target) - before;
    assert!(bytes < 4_000_000, "{bytes} bytes for 21 MB of files");
    assert_eq!(in_task(target, DIGEST), digest);
}
