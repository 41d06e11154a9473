//! Containers that mount the socket of the API, such as Traefik and Portainer, while the daemon restarts.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::PathBuf;

use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_running, can_run, processes, single, swarm, try_request,
};
use swarm_testkit::{Daemon, Engine, Output, swarm_binary, wait_until};

/// Runs `docker` with these words, and with a sleeping container that has the socket at `/api`.
fn start(daemon: &Daemon, words: &str) {
    // Stacks name the socket through the link `/var/run`, or through a link of the administrator.
    let link = daemon.host().directory().join("docker.sock");
    let _ = symlink(daemon.socket(), &link);
    let mount = format!("type=bind,source={},target=/api", link.display());
    let rest = ["--detach", "--init", "--mount", &mount, IMAGE, "sleep", "1000"];
    daemon.docker_line_with(words, &rest).ok();
}

/// How many of the running containers get an answer through their mount.
fn served(daemon: &Daemon) -> usize {
    let mounts =
        processes(daemon).into_values().map(|pid| PathBuf::from(format!("/proc/{pid}/root/api")));
    mounts.filter(|mount| try_request(mount, "GET", "/_ping", b"") == Some(200)).count()
}

/// Runs another daemon with the same socket.
fn start_rival(daemon: &Daemon) -> Output {
    let directory = daemon.host().directory().join("rival");
    let mut command = daemon.host().command(swarm_binary());
    command.arg("daemon").arg(format!("--host=unix://{}", daemon.socket().display()));
    command.arg("--data-root").arg(&directory).arg("--exec-root").arg(&directory);
    Output::of(command.arg("--pidfile").arg(directory.with_extension("pid")))
}

fn hidden_link(daemon: &Daemon) -> PathBuf {
    let socket = daemon.socket();
    let name = socket.file_name().expect("a name").display();
    socket.with_file_name(format!(".{name}.kept"))
}

fn warnings(daemon: &Daemon) -> String {
    daemon.docker(&["info", "--format", "{{json .Warnings}}"]).ok()
}

#[test]
fn the_socket_stays_the_same_through_restarts_and_crashes() {
    if !can_run() {
        return;
    }
    let mut cluster = single();
    let daemon = &mut cluster[0];
    start(daemon, "run --name first");
    let inode = fs::metadata(daemon.socket()).expect("the socket").ino();

    assert!(start_rival(daemon).refused().contains("is served by another daemon"));
    assert_eq!(daemon.stop(), 0);
    assert!(daemon.docker(&["ps"]).refused().contains("Cannot connect to the Docker daemon"));
    daemon.restart();
    assert_eq!(served(daemon), 1);

    // Any container that mounts the socket keeps it.
    start(daemon, "run --name second");
    daemon.docker(&["rm", "--force", "first"]).ok();
    daemon.kill();
    daemon.restart();
    assert_eq!(served(daemon), 1);

    // Start scripts often remove the socket of a daemon that has crashed.
    daemon.kill();
    fs::remove_file(daemon.socket()).expect("remove the socket");
    daemon.restart();
    assert_eq!(served(daemon), 1);
    let socket = fs::metadata(daemon.socket()).expect("the socket");
    assert_eq!((socket.ino(), socket.mode() & 0o777), (inode, 0o660));
    assert!(!warnings(daemon).contains("API socket"));

    daemon.docker(&["rm", "--force", "second"]).ok();
    assert_eq!(daemon.stop(), 0);
    daemon.restart();
    daemon.docker(&["ps"]).ok();
    assert!(!hidden_link(daemon).exists());
}

#[test]
fn tasks_with_a_dead_socket_are_replaced_once_and_containers_are_named() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1);
    let daemon = &mut cluster[0];
    start(daemon, "run --name plain");
    start(daemon, "service create --no-resolve-image --name proxy --restart-delay 100ms");
    start(daemon, "service create --no-resolve-image --name once --restart-condition none");
    await_running(daemon, "proxy", 1);
    await_running(daemon, "once", 1);

    // Without the link the socket is lost, as it is with the released versions.
    assert_eq!(daemon.stop(), 0);
    fs::remove_file(hidden_link(daemon)).expect("remove the link");
    daemon.restart();
    let errors = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", "proxy"];
    await_output(daemon, &errors, |errors| errors.contains("its mount of the API socket"));
    wait_until(PATIENCE, "both services to have the new socket", || {
        (served(daemon) == 2).then_some(())
    });
    assert!(warnings(daemon).contains("until they are restarted: plain\""), "{}", warnings(daemon));
    daemon.docker(&["restart", "plain"]).ok();
    assert!(!warnings(daemon).contains("API socket"));

    let before = processes(daemon);
    assert_eq!(daemon.stop(), 0);
    daemon.restart();
    assert_eq!(served(daemon), 3);
    assert!(!warnings(daemon).contains("API socket"));
    assert_eq!(processes(daemon), before);
    assert_eq!(
        daemon.docker(&["service", "ps", "--quiet", "proxy", "once"]).ok().lines().count(),
        3
    );
}
