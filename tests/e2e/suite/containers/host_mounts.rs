//! Mounts of the host that have nothing to do with the daemon.

use swarm_e2e::{IMAGE, can_run, load_image};
use swarm_testkit::{Daemon, Engine, Lab};

#[test]
fn a_mount_point_that_is_not_utf_8_stops_nothing() {
    if !can_run() {
        return;
    }
    let host = Lab::new().host("node");
    let directory = host.directory().display();
    let name = r"$(printf 'cl\351')";
    host.shell(&format!("cd {directory} && mkdir {name} && mount -t tmpfs stick {name}")).ok();
    let mut daemon = Daemon::start(host, &[]);
    load_image(&daemon);
    daemon.docker_line("volume create -o type=tmpfs -o device=tmpfs scratch").ok();
    daemon.docker_line(&format!("run -d --name web -v scratch:/v {IMAGE} sleep 600")).ok();
    daemon.docker_line("exec web touch /v/kept").ok();

    daemon.kill();
    daemon.restart();
    assert_eq!(daemon.docker_line(&format!("run --rm -v scratch:/v {IMAGE} ls /v")).ok(), "kept");
    daemon.docker_line("update --pids-limit 50 web").ok();
    assert_eq!(
        daemon.docker_line("exec web find /sys/fs/cgroup -name pids.max -exec cat {} +").ok(),
        "50"
    );
    daemon.docker_line("rm --force web").ok();
    daemon.docker_line("volume rm scratch").ok();
}
