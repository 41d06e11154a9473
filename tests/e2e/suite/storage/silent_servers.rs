//! A file server that no longer answers. A FUSE mount whose server reads no request stands in for it.

use std::process::{Child, Command};
use std::thread;

use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_running, await_task_error, can_run, create_replicas,
    load_image,
};
use swarm_testkit::{Daemon, Engine, Host, Lab, require, wait_until};

/// Covers a directory with a mount that does not answer, until it is dropped.
struct Silence {
    unmount: Command,
    server: Child,
}

impl Silence {
    fn cover(host: &Host, directory: &str) -> Self {
        let script = "exec 3<>/dev/fuse && mount -nic -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 silent $0 && exec sleep 600";
        let server = host.command("sh").args(["-c", script, directory]).spawn().expect("run sh");
        wait_until(PATIENCE, "the mount", || {
            host.shell("grep -q ^silent /proc/mounts").success().then_some(())
        });
        let mut unmount = host.command("umount");
        unmount.args(["-nicl", directory]);
        Self { unmount, server }
    }
}

impl Drop for Silence {
    fn drop(&mut self) {
        let _ = self.unmount.status();
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

#[test]
fn a_silent_server_holds_up_only_those_that_need_it() {
    if !(can_run() && require(std::path::Path::new("/dev/fuse").exists(), "needs FUSE")) {
        return;
    }
    let host = Lab::new().host("node");
    let share = host.directory().join("share").display().to_string();
    host.strict_shell(&format!("mkdir -p {share}/app")).ok();
    let mut daemon = Daemon::start(host, &["--backup-dir", &format!("{share}/backups")]);
    load_image(&daemon);
    let bind = format!("--mount=type=bind,src={share}/app,dst=/data");
    daemon.docker_line(&format!("create --name stopped {bind} {IMAGE} true")).ok();
    daemon.docker_line(&format!("run -d --name running {bind} {IMAGE} sleep 600")).ok();

    let silence = Silence::cover(daemon.host(), &share);
    daemon.docker_line(&format!("swarm init --advertise-addr {}", daemon.host().address())).ok();
    create_replicas(&daemon, "binds", 8, &[&bind]);
    let volume = format!(
        "--mount=src=far,dst=/data,volume-opt=type=none,volume-opt=o=bind,volume-opt=device={share}/app"
    );
    create_replicas(&daemon, "volumes", 4, &[&volume]);
    let reason = format!("the file system of {share}/app does not answer");
    let create = format!("create -v {share}/app:/data {IMAGE} true");
    let parent = daemon.host().directory().display();
    let nested = format!("run -v {parent}:/host -w /host/share/app {IMAGE} true");
    thread::scope(|scope| {
        for line in ["start stopped", "cp running:/data -", &create, &nested] {
            scope.spawn(|| {
                let refusal = daemon.docker_line(line).refused();
                assert!(refusal.contains(&reason), "{refusal}");
            });
        }
        // The operator repairs a service whose task waits for its mount.
        create_replicas(&daemon, "other", 1, &["--mount=src=near,dst=/near", &volume]);
        await_output(&daemon, &["service", "ps", "other"], |tasks| tasks.contains("Starting"));
        daemon
            .docker_line("service update --detach --no-resolve-image --mount-rm /data other")
            .ok();
        await_running(&daemon, "other", 1);
        for line in ["ps --all", "system df", "volume prune --force", "exec running true"] {
            daemon.docker_line(line).ok();
        }
    });
    await_task_error(&daemon, "binds", &reason);
    daemon.docker_line("rm --force running").ok();
    assert_eq!(daemon.stop(), 0);
    daemon.restart();

    drop(silence);
    await_running(&daemon, "binds", 8);
    await_running(&daemon, "volumes", 4);
    daemon.docker_line("start --attach stopped").ok();
}
