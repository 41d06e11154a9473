//! Helpers that the tests share: a swarm with an image on every node, and functions that read the output of the CLI and
//! the API.

mod services;

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use swarm_testkit::{
    Cluster, Daemon, Engine, Output, busybox_image_tar, require_command, require_hosts, stretched,
    swarm_binary, wait_until,
};

pub use services::{create_idle_service, create_replicas, create_script_service, create_service};

/// The tests' image: busybox, under the name that the documentation uses.
pub const IMAGE: &str = "alpine:latest";

/// The default time limit, long enough for a slow machine. Tests that measure speed have their own limits.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Whether hosts can be created and the CLI is installed.
#[must_use]
pub fn can_run() -> bool {
    require_hosts() && require_command("docker") && require_command("busybox")
}

/// Starts a swarm of `nodes` nodes with the image on each. The first one is the manager.
pub fn swarm(nodes: usize) -> Cluster {
    let cluster = Cluster::swarm(nodes);
    cluster.load(&busybox_image_tar(IMAGE));
    cluster
}

/// Starts a single daemon outside any swarm, with the image.
pub fn single() -> Cluster {
    let cluster = Cluster::start(1);
    cluster.load(&busybox_image_tar(IMAGE));
    cluster
}

/// Gives nodes half a minute before they count as down. On a busy machine, a daemon's restart can take longer than the
/// usual 3 s, and its tasks would move.
pub fn allow_slow_restarts(manager: &impl Engine) {
    manager.docker(&["swarm", "update", "--dispatcher-heartbeat", "50s"]).ok();
}

/// Loads the image into an engine that is not part of a [`Cluster`].
pub fn load_image(engine: &(impl Engine + ?Sized)) {
    let path = engine.host().directory().join("image.tar");
    std::fs::write(&path, busybox_image_tar(IMAGE)).expect("write the image");
    engine.docker(&["load", "--input", &path.to_string_lossy()]).ok();
}

/// Runs a shell script in a new container of the image, with these flags of `docker run`, and removes the container.
pub fn run_in_container(engine: &impl Engine, flags: &str, script: &str) -> Output {
    engine.docker_line_with(&format!("run --rm {flags} {IMAGE} sh -c"), &[script])
}

/// Splits a table of the CLI into cells, header first, where the header's columns begin.
pub fn table(text: &str) -> Vec<Vec<String>> {
    let header: Vec<char> = text.lines().next().unwrap_or_default().chars().collect();
    let starts: Vec<usize> = (0..header.len())
        .filter(|&at| {
            let gap = |back: usize| at >= back && header[at - back] == ' ';
            header[at] != ' ' && (at == 0 || (gap(1) && gap(2)))
        })
        .collect();
    let cut = |line: &str| {
        let line: Vec<char> = line.chars().collect();
        let ends = starts.iter().skip(1).copied().chain([usize::MAX]);
        let cell = |(start, end): (usize, usize)| {
            let end = end.min(line.len());
            line.get(start..end)
                .unwrap_or_default()
                .iter()
                .collect::<String>()
                .trim_end()
                .to_owned()
        };
        starts.iter().copied().zip(ends).map(cell).collect()
    };
    text.lines().map(cut).collect()
}

/// Returns the number of a service's running tasks per node.
pub fn spread(manager: &impl Engine, service: &str) -> BTreeMap<String, usize> {
    let format = "{{.Node}} {{.CurrentState}}";
    let tasks = manager.docker(&[
        "service",
        "ps",
        service,
        "--filter",
        "desired-state=running",
        "--format",
        format,
    ]);
    let mut spread = BTreeMap::new();
    for line in tasks.ok().lines() {
        let (node, state) = line.split_once(' ').expect("two columns");
        if state.starts_with("Running") {
            *spread.entry(node.to_owned()).or_default() += 1;
        }
    }
    spread
}

/// Waits until a service runs these numbers of tasks on these nodes.
#[track_caller]
pub fn await_spread(manager: &impl Engine, service: &str, wanted: &[(&str, usize)]) {
    let wanted: BTreeMap<String, usize> =
        wanted.iter().map(|(node, count)| ((*node).to_owned(), *count)).collect();
    wait_until(PATIENCE, &format!("{service} to run on {wanted:?}"), || {
        (spread(manager, service) == wanted).then_some(())
    });
}

/// Waits until `count` tasks of a service run.
#[track_caller]
pub fn await_running(manager: &impl Engine, service: &str, count: usize) {
    wait_until(PATIENCE, &format!("{count} running tasks of {service}"), || {
        (spread(manager, service).values().sum::<usize>() == count).then_some(())
    });
}

/// Waits until a command's output satisfies the condition, and returns it.
#[track_caller]
pub fn await_output(
    engine: &impl Engine,
    arguments: &[&str],
    condition: impl Fn(&str) -> bool,
) -> String {
    let mut last = String::new();
    let deadline = std::time::Instant::now() + stretched(PATIENCE);
    wait_until(PATIENCE * 2, &format!("docker {arguments:?}"), || {
        let output = engine.docker(arguments);
        last = format!("{}{}", output.stdout, output.stderr);
        let over = std::time::Instant::now() > deadline;
        assert!(!over, "docker {arguments:?} still prints:\n{last}");
        condition(&last).then_some(())
    });
    last
}

