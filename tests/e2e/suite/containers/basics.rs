//! The embedded engine with the stock CLI: images, containers, volumes, and invalid requests that have no effect.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use swarm_testkit::{Daemon, Engine, busybox_image_tar};

use swarm_e2e::{IMAGE, await_output, can_run, file, request, run_in_container, single};

#[test]
fn images_are_loaded_tagged_imported_and_removed() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let engine = &cluster[0];
    let again = file(&cluster, "again.tar", &busybox_image_tar("again:1"));
    let output = engine.docker(&["load", "--input", again.to_str().expect("a path")]).ok();
    assert_eq!(output, "Loaded image: again:1");
    let id = |name: &str| engine.inspect(name, "{{.Id}}");
    assert!(id(IMAGE).starts_with("sha256:") && id(IMAGE).len() == 71);
    assert_eq!(id("again:1"), id("alpine"), "the same content is the same image");
    engine.docker(&["tag", "alpine", "registry.example/team/app:v1"]).ok();
    let names = engine.docker(&["images", "--format", "{{.Repository}}:{{.Tag}}"]).ok();
    let mut names: Vec<&str> = names.lines().collect();
    names.sort_unstable();
    assert_eq!(names, ["again:1", IMAGE, "registry.example/team/app:v1"]);
    let untagged = engine.docker(&["rmi", "again:1"]).ok();
    assert_eq!(untagged, "Untagged: again:1");
    import(engine, cluster.lab().directory().join("rootfs.tar").to_str().expect("a path"));
    truncated(&cluster);

    engine.docker(&["create", "--name", "user", "alpine", "true"]).ok();
    let output = engine.docker(&["rmi", "alpine", "registry.example/team/app:v1"]).refused();
    assert!(output.contains("conflict: unable to remove repository reference"), "{output}");
    engine.docker(&["rm", "user"]).ok();
    let output = engine.docker(&["rmi", "-f", "alpine", "registry.example/team/app:v1"]);
    assert!(format!("{output}").contains("Deleted: sha256:"), "{output}");
    assert_eq!(engine.docker(&["images", "--quiet"]).ok(), "");
    // CLI 20.10 replaces the message of a 404 with its own.
    assert!(engine.docker(&["rmi", "alpine"]).refused().contains("No such image: alpine"));
    let (status, error) = request(engine, "DELETE", "/images/alpine", b"");
    assert_eq!((status, error["message"].as_str()), (404, Some("No such image: alpine:latest")));
}

fn import(engine: &Daemon, rootfs: &str) {
    engine.docker(&["create", "--name", "source", "alpine", "true"]).ok();
    let mut archive = tar::Builder::new(std::fs::File::create(rootfs).expect("create"));
    archive.append_path_with_name("/bin/busybox", "bin/sh").expect("append");
    archive.finish().expect("finish");
    let id = engine
        .docker(&["import", "--change", "CMD [\"sh\", \"-c\", \"exit 7\"]", rootfs, "imported:1"])
        .ok();
    assert!(id.starts_with("sha256:"), "{id}");
    engine.docker(&["run", "--detach", "--name", "imported", "imported:1"]).ok();
    assert_eq!(engine.docker(&["wait", "imported"]).ok(), "7");
    engine.docker(&["rm", "imported", "source"]).ok();
    engine.docker(&["rmi", "imported:1"]).ok();
}

/// A truncated archive is refused and leaves no data behind.
fn truncated(cluster: &swarm_testkit::Cluster) {
    let engine = &cluster[0];
    let before = engine.docker(&["images", "--all", "--quiet", "--no-trunc"]).ok();
    let mut archive = busybox_image_tar("half:1");
    archive.truncate(archive.len() / 2);
    for (name, content) in [("half.tar", &archive[..]), ("noise.tar", b"this is no archive")] {
        let path = file(cluster, name, content);
        engine.docker(&["load", "--input", path.to_str().expect("a path")]).refused();
    }
    assert_eq!(engine.docker(&["images", "--all", "--quiet", "--no-trunc"]).ok(), before);
    let output = engine.docker(&["inspect", "half:1"]).refused();
    assert!(output.contains("No such object: half:1"), "{output}");
}

