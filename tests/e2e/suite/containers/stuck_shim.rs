//! A shim that exists but does not answer. SIGSTOP stands in for a stuck disk.

use std::thread;

use swarm_e2e::{IMAGE, can_run, load_image};
use swarm_testkit::{Daemon, Engine, Lab};

#[test]
#[ignore = "long: waits for the time limits of shims"]
fn the_daemon_starts_and_can_end_its_container() {
    if !can_run() {
        return;
    }
    let mut daemon = Daemon::start(Lab::new().host("node"), &[]);
    load_image(&daemon);
    for name in ["killed", "removed"] {
        daemon.docker_line(&format!("run -d --name {name} {IMAGE} sleep 600")).ok();
        let pid = daemon.inspect(name, "{{.State.Pid}}");
        daemon.host().strict_shell(&format!("kill -STOP $(ps -o ppid= -p {pid})")).ok();
    }
    daemon.kill();
    daemon.restart();
    assert_eq!(daemon.inspect("killed", "{{.State.Status}}"), "running");

    thread::scope(|scope| {
        scope.spawn(|| daemon.docker_line("kill killed").ok());
        daemon.docker_line("rm --force removed").ok();
    });
    assert_eq!(daemon.docker_line("ps --all --format {{.Names}}:{{.State}}").ok(), "killed:exited");
    daemon.docker_line("start killed").ok();
}