/// Waits until a task of a service has this text in its error.
#[track_caller]
pub fn await_task_error(manager: &impl Engine, service: &str, text: &str) {
    let list = ["service", "ps", "--no-trunc", "--format", "{{.Error}}", service];
    await_output(manager, &list, |errors| errors.contains(text));
}

/// Returns the state of an engine's membership in a swarm, such as `active` or `locked`.
#[track_caller]
pub fn local_node_state(engine: &impl Engine) -> String {
    engine.docker(&["info", "--format", "{{.Swarm.LocalNodeState}}"]).ok()
}

/// Returns an engine's `docker node ls` as `hostname: status manager-status`, sorted.
pub fn nodes(engine: &impl Engine) -> Vec<String> {
    let format = "{{.Hostname}}: {{.Status}} {{.ManagerStatus}}";
    let output = engine.docker(&["node", "ls", "--format", format]);
    let mut lines: Vec<String> = output.stdout.lines().map(|line| line.trim().to_owned()).collect();
    lines.sort();
    lines
}

/// Waits until [`nodes`] returns these lines.
#[track_caller]
pub fn await_nodes(engine: &impl Engine, expect: &[&str]) {
    await_nodes_as(engine, expect, str::to_owned);
}

/// Like [`await_nodes`], but passes each line through `convert` first.
#[track_caller]
pub fn await_nodes_as(engine: &impl Engine, expect: &[&str], convert: fn(&str) -> String) {
    let mut last = Vec::new();
    let deadline = std::time::Instant::now() + stretched(PATIENCE);
    wait_until(PATIENCE * 2, "the list of nodes", || {
        last = nodes(engine).iter().map(|line| convert(line)).collect();
        assert!(std::time::Instant::now() < deadline, "{last:?} instead of {expect:?}");
        (last == expect).then_some(())
    });
}

/// Runs `swarm network check` with these flags.
pub fn check_networks(engine: &impl Engine, flags: &[&str]) -> Output {
    let mut command = engine.host().command(swarm_binary());
    command.env("DOCKER_HOST", format!("unix://{}", engine.socket().display()));
    Output::of(command.args(["network", "check"]).args(flags))
}

/// Asserts that the kernel and the DNS server of every node agree with the managers. A node that is down fails this.
#[track_caller]
pub fn assert_networks_agree(manager: &impl Engine) {
    check_networks(manager, &[]).ok();
}

/// Returns the names of an engine's services, sorted.
pub fn services(engine: &impl Engine) -> Vec<String> {
    let listed = engine.docker(&["service", "ls", "--format", "{{.Name}}"]).ok();
    let mut names: Vec<String> = listed.lines().map(str::to_owned).collect();
    names.sort();
    names
}

/// Returns the process ID of each of a daemon's running containers, by container ID.
pub fn processes(daemon: &Daemon) -> BTreeMap<String, String> {
    let containers = daemon.docker(&["ps", "--quiet", "--no-trunc"]).ok();
    let process = |id: &str| daemon.inspect(id, "{{.State.Pid}}");
    containers.lines().map(|id| (id.to_owned(), process(id))).collect()
}

/// Writes a file into the lab's directory and returns its path.
pub fn file(cluster: &Cluster, name: &str, content: &[u8]) -> PathBuf {
    let path = cluster.lab().directory().join(name);
    std::fs::write(&path, content).expect("write a file of the lab");
    path
}

/// Writes a file into the directory of a daemon's host and returns its path.
pub fn file_on(daemon: &Daemon, name: &str, content: &[u8]) -> PathBuf {
    let path = daemon.host().directory().join(name);
    std::fs::write(&path, content).expect("write a file of the host");
    path
}

/// Sends a raw request to the API, for what the CLI would not send. Returns the status and the body.
pub fn request(
    engine: &(impl Engine + ?Sized),
    method: &str,
    path: &str,
    body: &[u8],
) -> (u16, Value) {
    let mut stream = UnixStream::connect(engine.socket()).expect("connect to the API");
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).expect("send a head");
    // A server may answer and close the connection before it has read everything.
    let _ = stream.write_all(body);
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    let answer = String::from_utf8_lossy_owned(answer);
    let (head, body) = answer.split_once("\r\n\r\n").expect("an HTTP answer");
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status");
    // The sizes of chunks may surround the JSON.
    let json = body.find(['{', '[']).zip(body.rfind(['}', ']'])).map(|(from, to)| &body[from..=to]);
    (status, json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or(Value::Null))
}

/// Like [`request`], with a body of JSON.
pub fn send_json(
    engine: &(impl Engine + ?Sized),
    method: &str,
    path: &str,
    body: &Value,
) -> (u16, Value) {
    request(engine, method, path, body.to_string().as_bytes())
}

/// Like [`request`], but the daemon may exit in the meantime. Returns the status, if there was an answer.
pub fn try_request(socket: &Path, method: &str, path: &str, body: &[u8]) -> Option<u16> {
    let mut stream = UnixStream::connect(socket).ok()?;
    stream.set_read_timeout(Some(stretched(PATIENCE))).ok()?;
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(head.as_bytes()).ok()?;
    stream.write_all(body).ok()?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).ok()?;
    String::from_utf8_lossy(&answer).split(' ').nth(1)?.parse().ok()
}