#[test]
fn containers_run_log_fail_and_conflict_as_with_docker() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let engine = &cluster[0];
    let run = [
        "run",
        "--detach",
        "--name",
        "one",
        "--env",
        "WHO=world",
        "--workdir",
        "/tmp",
        "--hostname",
        "box",
    ];
    let script = "echo hello $WHO; pwd; hostname; echo trouble >&2; exit 3";
    engine.docker(&[&run[..], &["--label", "tier=web", IMAGE, "sh", "-c", script]].concat()).ok();
    assert_eq!(engine.docker(&["wait", "one"]).ok(), "3");
    let logs = engine.docker(&["logs", "one"]);
    assert_eq!((logs.stdout.as_str(), logs.stderr.as_str()), ("hello world\n/tmp\nbox", "trouble"));
    let columns = "{{.Image}} {{.Names}} {{.Status}}";
    let all = ["ps", "--all", "--filter", "label=tier=web", "--format", columns];
    let status = engine.docker(&all).ok();
    assert!(status.starts_with("alpine:latest one Exited (3) "), "{status}");
    assert_eq!(engine.docker(&["start", "one"]).ok(), "one");
    await_output(engine, &["logs", "one"], |text| text.matches("hello world").count() == 2);

    let long = engine.docker(&["run", "--detach", "--name", "long", IMAGE, "sleep", "1000"]).ok();
    assert_eq!(engine.inspect(&long[..6], "{{.Name}}"), "/long");
    let output = engine.docker(&["rm", "long"]).refused();
    assert!(
        output.contains("container is running: stop the container before removing or force remove"),
        "{output}"
    );
    engine.docker(&["kill", "long"]).ok();
    assert_eq!(engine.docker(&["wait", "long"]).ok(), "137");
    engine.docker(&["rm", "one", "long"]).ok();
    // `run --rm` must have removed the container when it returns.
    for _ in 0..10 {
        assert_eq!(engine.docker(&["run", "--rm", IMAGE, "echo", "short"]).ok(), "short");
    }
    assert_eq!(engine.docker(&["ps", "--all", "--quiet"]).ok(), "");
    refusals(engine);
    ports(engine);
    volumes(engine);
}

fn refusals(engine: &Daemon) {
    let refused = |arguments: &[&str], reason: &str| {
        let output = engine.docker(arguments).refused();
        assert!(output.contains(reason), "docker {arguments:?}: {output}");
    };
    refused(&["create", "--pull", "never", "absent:1"], "No such image: absent:1");
    refused(
        &["run", "--detach", "--name", "lacks", IMAGE, "no-such-command"],
        "executable file not found in $PATH",
    );
    let exit = engine.docker(&["run", "--detach", IMAGE, "no-such-command"]);
    assert_eq!(exit.status, 127, "{exit}");
    refused(
        &["create", "--name", "lacks", IMAGE],
        "The container name \"/lacks\" is already in use by container",
    );
    refused(
        &["create", "--name", "böse!", IMAGE],
        "Invalid container name (böse!), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed",
    );
    let exit = engine.docker(&["run", "--rm", "--name", "gone", IMAGE, "/no/such/command"]);
    assert_eq!(exit.status, 127, "{exit}");
    refused(&["inspect", "gone"], "No such object: gone");
    refused(
        &["create", "--oom-score-adj", "5000", IMAGE],
        "Invalid value 5000, range for oom score adj is [-1000, 1000]",
    );
    refused(&["create", "--cpuset-cpus", "5000", IMAGE], "Requested CPUs are not available");
    refused(&["start", "nobody"], "No such container: nobody");
    refused(&["volume", "create", "no/way"], "includes invalid characters for a local volume name");
    let containers = engine.docker(&["ps", "--all", "--quiet"]).ok();
    let containers: Vec<&str> = containers.lines().collect();
    engine.docker(&[&["rm", "--force"][..], &containers].concat()).ok();
}

fn ports(engine: &Daemon) {
    let run = ["run", "--detach", "--publish", "8080:80"];
    engine.docker(&[&run[..], &["--name", "first", IMAGE, "sleep", "1000"]].concat()).ok();
    assert_eq!(engine.docker(&["port", "first", "80"]).ok().lines().next(), Some("0.0.0.0:8080"));
    let output = engine.docker(&[&run[..], &["--name", "second", IMAGE, "sleep", "1000"]].concat());
    let output = output.refused();
    assert!(
        output.contains("port is already allocated") || output.contains("address already in use"),
        "{output}"
    );
    engine.docker(&["rm", "--force", "first", "second"]).ok();
}

