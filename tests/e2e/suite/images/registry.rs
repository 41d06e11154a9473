//! Images from a real registry: pulls with and without a password, the digest that a service keeps, and a node's
//! credential helper.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use swarm_testkit::{
    Daemon, Engine, Host, Lab, busybox_image_tar, require_command, start_registry, wait_until,
};

use crate::support::cli_version::looks_up_images;
use swarm_e2e::{IMAGE, PATIENCE, await_output, await_running, can_run};

/// The user `user` with the password `secret`.
pub(crate) const HTPASSWD: &str =
    "user:$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n";
const BASIC: &str = "dXNlcjpzZWNyZXQ=";

#[test]
fn images_are_pulled_and_services_keep_their_digest() {
    if !(can_run() && require_command("docker-registry")) {
        return;
    }
    let lab = Lab::new();
    let flags = ["--insecure-registry", "10.77.0.1:5000", "--insecure-registry", "10.77.0.1:5001"];
    let manager = Daemon::start(lab.host("node1"), &flags);
    let helper = lab.directory().join("docker-credential-test");
    let setting = format!("--credential-helper=10.77.0.1:5001={}", helper.display());
    let worker = Daemon::start(lab.host("node2"), &[&flags[..], &[&setting]].concat());
    let open = Registry::start(manager.host(), 5000, None);
    let closed = Registry::start(manager.host(), 5001, Some(HTPASSWD));
    let first = open.push("team/app", "v1", "first");
    closed.push("team/secret", "v1", "secret");

    pull(&manager, &first);
    pull_all_tags(&manager, &open);
    pull_with_password(&manager);
    join(&manager, &worker);
    keep_digest(&manager, &worker, &open, &first);
    follow_tag(&manager, &open);
    pass_password_to_worker(&manager, &worker);
    resolve_images_of_stacks(&manager, &closed);
    closed.push("team/secret", "v2", "later");
    ask_helper(&manager, &worker, &helper);
}

fn pull(engine: &Daemon, digest: &str) {
    let output = engine.docker(&["pull", "127.0.0.1:5000/team/app:v1"]).ok();
    assert!(output.contains("v1: Pulling from team/app"), "{output}");
    assert!(output.contains(&format!("Digest: {digest}")), "{output}");
    assert!(
        output.contains("Status: Downloaded newer image for 127.0.0.1:5000/team/app:v1"),
        "{output}"
    );
    let again = engine.docker(&["pull", "127.0.0.1:5000/team/app:v1"]).ok();
    assert!(
        again.contains("Status: Image is up to date for 127.0.0.1:5000/team/app:v1"),
        "{again}"
    );
    engine.docker(&["run", "--detach", "--name", "app", "127.0.0.1:5000/team/app:v1"]).ok();
    assert_eq!(engine.docker(&["wait", "app"]).ok(), "0");
    assert_eq!(engine.docker(&["logs", "app"]).ok(), "first");
    engine.docker(&["rm", "app"]).ok();
    let absent = engine.docker(&["pull", "127.0.0.1:5000/team/app:v9"]).refused();
    assert!(absent.contains("manifest unknown") || absent.contains("not found"), "{absent}");
}

/// The repository has no tag `latest`.
fn pull_all_tags(engine: &Daemon, registry: &Registry) {
    for tag in ["a", "b", "c"] {
        registry.push("team/many", tag, tag);
    }
    let output = engine.docker(&["pull", "--all-tags", "127.0.0.1:5000/team/many"]).ok();
    assert!(output.contains("b: Pulling from team/many"), "{output}");
    let last = "Status: Downloaded newer image for 127.0.0.1:5000/team/many";
    assert_eq!(output.matches("Status: ").count(), 1, "{output}");
    assert!(output.contains(last), "{output}");
    let tags = ["images", "--format", "{{.Tag}}", "127.0.0.1:5000/team/many"];
    let mut tags: Vec<_> = engine.docker(&tags).ok().lines().map(str::to_owned).collect();
    tags.sort_unstable();
    assert_eq!(tags, ["a", "b", "c"]);
    engine.docker(&["pull", "--all-tags", "127.0.0.1:5000/team/none"]).refused();
}

