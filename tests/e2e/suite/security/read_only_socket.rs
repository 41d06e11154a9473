//! The socket that the label `swarm.api=read` gives to tasks.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_running, can_run, create_replicas, load_image,
};
use swarm_testkit::{
    Cluster, Daemon, Engine, Output, optional_tool, program_image_tar, wait_until, words,
};

use crate::networks::traefik::find_program;

const PASSWORD: &str = "hunter2";
const LABEL: [&str; 2] = ["--label", "swarm.api=read"];

/// The socket as the task of the service `proxy` on this node has it.
fn mounted(node: &Daemon) -> PathBuf {
    let container = node.docker_line("ps --quiet --filter name=^proxy[.]").ok();
    format!("/proc/{}/root/var/run/docker.sock", node.inspect(&container, "{{.State.Pid}}")).into()
}

/// The file that the daemon serves, whether or not a task has it.
fn served(node: &Daemon) -> PathBuf {
    let id = node.docker_line("ps --quiet --filter name=^proxy[.]").ok();
    node.inspect(&id, "{{range .Mounts}}{{.Source}}{{end}}").into()
}

fn command(node: &Daemon, socket: &Path, line: &str) -> Command {
    let mut command = node.docker_command(&words(line));
    command.env("DOCKER_HOST", format!("unix://{}", socket.display()));
    command
}

fn docker(node: &Daemon, socket: &Path, line: &str) -> Output {
    Output::of(&mut command(node, socket, line))
}

#[test]
fn tasks_read_the_swarm_on_every_node_and_change_nothing() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm(2);
    cluster.daemons().iter().for_each(load_image);
    let manager = &cluster[0];
    create_replicas(manager, "web", 2, &["--env", &format!("TOKEN={PASSWORD}")]);
    manager.docker_given(&["config", "create", "settings", "-"], PASSWORD).ok();
    create_replicas(manager, "proxy", 2, &[&LABEL[..], &["--replicas-max-per-node", "1"]].concat());
    await_running(manager, "web", 2);
    await_running(manager, "proxy", 2);

    for node in cluster.daemons() {
        let socket = mounted(node);
        let run = |line: &str| docker(node, &socket, line);
        assert_eq!(
            run("service ls --format {{.Name}}={{.Replicas}} --filter name=web").ok(),
            "web=2/2"
        );
        assert_eq!(run("node ls --quiet").ok().lines().count(), 2);
        assert_eq!(run("ps --quiet").ok(), node.docker_line("ps --quiet").ok());
        let container = node.docker_line("ps --quiet --filter name=^web[.]").ok();
        let task = manager.docker_line("service ps --quiet web").ok().replace('\n', " ");
        for line in
            ["service inspect web", &format!("inspect {task}"), &format!("inspect {container}")]
        {
            let shown = run(line).ok();
            assert!(shown.contains("TOKEN=") && !shown.contains(PASSWORD), "{line}: {shown}");
        }
        assert!(!run("config inspect --pretty settings").ok().contains(PASSWORD));
        assert!(!run("swarm join-token manager").stdout.contains("SWMTKN"));
        for line in [
            "service logs web",
            "service rm web",
            "swarm unlock-key",
            "swarm leave --force",
            &format!("logs {container}"),
            &format!("exec {container} true"),
            &format!("export {container}"),
            &format!("run --privileged {IMAGE} true"),
        ] {
            assert!(run(line).refused().contains("access denied"), "{line}");
        }
        let chmod = node.docker_line(&format!(
            "exec {} chmod 0 /var/run/docker.sock",
            node.docker_line("ps --quiet --filter name=^proxy[.]").ok()
        ));
        assert!(chmod.refused().contains("Read-only file system"));
        let directory = served(node).with_file_name("").metadata().expect("the directory");
        assert_eq!(directory.mode() & 0o777, 0o700, "other users of the machine must stay out");
    }

    // A worker's socket has the swarm's events, and those of the worker's own containers.
    let socket = mounted(&cluster[1]);
    let file = served(&cluster[1]);
    for (node, name) in [(manager, "managers"), (&cluster[1], "workers")] {
        node.docker_line(&format!("create --name {name} {IMAGE} true")).ok();
    }
    let events =
        "events --since 0 --until=-1s --filter event=create --format {{.Actor.Attributes.name}}";
    let events = docker(&cluster[1], &socket, events).ok();
    let has = |name| events.lines().any(|line| line == name);
    assert!(has("settings") && has("workers") && !has("managers"), "{events}");

    cluster[1].kill();
    cluster[1].restart();
    wait_until(PATIENCE, "the same mount to work again", || {
        docker(&cluster[1], &socket, "service ls").success().then_some(())
    });

    // The managers end the worker's access with its last such task.
    let mut follow = command(&cluster[1], &file, "events --since 0 --filter type=config");
    let mut follow = follow.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("started");
    let mut output = BufReader::new(follow.stdout.take().expect("a pipe"));
    assert_ne!(output.read_line(&mut String::new()).expect("an event"), 0);
    cluster[0].docker_line("service rm proxy").ok();
    wait_until(PATIENCE, "the stream to end", || follow.try_wait().expect("a status"));
    let refusal = docker(&cluster[1], &file, "service ls").refused();
    assert!(refusal.contains("this node has no task with the label swarm.api=read"), "{refusal}");
}