fn volumes(engine: &Daemon) {
    assert_eq!(engine.docker(&["volume", "create", "data"]).ok(), "data");
    let run = |script: &str| {
        let mount = ["run", "--detach", "--volume", "data:/data", IMAGE, "sh", "-c", script];
        let id = engine.docker(&mount).ok();
        let status = engine.docker(&["wait", &id]).ok();
        (id.clone(), status, engine.docker(&["logs", &id]).ok())
    };
    let (writer, status, _) = run("echo kept > /data/file");
    assert_eq!(status, "0");
    let (reader, _, text) = run("cat /data/file");
    assert_eq!(text, "kept");
    assert!(engine.docker(&["volume", "rm", "data"]).refused().contains("volume is in use"));
    engine.docker(&["rm", &writer, &reader]).ok();
    assert_eq!(engine.docker(&["volume", "rm", "data"]).ok(), "data");
    assert!(
        engine
            .docker(&["volume", "inspect", "data"])
            .refused()
            .to_lowercase()
            .contains("no such volume")
    );
}

/// Like Docker's daemon, ours raises its own limit. Its containers get the limit that it was started with.
#[test]
fn containers_get_the_daemons_initial_limit_of_open_files() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let engine = &cluster[0];
    // Returns the soft and the hard limit.
    let files = |limits: &str| -> Vec<String> {
        let line = limits.lines().find(|line| line.starts_with("Max open files"));
        let numbers = line.expect("a limit").split_whitespace().skip(3).take(2);
        numbers.map(str::to_owned).collect()
    };
    let limits_of = |process: &str| {
        files(&std::fs::read_to_string(format!("/proc/{process}/limits")).expect("readable"))
    };
    let own = limits_of("self");
    let raised = limits_of(&engine.pid().to_string());
    let number = |text: &String| text.parse::<u64>().expect("a number");
    assert!(number(&raised[0]) >= number(&own[1]).min(1 << 20), "{raised:?}, at first {own:?}");
    let shown = engine.docker(&["run", "--rm", IMAGE, "cat", "/proc/self/limits"]).ok();
    assert_eq!(files(&shown), own);
}

#[test]
fn invalid_request_bodies_are_refused() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let engine = &cluster[0];
    let create = "/v1.43/containers/create";
    for (body, status) in [
        (&b"{\"Image\": \"alpine\""[..], 400),
        (b"not json", 400),
        (b"{\"Image\": 7}", 400),
        (b"[]", 400),
        (b"{\"Image\": \"alpine\"} trailing", 400),
        (b"", 400),
    ] {
        let (code, answer) = request(engine, "POST", create, body);
        let text = String::from_utf8_lossy(body);
        assert_eq!(code, status, "{text}: {answer}");
        assert!(
            answer["message"].as_str().is_some_and(|message| !message.is_empty()),
            "{text}: {answer}"
        );
    }
    assert_eq!(request(engine, "GET", "/v1.43/nothing/here", b"").0, 404);
    assert_eq!(request(engine, "GET", "/v1.10/version", b"").0, 400);
    let (status, message) = endless(engine, create);
    assert!(status == 413 || status == 400, "{status}: {message}");
    assert_eq!(engine.docker(&["ps", "--all", "--quiet"]).ok(), "", "nothing was created");
}

/// Sends up to 100 MB of JSON, as long as the daemon reads it.
fn endless(engine: &Daemon, path: &str) -> (u16, String) {
    const SIZE: usize = 100 << 20;
    let mut stream = UnixStream::connect(engine.socket()).expect("connect");
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {SIZE}\r\n\r\n{{\"Image\": \""
    );
    stream.write_all(head.as_bytes()).expect("send a head");
    let chunk = vec![b'a'; 1 << 20];
    for _ in 0..100 {
        if stream.write_all(&chunk).is_err() {
            break;
        }
    }
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8_lossy_owned(answer);
    let status = answer.split(' ').nth(1).and_then(|code| code.parse().ok()).unwrap_or_default();
    (status, answer)
}

#[test]
fn a_volume_on_a_file_is_refused_with_the_files_name() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let run =
        |mounts: &str| run_in_container(&cluster[0], &format!("--network none {mounts}"), "true");
    for (mounts, target) in [
        ("-v data:/etc/passwd", "/etc/passwd"),
        ("--mount source=data,target=/etc/group,volume-nocopy", "/etc/group"),
        // This is a link to a file.
        ("-v data:/bin/ls", "/bin/ls"),
    ] {
        let refusal = run(mounts).refused();
        let expect = format!("cannot mount volume over existing file, file exists {target}");
        assert!(refusal.contains(&expect), "{refusal}");
    }
    // Another mount hides the image's file.
    run("--tmpfs /etc -v data:/etc/passwd").ok();
}