fn pull_with_password(engine: &Daemon) {
    let secret = "127.0.0.1:5001/team/secret:v1";
    let output = engine.docker(&["pull", secret]).refused();
    assert!(output.contains("no basic auth credentials"), "{output}");
    let directory = engine.host().directory().join("docker-config");
    let entry = json!({ "auth": BASIC });
    let config = json!({ "auths": { "127.0.0.1:5001": entry, "10.77.0.1:5001": entry } });
    std::fs::create_dir_all(&directory).expect("make the CLI's directory");
    std::fs::write(directory.join("config.json"), config.to_string()).expect("log the CLI in");
    let output = engine.docker(&["pull", secret]).ok();
    assert!(output.contains(&format!("Downloaded newer image for {secret}")), "{output}");
}

fn join(manager: &Daemon, worker: &Daemon) {
    manager.docker(&["swarm", "init", "--advertise-addr", "10.77.0.1"]).ok();
    let token = manager.docker(&["swarm", "join-token", "--quiet", "worker"]).ok();
    worker.docker(&["swarm", "join", "--token", &token, "10.77.0.1:2377"]).ok();
}

/// A service keeps the image that its tag referred to when it was created, until it is updated.
fn keep_digest(manager: &Daemon, worker: &Daemon, registry: &Registry, first: &str) {
    let tag = "10.77.0.1:5000/team/app:v1";
    let create = ["service", "create", "--detach", "--name", "app", "--stop-grace-period", "1s"];
    manager.docker(&[&create[..], &[tag, "sleep", "1000"]].concat()).ok();
    await_running(manager, "app", 1);
    let image =
        ["service", "inspect", "--format", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", "app"];
    assert_eq!(manager.docker(&image).ok(), format!("{tag}@{first}"));
    let second = registry.push("team/app", "v1", "second");
    assert_ne!(first, second);
    manager.docker(&["service", "scale", "--detach", "app=2"]).ok();
    await_running(manager, "app", 2);
    assert_eq!(manager.docker(&image).ok(), format!("{tag}@{first}"));
    let id = await_output(worker, &["ps", "--quiet"], |ids| ids.lines().count() == 1);
    let own = worker.inspect(&id, "{{.Config.Image}}");
    assert_eq!(own, format!("{tag}@{first}"), "the tag's new image must not be used");
    let name = if looks_up_images() { tag.to_owned() } else { format!("{tag}@{second}") };
    manager.docker(&["service", "update", "--detach", "--image", &name, "app"]).ok();
    assert_eq!(manager.docker(&image).ok(), format!("{tag}@{second}"));
    await_running(manager, "app", 2);
    manager.docker(&["service", "rm", "app"]).ok();
}

/// Without a digest, a new task runs what the tag is now. If the registry refuses, it runs the node's image.
fn follow_tag(manager: &Daemon, registry: &Registry) {
    let tag = "10.77.0.1:5000/team/moving:v1";
    let image_of_task = |number: usize| {
        let ps = ["ps", "--quiet", "--filter", &format!("label=number={number}")];
        let id = await_output(manager, &ps, |ids| ids.lines().count() == 1);
        manager.inspect(&id, "{{.Image}}")
    };
    let update = |number: usize, image: &str| {
        let line = format!(
            "service update --detach --no-resolve-image --force --image {image} \
             --container-label-add number={number} moving"
        );
        manager.docker_line(&line).ok();
        image_of_task(number)
    };
    registry.push("team/moving", "v1", "first");
    let create = "service create --detach --no-resolve-image --name moving --stop-signal KILL \
                  --constraint node.role==manager --container-label number=0";
    manager.docker_line(&format!("{create} {tag} sleep 1000")).ok();
    let first = image_of_task(0);
    registry.push("team/moving", "v1", "second");
    // A busy machine may miss the time limit of the check.
    let mut number = 0;
    let second = wait_until(PATIENCE, "a task with the new image", || {
        number += 1;
        Some(update(number, tag)).filter(|image| *image != first)
    });
    let unknown = "10.77.0.1:5000/team/moving:unknown";
    manager.docker(&["tag", tag, unknown]).ok();
    assert_eq!(update(number + 1, unknown), second);
    manager.docker(&["service", "rm", "moving"]).ok();
}

/// The worker has no password of its own, but receives it with the task.
fn pass_password_to_worker(manager: &Daemon, worker: &Daemon) {
    let flags = ["--with-registry-auth", "--constraint", "node.hostname==node2"];
    let create = ["service", "create", "--detach", "--name", "secret"];
    let image = "10.77.0.1:5001/team/secret:v1";
    manager.docker(&[&create[..], &flags, &[image, "sleep", "1000"]].concat()).ok();
    await_running(manager, "secret", 1);
    let tasks = worker.docker(&["ps", "--quiet", "--filter", "name=^secret[.]"]);
    assert_eq!(tasks.ok().lines().count(), 1);
}

/// `--resolve-image` decides whether a stack follows its tag. The worker needs the password for each new image.
fn resolve_images_of_stacks(manager: &Daemon, registry: &Registry) {
    let file = "version: '3.8'
services:
  app:
    image: 10.77.0.1:5001/team/stack:v1
    command: sleep 1000
    stop_signal: SIGKILL
    deploy: { placement: { constraints: [node.hostname==node2] } }";
    let [first, second] = ["first", "second"].map(|line| registry.push("team/stack", line, line));
    for (pushed, resolve, expect) in [
        ("first", "changed", &first),
        ("second", "changed", &first),
        ("second", "never", &first),
        ("second", "always", &second),
    ] {
        registry.push("team/stack", "v1", pushed);
        let deploy = ["stack", "deploy", "--with-registry-auth", "--resolve-image", resolve];
        manager.docker_given(&[&deploy[..], &["-c", "-", "s"]].concat(), file).ok();
        let ps = ["stack", "ps", "s", "--no-trunc", "--format", "{{.Image}} {{.CurrentState}}"];
        let tasks =
            await_output(manager, &ps, |tasks| tasks.contains(&format!("{expect} Running")));
        assert_eq!(tasks.lines().count(), if *expect == first { 1 } else { 2 }, "{tasks}");
    }
}

/// The credentials that came with the service no longer work, so the worker asks its helper.
fn ask_helper(manager: &Daemon, worker: &Daemon, helper: &std::path::Path) {
    let install = |script: &str| {
        let new = helper.with_extension("new");
        std::fs::write(&new, format!("#!/bin/sh\n{script}\n")).expect("write the helper");
        std::fs::set_permissions(&new, PermissionsExt::from_mode(0o755)).expect("chmod");
        std::fs::rename(new, helper).expect("install the helper");
    };
    install("echo hunter2; echo hunter2 >&2; exit 3");
    let expired = json!({ "auths": { "10.77.0.1:5001": { "auth": "dXNlcjpleHBpcmVk" } } });
    let config = manager.host().directory().join("docker-config/config.json");
    std::fs::write(config, expired.to_string()).expect("log the CLI in");
    let image = "10.77.0.1:5001/team/secret:v2";
    let flags =
        ["--with-registry-auth", "--constraint=node.hostname==node2", "--restart-delay=200ms"];
    let create = ["service", "create", "--detach", "--name", "helped"];
    manager.docker(&[&create[..], &flags, &[image, "sleep", "1000"]].concat()).ok();
    let errors = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", "helped"];
    let errors = await_output(manager, &errors, |errors| errors.contains("exit status: 3"));
    assert!(errors.contains("unauthorized") && errors.contains("credential helper"), "{errors}");
    install(
        r#"[ "$1 $(cat)" = "get 10.77.0.1:5001" ] && echo '{"Username":"user","Secret":"secret"}'"#,
    );
    await_running(manager, "helped", 1);
    assert!(!(errors + &worker.log()).contains("hunter2"));
    // The helper is for tasks only.
    assert!(worker.docker(&["pull", image]).refused().contains("no basic auth credentials"));
}

/// A registry on a host; it stops with the host.
pub(crate) struct Registry<'a> {
    host: &'a Host,
    port: u16,
    closed: bool,
}

