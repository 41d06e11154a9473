//! When a verb answers, its effect is visible, and a verb that has begun finishes.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use serde_json::json;
use swarm_e2e::{IMAGE, await_output, can_run, load_image, request};
use swarm_testkit::{Daemon, Engine, Lab};

pub(crate) fn daemon() -> Daemon {
    let daemon = Daemon::start(Lab::new().host("node"), &[]);
    load_image(&daemon);
    daemon
}

/// Sends a request without a body.
fn send(daemon: &Daemon, line: &str) -> UnixStream {
    let mut connection = UnixStream::connect(daemon.socket()).expect("a connection");
    write!(connection, "{line} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n")
        .expect("sent");
    connection
}

fn read_head(connection: &mut UnixStream) -> String {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        connection.read_exact(&mut byte).expect("the head of a response");
        head.extend(byte);
    }
    String::from_utf8_lossy_owned(head)
}

#[test]
fn a_temporary_container_survives_a_restart_and_is_gone_after_a_stop() {
    if !can_run() {
        return;
    }
    let daemon = daemon();
    for end in ["stop -t 0 web", "kill web"] {
        daemon.docker_line(&format!("run -d --rm --name web -v /data {IMAGE} sleep 600")).ok();
        daemon.docker_line("exec web touch /data/kept").ok();
        daemon.docker_line("restart -t 0 web").ok();
        assert_eq!(daemon.docker_line("exec web ls /data").ok(), "kept");
        daemon.docker_line(end).ok();
        assert_eq!(request(&daemon, "GET", "/containers/json?all=1", b"").1, json!([]));
        assert_eq!(daemon.docker_line("volume ls -q").ok(), "");
    }
}

#[test]
fn a_stop_continues_without_its_client() {
    if !can_run() {
        return;
    }
    let daemon = daemon();
    let script = "trap 'echo asked' TERM; echo ready; while true; do sleep 0.1; done";
    daemon.docker(&["run", "-d", "--name", "web", IMAGE, "sh", "-c", script]).ok();
    await_output(&daemon, &["logs", "web"], |text| text.contains("ready"));
    let client = send(&daemon, "POST /containers/web/stop?t=2");
    await_output(&daemon, &["logs", "web"], |text| text.contains("asked"));
    drop(client);
    await_output(&daemon, &["inspect", "-f", "{{.State.ExitCode}}", "web"], |code| code == "137");
}

#[test]
fn the_exit_code_is_known_when_an_attached_stream_ends() {
    if !can_run() {
        return;
    }
    let daemon = daemon();
    daemon.docker(&["create", "--name", "job", IMAGE, "sh", "-c", "exit 7"]).ok();
    for _ in 0..5 {
        let mut attached = send(&daemon, "POST /containers/job/attach?stream=1&stdout=1");
        read_head(&mut attached);
        read_head(&mut send(&daemon, "POST /containers/job/start"));
        attached.read_to_end(&mut Vec::new()).expect("the output");
        let (_, job) = request(&daemon, "GET", "/containers/job/json", b"");
        assert_eq!(
            (&job["State"]["Status"], &job["State"]["ExitCode"]),
            (&json!("exited"), &json!(7))
        );
    }
}

#[test]
fn a_quiet_load_answers_when_the_image_exists() {
    if !can_run() {
        return;
    }
    let daemon = daemon();
    let archive = daemon.docker_command(&["save", IMAGE]).output().expect("an archive").stdout;
    daemon.docker_line(&format!("rmi {IMAGE}")).ok();
    let mut connection = UnixStream::connect(daemon.socket()).expect("a connection");
    let length = archive.len();
    write!(connection, "POST /images/load HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\n")
        .and_then(|()| connection.write_all(&archive))
        .expect("sent");
    assert!(read_head(&mut connection).starts_with("HTTP/1.1 200"));
    assert_eq!(request(&daemon, "GET", &format!("/images/{IMAGE}/json"), b"").0, 200);
}

#[test]
fn a_container_that_waits_for_its_restart_is_removed_only_by_force() {
    if !can_run() {
        return;
    }
    let daemon = daemon();
    daemon.docker_line(&format!("run -d --name loop --restart always {IMAGE} false")).ok();
    await_output(&daemon, &["inspect", "-f", "{{.RestartCount}}", "loop"], |count| count != "0");
    assert!(daemon.docker_line("rm loop").refused().contains("stop the container before removing"));
    daemon.docker_line("rm --force loop").ok();
}
