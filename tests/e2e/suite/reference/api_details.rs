//! Options and answers of the Engine API on which clients other than the command line rely.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde_json::{Value, json};
use swarm_e2e::{IMAGE, await_output, can_run, request, run_in_container, send_json};
use swarm_testkit::{Cluster, Daemon, Engine};

use crate::containers::completion::daemon;

#[track_caller]
fn get(daemon: &Daemon, path: &str) -> Value {
    let (status, body) = request(daemon, "GET", path, b"");
    assert_eq!(status, 200, "{path}: {body}");
    body
}

/// Creates a container of the test image that sleeps, unless `settings` has a command.
#[track_caller]
fn create_container(daemon: &Daemon, name: &str, mut settings: Value) {
    settings["Image"] = json!(IMAGE);
    settings["Cmd"] = settings.get("Cmd").cloned().unwrap_or(json!(["sleep", "600"]));
    let (status, body) =
        send_json(daemon, "POST", &format!("/containers/create?name={name}"), &settings);
    assert_eq!(status, 201, "{body}");
}

#[test]
fn inspect_and_lists_show_what_docker_shows() {
    if !can_run() {
        return;
    }
    let daemon = daemon();
    let host =
        json!({ "PortBindings": { "80/tcp": [] }, "Annotations": { "a": "b" }, "PidsLimit": 9 });
    let mac = "02:42:0a:49:07:1b";
    create_container(
        &daemon,
        "web",
        json!({ "MacAddress": mac, "WorkingDir": "/tmp/", "HostConfig": host }),
    );
    daemon.docker_line("start web").ok();
    daemon.docker_line(&format!("create --name app --link web:db {IMAGE} true")).ok();
    let limit_after = |version, limit| {
        let path = format!("/v1.{version}/containers/web/update");
        assert_eq!(send_json(&daemon, "POST", &path, &json!({ "PidsLimit": limit })).0, 200);
        get(&daemon, "/containers/web/json")["HostConfig"]["PidsLimit"].clone()
    };
    assert_eq!([limit_after(39, 0), limit_after(40, -1)], [9, 0]);

    let web = get(&daemon, "/containers/app/db/json");
    assert_eq!([&web["Name"], &web["Config"]["MacAddress"]], ["/web", mac]);
    assert_eq!(web["Config"]["WorkingDir"], "/tmp");
    assert!(web["NetworkSettings"]["Ports"]["80/tcp"][0]["HostPort"].is_string(), "{web}");
    assert_eq!(get(&daemon, "/containers/app/json")["Config"].get("MacAddress"), None);

    for (version, annotations, containers) in [(45, Value::Null, -1), (51, json!({ "a": "b" }), 2)]
    {
        let path = format!(r#"/v1.{version}/containers/json?filters={{"status":["running"]}}"#);
        assert_eq!(get(&daemon, &path)[0]["HostConfig"]["Annotations"], annotations);
        let images = get(&daemon, &format!("/v1.{version}/images/json?filters=null&shared-size=1"));
        assert_eq!([&images[0]["Containers"], &images[0]["SharedSize"]], [containers, 0]);
    }
    assert_eq!(get(&daemon, "/v1.40/images/json?filter=other"), json!([]));
    assert!(get(&daemon, "/networks/").is_array());
    for since in ["", "--since 0"] {
        let events = daemon
            .docker_line(&format!("events {since} --until=-1s -f event=create -f type=container"));
        assert_eq!(events.ok().lines().count(), 2, "{since}");
    }

    let version = get(&daemon, "/version");
    assert_eq!([&version["Version"], &get(&daemon, "/info")["ServerVersion"]], ["28.5.2"; 2]);
    for command in ["version", "info"] {
        assert!(daemon.docker_line(command).ok().contains(env!("CARGO_PKG_VERSION")), "{command}");
    }
}

#[test]
fn options_of_containers_have_their_effect() {
    if !can_run() {
        return;
    }
    let daemon = daemon();
    let command = ["sh", "-c", "stty size; sleep 600"];
    let host = json!({ "ConsoleSize": [31, 97] });
    create_container(&daemon, "web", json!({ "Tty": true, "Cmd": command, "HostConfig": host }));
    daemon.docker_line("start web").ok();
    await_output(&daemon, &["logs", "web"], |text| text == "31 97");
    let command = ["sh", "-c", "stty size > /size"];
    let exec = json!({ "Tty": true, "Cmd": command, "ConsoleSize": [12, 34] });
    let (_, exec) = send_json(&daemon, "POST", "/containers/web/exec", &exec);
    let path = format!("/exec/{}/start", exec["Id"].as_str().expect("an ID"));
    assert_eq!(send_json(&daemon, "POST", &path, &json!({ "Detach": true })).0, 200);
    await_output(&daemon, &["exec", "web", "sh", "-c", "cat /size || true"], |text| {
        text == "12 34"
    });
    let unknown = json!({ "User": "nobody-here", "Cmd": ["id"] });
    assert_eq!(send_json(&daemon, "POST", "/containers/web/exec", &unknown).0, 400);

    let groups = "grep Groups /proc/self/status | tr -s '\\t ' ' '";
    for (flags, command, expect) in [
        ("--hostname mail --domainname example.test", "hostname -f", "mail.example.test"),
        ("--group-add 7 --group-add 7 --group-add 0", groups, "Groups: 0 7"),
        ("--volume data", "grep -c ' /data ' /proc/mounts", "1"),
    ] {
        assert_eq!(run_in_container(&daemon, flags, command).ok(), expect);
    }
    let nest = "cd /sys/fs/cgroup; [ ! -d pids ] || cd pids; mkdir own";
    run_in_container(&daemon, "--security-opt writable-cgroups=true", nest).ok();
    assert!(run_in_container(&daemon, "", nest).refused().contains("Read-only file system"));
    let control = "/sys/fs/cgroup/memory/memory.oom_control";
    if Path::new(control).exists() {
        let state =
            run_in_container(&daemon, "-m 50m --oom-kill-disable", &format!("cat {control}")).ok();
        assert!(state.contains("oom_kill_disable 1"), "{state}");
    }
}

#[test]
fn an_image_is_mounted_read_only_and_stays_while_it_is_used() {
    if !can_run() {
        return;
    }
    let mut daemon = daemon();
    let fill = "mkdir /data; echo text > /data/file; ln -s ../../../../../../../.. /data/out";
    daemon.docker(&["run", "--name", "source", IMAGE, "sh", "-c", fill]).ok();
    daemon.docker_line("commit source assets").ok();
    let mount = |target, subpath| json!({ "Type": "image", "Source": "assets", "Target": target, "ImageOptions": { "Subpath": subpath } });
    let mounts = [mount("/all", ""), mount("/part", "data")];
    create_container(&daemon, "web", json!({ "HostConfig": { "Mounts": mounts } }));
    create_container(
        &daemon,
        "escape",
        json!({ "HostConfig": { "Mounts": [mount("/a", "data/out")] } }),
    );
    assert!(daemon.docker_line("start escape").refused().contains("escapes the base directory"));
    assert!(daemon.docker_line("rmi assets").refused().contains("is using its referenced image"));
    assert!(daemon.docker_line("cp web:/part/file -").ok().contains("text"));
    assert_eq!(get(&daemon, "/containers/web/json")["Mounts"][0]["Name"], "assets");

    daemon.docker_line("rmi --force assets").ok();
    daemon.docker_line("start web").ok();
    daemon.kill();
    daemon.restart();
    daemon.docker_line("restart -t 0 web").ok();
    assert_eq!(daemon.docker_line("exec web cat /all/data/file /part/file").ok(), "text\ntext");
    assert!(
        daemon.docker_line("exec web touch /part/new").refused().contains("Read-only file system")
    );
    daemon.docker_line("rm --force web escape").ok();
    let mounts = std::fs::read_to_string(format!("/proc/{}/mounts", daemon.pid())).expect("mounts");
    let directory = daemon.host().directory().display().to_string();
    assert!(
        !mounts.lines().any(|line| line.contains(&directory) && line.contains("/image-")),
        "{mounts}"
    );
}

#[test]
fn a_swarm_takes_the_requests_that_ansible_sends() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let manager = &cluster[0];
    for (labels, expect) in [
        (json!({ "a": "b" }), json!({ "a": "b" })),
        (Value::Null, json!({ "a": "b" })),
        (json!({}), json!({})),
    ] {
        let mut swarm = get(manager, "/swarm");
        swarm["Spec"]["Labels"] = labels;
        let path = format!("/swarm/update?version={}", swarm["Version"]["Index"]);
        assert_eq!(send_json(manager, "POST", &path, &swarm["Spec"]).0, 200);
        assert_eq!(get(manager, "/swarm")["Spec"]["Labels"], expect);
    }
    manager.docker_line("swarm update --task-history-limit 3").ok();
    let force = "swarm init --force-new-cluster --task-history-limit";
    assert!(
        manager.docker_line(&format!("{force} 4")).refused().contains("keeps the swarm's settings")
    );
    manager.docker_line(&format!("{force} 3")).ok();
    assert_eq!(request(manager, "GET", r#"/tasks?filters={"service":["none"]}"#, b"").0, 404);
}

#[test]
fn long_queries_are_served_and_every_refusal_has_a_message() {
    if !can_run() {
        return;
    }
    let daemon = daemon();
    let long = "x".repeat(900_000);
    // dockerode repeats the body in the query.
    let path = format!("/v1.41/containers/create?Env={long}&name=web");
    assert_eq!(
        send_json(&daemon, "POST", &path, &json!({ "Image": IMAGE, "Cmd": ["true"] })).0,
        201
    );
    let list = |label: &str| {
        get(&daemon, &format!(r#"/containers/json?all=1&filters={{"label":[{label}]}}"#))
    };
    assert_eq!(list("")[0]["Names"], json!(["/web"]));
    assert_eq!(list(&format!("{long:?}")), json!([]));

    let (status, answer) = request(&daemon, "GET", &format!("/info?a={long}{long}"), b"");
    assert_eq!(status, 414);
    assert!(answer["message"].as_str().is_some_and(|text| text.contains("1 MiB")), "{answer}");
    for (head, message) in [
        ("GET /in fo HTTP/1.1\r\n\r\n".to_owned(), "not valid HTTP/1.1\n"),
        (format!("GET /info HTTP/1.1\r\n{}\r\n", "A: b\r\n".repeat(200)), "too large headers\n"),
    ] {
        let mut stream = UnixStream::connect(daemon.socket()).expect("connect to the API");
        stream.write_all(head.as_bytes()).expect("send a head");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        assert!(answer.ends_with(message), "{answer}");
    }
}

#[test]
fn a_node_follows_its_host_name() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(1);
    cluster[0].host().shell("hostname renamed").ok();
    swarm_testkit::wait_until(swarm_e2e::PATIENCE, "the new name", || {
        (cluster[0].docker_line("node ls --format {{.Hostname}}").ok() == "renamed").then_some(())
    });
}
