//! `docker exec` and `attach` where daemons restart and clients leave.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Stdio;

use swarm_e2e::{IMAGE, PATIENCE, can_run, load_image, request, single};
use swarm_testkit::{Daemon, Engine, Lab, require_command, wait_until};

/// The exit code that the API reports for an exec once it has ended.
fn exit_code(daemon: &Daemon, id: &str) -> Option<i64> {
    let (status, exec) = request(daemon, "GET", &format!("/exec/{id}/json"), b"");
    assert_eq!(status, 200, "{exec}");
    exec["ExitCode"].as_i64()
}

#[test]
fn a_process_continues_while_the_daemon_restarts_and_without_its_client() {
    if !can_run() {
        return;
    }
    let mut cluster = single();
    let daemon = &cluster[0];
    daemon.docker(&["run", "-d", "--name", "web", IMAGE, "sleep", "1000"]).ok();
    let command = "while [ ! -e /tmp/go ]; do sleep 0.1; done; exit 5";
    let body = format!(r#"{{"AttachStdout":true,"Cmd":["sh","-c","{command}"]}}"#);
    let (status, exec) = request(daemon, "POST", "/containers/web/exec", body.as_bytes());
    assert_eq!(status, 201, "{exec}");
    let id = exec["Id"].as_str().expect("an ID").to_owned();
    let (status, _) = request(daemon, "POST", &format!("/exec/{id}/start"), br#"{"Detach":true}"#);
    assert_eq!(status, 200);
    // A client that is killed does not take its process with it.
    let mut client = daemon
        .docker_command(&[
            "exec",
            "web",
            "sh",
            "-c",
            "echo started; until [ -e /tmp/go ]; do sleep 0.1; done; touch /tmp/left; sleep 1000",
        ])
        .stdout(Stdio::piped())
        .spawn()
        .expect("a client");
    let mut output = [0; 8];
    client.stdout.take().expect("piped").read_exact(&mut output).expect("output");
    client.kill().expect("killed");
    client.wait().expect("ended");

    cluster[0].kill();
    cluster[0].restart();
    let daemon = &cluster[0];
    assert_eq!(exit_code(daemon, &id), None);
    daemon.docker(&["exec", "web", "touch", "/tmp/go"]).ok();
    wait_until(PATIENCE, "the process without a client", || {
        daemon.docker(&["exec", "web", "ls", "/tmp/left"]).success().then_some(())
    });
    let code = wait_until(PATIENCE, "the end of the process", || exit_code(daemon, &id));
    assert_eq!(code, 5);
    let processes = daemon.docker(&["exec", "web", "ps"]).ok();
    assert!(!processes.contains("swarm"), "{processes}");
    // Processes end with their container, and leave nothing behind.
    daemon.docker(&["exec", "-d", "web", "sleep", "1000"]).ok();
    daemon.docker(&["rm", "-f", "web"]).ok();
    let (status, _) = request(daemon, "GET", &format!("/exec/{id}/json"), b"");
    assert_eq!(status, 404);
}

/// Docker's client takes an exec without an exit code for a success, so the response must be the refusal.
#[test]
fn a_start_is_refused_if_the_container_has_paused_or_stopped_since_the_creation() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    daemon.docker(&["run", "-d", "--name", "web", IMAGE, "sleep", "1000"]).ok();
    let [first, second] = [(); 2].map(|()| {
        let body = br#"{"Cmd":["false"],"AttachStdout":true}"#;
        let (_, exec) = request(daemon, "POST", "/containers/web/exec", body);
        exec["Id"].as_str().expect("an ID").to_owned()
    });
    let start = |id: &str, detach: bool| {
        let body = format!(r#"{{"Detach":{detach}}}"#);
        request(daemon, "POST", &format!("/exec/{id}/start"), body.as_bytes())
    };
    let assert_refused = |id: &str, cause: &str| {
        for detach in [false, true] {
            let (status, error) = start(id, detach);
            assert_eq!(status, 409, "{error}");
            assert!(error["message"].as_str().is_some_and(|text| text.contains(cause)), "{error}");
        }
    };

    daemon.docker(&["pause", "web"]).ok();
    assert_refused(&first, "is paused");
    daemon.docker(&["unpause", "web"]).ok();
    assert_eq!(start(&first, true).0, 200);
    assert_eq!(wait_until(PATIENCE, "the end of the process", || exit_code(daemon, &first)), 1);

    daemon.docker(&["kill", "web"]).ok();
    assert_refused(&second, "is not running");
}

#[test]
fn detach_keys_leave_the_terminal_and_not_the_process() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    daemon.docker(&["run", "-dit", "--name", "shell", IMAGE, "sh"]).ok();
    let mut attached = UnixStream::connect(daemon.socket()).expect("connected");
    let path = "/containers/shell/attach?stream=1&stdin=1&stdout=1&detachKeys=ctrl-x,y";
    write!(
        attached,
        "POST {path} HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
    )
    .expect("sent");
    attached.write_all(b"echo $((40 + 2))\n").expect("sent");
    let mut output = String::new();
    while !output.contains("\n42") {
        let mut buffer = [0; 1024];
        let count = attached.read(&mut buffer).expect("output");
        assert!(count > 0, "{output}");
        output.push_str(&String::from_utf8_lossy(&buffer[..count]));
    }
    attached.write_all(b"\x18y").expect("sent");
    attached.read_to_string(&mut output).expect("the connection ends");
    assert_eq!(daemon.inspect("shell", "{{.State.Running}}"), "true");
}

#[test]
fn bad_requests_and_stalled_clients_do_no_harm() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    daemon.docker(&["run", "-d", "--name", "web", IMAGE, "sleep", "1000"]).ok();
    let huge = format!(r#""User":"{}""#, "x".repeat(7 << 20));
    for (field, expect) in [
        (r#""Env":["=x"]"#, "invalid environment variable: =x"),
        (r#""Env":["A=\u0000"]"#, "Env must not contain a NUL byte"),
        (r#""ConsoleSize":[1,70000]"#, "ConsoleSize must have a height and a width below 65536"),
        (&huge, "argument list too long"),
    ] {
        let body = format!(r#"{{"Cmd":["true"],{field}}}"#);
        let (status, error) = request(daemon, "POST", "/containers/web/exec", body.as_bytes());
        assert_eq!((status, error["message"].as_str()), (400, Some(expect)));
    }
    assert_eq!(daemon.inspect("web", "{{len .ExecIDs}}"), "0");

    // Only a privileged exec has more capabilities than its container.
    daemon.docker(&["exec", "web", "ip", "link", "set", "lo", "down"]).refused();
    daemon.docker(&["exec", "--privileged", "web", "ip", "link", "set", "lo", "down"]).ok();

    // An exec outlives its detach keys.
    let body = br#"{"Cmd":["cat"],"Tty":true,"AttachStdin":true,"AttachStdout":true,"DetachKeys":"ctrl-x"}"#;
    let (_, exec) = request(daemon, "POST", "/containers/web/exec", body);
    let id = exec["Id"].as_str().expect("an ID");
    let mut attached = UnixStream::connect(daemon.socket()).expect("connected");
    attached.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    write!(
        attached,
        "POST /exec/{id}/start HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\
         Content-Type: application/json\r\nContent-Length: 12\r\n\r\n{{\"Tty\":true}}\x18"
    )
    .expect("sent");
    attached.read_to_end(&mut Vec::new()).expect("the connection ends");
    assert!(daemon.docker(&["top", "web"]).ok().contains("cat"));

    // A client that stops reading does not hold up the container's removal.
    let mut command = daemon.docker_command(&["exec", "web", "cat", "/dev/zero"]);
    let mut client =
        command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("a client");
    client.stdout.as_mut().expect("piped").read_exact(&mut [0]).expect("output");
    daemon.docker(&["exec", "web", "true"]).ok();
    daemon.docker(&["rm", "-f", "web"]).ok();
    client.wait_with_output().expect("the output ends");
}

#[test]
fn an_external_runtime_fails_with_the_same_message() {
    if !(can_run() && require_command("runc")) {
        return;
    }
    let daemon = Daemon::start(Lab::new().host("node"), &["--add-runtime", "external=runc"]);
    load_image(&daemon);
    let outputs = ["", "--runtime external"].map(|runtime| {
        let id =
            daemon.docker_line(&format!("run -d --network none {runtime} {IMAGE} sleep 600")).ok();
        let output = daemon.docker(&["exec", &id, "absent"]);
        assert!(!output.success());
        format!("{}{}", output.stdout, output.stderr)
    });
    assert!(outputs[0].contains("executable file not found"), "{outputs:?}");
    assert_eq!(outputs[0], outputs[1]);
    let run = format!("run --network none --runtime external {IMAGE} absent");
    let refusal = daemon.docker_line(&run).refused();
    assert_eq!(refusal.matches("unable to start container process").count(), 1, "{refusal}");
}
