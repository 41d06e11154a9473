//! The pause of a service while a backup copies its volume, on the machine's file system and on XFS with reflinks.

use std::time::Duration;

use anyhow::{Context, Result};
use swarm_testkit::{Daemon, Engine as _, Lab, busybox_image_tar};

use super::{Goal, Samples};
use crate::interrupt::wait;
use crate::side::Side;

const ROUNDS: usize = 5;
const IMAGE: &str = "localhost/busybox:latest";
const FILL_MAX: Duration = Duration::from_secs(300);

/// Fills two files of 1 GiB, as a database would, and keeps changing every hundredth page of both.
const WRITER: &str = "cd /data
    for file in one two; do dd if=/dev/zero of=$file bs=1M count=1024 conv=fsync; done
    while :; do for page in $(seq 0 100 131071); do for file in one two; do
        dd if=/proc/uptime of=$file bs=8k seek=$page conv=notrunc,sync status=none; usleep 500
    done; done; touch /changed; done";

pub(super) fn measure(_side: &mut Side) -> Result<Vec<Samples>> {
    Ok(vec![
        Samples::new(
            "backup of 2 GB, of which 1 % changes: the pause",
            Goal::Seconds(1.5),
            pauses(false)?,
        ),
        Samples::new("that pause with reflinks", Goal::Seconds(0.2), pauses(true)?),
    ])
}

/// The node is one of its own, since its data root may need another file system.
fn pauses(has_reflinks: bool) -> Result<Vec<f64>> {
    let lab = Lab::new();
    let host = lab.host("backup");
    let directory = host.directory().display().to_string();
    if has_reflinks {
        let mount = "truncate -s 8G xfs; mkfs.xfs -q xfs; mkdir -p data; mount -o loop xfs data";
        host.strict_shell(&format!("cd {directory}; {mount}")).ok();
    }
    let node = Daemon::start(host, &[]);
    std::fs::write(format!("{directory}/image.tar"), busybox_image_tar(IMAGE))?;
    node.docker_line(&format!("load --input {directory}/image.tar")).ok();
    node.docker_line(&format!("swarm init --advertise-addr {}", node.host().address())).ok();
    let create = "service create --detach --no-resolve-image --stop-signal KILL";
    let database = format!(
        "{create} --name db --label swarm.volumes=keep --mount source=data,target=/data {IMAGE} sh -c"
    );
    node.docker_line_with(&database, &[WRITER]).ok();
    let labels = "--label swarm.cron=@yearly --label swarm.volumes.backup=db";
    node.docker_line(&format!(
        "{create} --name backup --mode replicated-job {labels} {IMAGE} true"
    ))
    .ok();
    (0..ROUNDS).map(|_| pause(&node)).collect()
}

/// Runs a backup, and returns the seconds between the container's events `pause` and `unpause`.
fn pause(node: &Daemon) -> Result<f64> {
    // The second sweep lies wholly after the last backup.
    for _ in 0..2 {
        wait("the changes", FILL_MAX, Duration::from_millis(200), || {
            Ok(node.docker_line("exec db.1 rm /changed").success().then_some(()))
        })?;
    }
    let since = jiff::Timestamp::now();
    node.docker_line("service update --quiet --no-resolve-image --force backup").ok();
    let period = format!("--since {since} --until {}", jiff::Timestamp::now());
    let events =
        format!("events {period} -f event=pause -f event=unpause --format {{{{.TimeNano}}}}");
    let times =
        node.docker_line(&events).ok().lines().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
    let [began, ended] = times.try_into().ok().context("not exactly one pause")?;
    Ok(Duration::from_nanos(ended - began).as_secs_f64())
}