impl<'a> Registry<'a> {
    pub(crate) fn start(host: &'a Host, port: u16, htpasswd: Option<&str>) -> Self {
        start_registry(host, port, htpasswd);
        Self { host, port, closed: htpasswd.is_some() }
    }

    /// Pushes an image that prints a line, and returns its digest.
    fn push(&self, name: &str, tag: &str, line: &str) -> String {
        let files = unpack(&busybox_image_tar(IMAGE));
        let list: Value = serde_json::from_slice(&files["manifest.json"]).expect("a manifest");
        let content = |path: &Value| &files[path.as_str().expect("a path")];
        let layer = content(&list[0]["Layers"][0]);
        let config = content(&list[0]["Config"]);
        let mut config: Value = serde_json::from_slice(config).expect("a configuration");
        config["config"]["Cmd"] = json!(["echo", line]);
        let config = config.to_string();
        let part = |media_type: &str, content: &[u8]| {
            let digest = self.upload(name, content);
            json!({ "mediaType": media_type, "size": content.len(), "digest": digest })
        };
        let media_type = "application/vnd.docker.distribution.manifest.v2+json";
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": media_type,
            "config": part("application/vnd.docker.container.image.v1+json", config.as_bytes()),
            "layers": [part("application/vnd.docker.image.rootfs.diff.tar", layer)],
        });
        let manifest = manifest.to_string();
        self.send("PUT", &format!("/v2/{name}/manifests/{tag}"), media_type, manifest.as_bytes());
        digest(manifest.as_bytes())
    }

    fn upload(&self, name: &str, content: &[u8]) -> String {
        let digest = digest(content);
        let binary = "application/octet-stream";
        let answer = self.send("POST", &format!("/v2/{name}/blobs/uploads/"), binary, b"");
        let location = answer.lines().find_map(|line| line.strip_prefix("Location: "));
        let location = location.expect("a place to upload to").trim_end();
        let path = location.find("/v2/").map(|start| &location[start..]).expect("a path");
        self.send("PUT", &format!("{path}&digest={digest}"), binary, content);
        digest
    }

    /// Sends a request that must succeed, and returns the answer.
    fn send(&self, method: &str, path: &str, media_type: &str, body: &[u8]) -> String {
        let connect = || TcpStream::connect((Ipv4Addr::LOCALHOST, self.port));
        let mut stream = self.host.in_network(connect).expect("connect to the registry");
        let password =
            if self.closed { format!("Authorization: Basic {BASIC}\r\n") } else { String::new() };
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: 127.0.0.1:{}\r\nConnection: close\r\n{password}\
             Content-Type: {media_type}\r\nContent-Length: {}\r\n\r\n",
            self.port,
            body.len()
        );
        stream.write_all(head.as_bytes()).expect("send a head");
        stream.write_all(body).expect("send a body");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        assert!(answer.starts_with("HTTP/1.1 2"), "{method} {path}: {answer}");
        answer
    }
}

fn digest(content: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(content)))
}

fn unpack(archive: &[u8]) -> BTreeMap<String, Vec<u8>> {
    let mut archive = tar::Archive::new(archive);
    let entries = archive.entries().expect("an archive");
    entries
        .map(|entry| {
            let mut entry = entry.expect("an entry");
            let path = entry.path().expect("a path").to_string_lossy().into_owned();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).expect("read an entry");
            (path, content)
        })
        .collect()
}
