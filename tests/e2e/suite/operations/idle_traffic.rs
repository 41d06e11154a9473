//! What managers send while nothing happens.
#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::thread::sleep;
use std::time::{Duration, Instant};

use swarm_e2e::{PATIENCE, can_run};
use swarm_testkit::{Cluster, Daemon, Engine as _, wait_until};

/// 10 GB a month.
const BYTES_PER_SECOND_MAX: f64 = 3800.0;
/// Everything that a manager repeats happens at least once in this time.
const PERIOD: Duration = Duration::from_secs(5);

fn sent_bytes(daemon: &Daemon) -> f64 {
    // Eight counters of received packets come first.
    let count = daemon.host().shell("awk '/eth0:/ { print $10 }' /proc/net/dev").ok();
    count.trim().parse().expect("a number")
}

#[test]
fn an_idle_manager_sends_less_than_ten_gigabytes_a_month() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm_of(3, 0);
    let sent = || cluster.daemons().iter().map(sent_bytes).collect::<Vec<_>>();
    // A late answer on a busy machine causes more heartbeats, so one quiet period is enough.
    wait_until(PATIENCE * 4, "a quiet period", || {
        let (start, before) = (Instant::now(), sent());
        sleep(PERIOD);
        let (after, seconds) = (sent(), start.elapsed().as_secs_f64());
        let rates = after.iter().zip(before).map(|(after, before)| (after - before) / seconds);
        let most = rates.fold(0.0, f64::max);
        println!("at most {most:.0} bytes a second");
        (most <= BYTES_PER_SECOND_MAX).then_some(())
    });
}