#[test]
fn a_wrong_label_is_refused() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let mount = "--label swarm.api=read --mount type=bind,source=/x,target=/var/run/docker.sock/";
    for (flags, expect) in
        [("--label swarm.api=write", "expected \"read\""), (mount, "remove the mount")]
    {
        let create = format!("service create --detach --no-resolve-image {flags} {IMAGE}");
        assert!(cluster[0].docker_line(&create).refused().contains(expect), "{flags}");
    }
}

#[test]
fn prometheus_finds_tasks_and_nodes_from_a_worker() {
    let prometheus = find_program("prometheus");
    if !(can_run() && optional_tool(prometheus.is_some(), "needs the command prometheus")) {
        return;
    }
    let cluster = Cluster::swarm(2);
    // Any program brings the dynamic loader into the image, which some builds of Prometheus need.
    cluster.load(&program_image_tar(IMAGE, env!("CARGO_BIN_EXE_probe").as_ref()));
    let manager = &cluster[0];
    manager.docker_line("network create --driver overlay net").ok();
    create_replicas(manager, "web", 2, &["--network", "net"]);
    let jobs = ["tasks", "services", "nodes"].map(|role| {
        format!(
            "- {{job_name: {role}, dockerswarm_sd_configs: [{{host: 'unix:///var/run/docker.sock', role: {role}, \
             refresh_interval: 1s}}]}}\n"
        )
    });
    let config = format!("scrape_configs:\n{}", jobs.concat());
    manager.docker_given(&["config", "create", "prometheus.yml", "-"], &config).ok();
    let create = format!(
        "service create --detach --no-resolve-image --name proxy --label swarm.api=read --user 65534 \
         --constraint node.role==worker --config prometheus.yml --mount type=tmpfs,target=/data \
         --mount type=bind,source={},target=/prometheus,readonly {IMAGE} \
         /prometheus --config.file=/prometheus.yml --storage.tsdb.path=/data",
        prometheus.expect("found").display()
    );
    manager.docker_line(&create).ok();
    await_running(manager, "proxy", 1);

    let container = cluster[1].docker_line("ps --quiet --filter name=^proxy[.]").ok();
    let targets = format!("exec {container} wget -qO- http://127.0.0.1:9090/api/v1/targets");
    let wanted = [
        "task_slot\":\"2",
        "network_name\":\"net",
        "node_role\":\"manager",
        "scrapePool\":\"services",
    ];
    await_output(&cluster[1], &words(&targets), |text| wanted.iter().all(|it| text.contains(it)));
}
