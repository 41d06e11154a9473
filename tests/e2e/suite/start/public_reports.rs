//! Problems with Docker that users reported in public, each as the few commands that reproduce it.

use swarm_testkit::{Cluster, Daemon, Engine, Output};

use swarm_e2e::{
    IMAGE, await_output, await_running, can_run, create_service, request, single, swarm,
};

/// The exit status of `timeout` for a command that it has ended.
const TIMED_OUT: i32 = 124;

/// Runs a shell command on the daemon's host, with the CLI's settings and the image in `$I`.
fn shell_with_cli(engine: &Daemon, line: &str) -> Output {
    let host = engine.host();
    let directory = host.directory().join("shell");
    std::fs::create_dir_all(&directory).expect("a directory to work in");
    let mut command = host.command("timeout");
    let line = format!("cd {} && {{ {line}; }}", directory.display());
    command.args(["60", "sh", "-c", &line]).env("I", IMAGE);
    command
        .env("DOCKER_HOST", format!("unix://{}", host.directory().join("docker.sock").display()));
    command.env("DOCKER_CONFIG", host.directory().join("docker-config"));
    Output::of(&mut command)
}

/// The reports: the subject, the command that reproduces it, and the correct output.
const CONTAINER_REPORTS: &[(&str, &str, &str)] = &[
    (
        "archives compressed with xz and bzip2 are imported",
        "docker create --name source $I >/dev/null; mkdir -p rootfs/bin; cp $(command -v busybox) rootfs/bin/sh; \
         for z in xz bzip2; do tar -C rootfs -c . | $z -1 | docker import - $z:1 >/dev/null; \
         docker run --rm $z:1 /bin/sh -c 'echo fine'; done",
        "fine\nfine",
    ),
    (
        "a bind mount works below a symlink that is inside another bind mount",
        "mkdir -p a b; ln -sfn /opt/inside a/link; echo hi >b/file; \
         docker run --rm -v $PWD/a:/data -v $PWD/b:/data/link $I cat /opt/inside/file",
        "hi",
    ),
    (
        "images and volumes have events",
        "s=$(date +%s.%N); docker tag $I told:1; docker rmi told:1 >/dev/null; docker volume create told >/dev/null; \
         docker volume rm told >/dev/null; \
         docker events --since $s --until $(date +%s.%N) --format '{{.Type}} {{.Action}}'",
        "image tag\nimage untag\nvolume create\nvolume destroy",
    ),
    (
        "on the host network a container has the host's name",
        "[ $(docker run --rm --network host $I hostname) = $(hostname) ] && echo the same",
        "the same",
    ),
    (
        "templates can use fields that may be empty",
        "docker create --name fields $I >/dev/null; docker inspect -f '[{{.Config.User}}{{.Config.WorkingDir}}]' fields",
        "[]",
    ),
    (
        "without IPC nothing is mounted on /dev/shm",
        "docker run --rm --ipc none $I grep -c /dev/shm /proc/mounts",
        "0",
    ),
    ("the output is shown without a log", "docker run --rm --log-driver none $I echo seen", "seen"),
    ("max-file needs no max-size", "docker run --rm --log-opt max-file=3 $I echo fine", "fine"),
    (
        "names are filtered by regular expressions, with their slash",
        "docker create --name regex1 $I >/dev/null; docker create --name aregex $I >/dev/null; \
         for f in '^/regex.$' 'regex$' '^regex'; do docker ps -aq -f name=$f | wc -l; done",
        "1\n1\n1",
    ),
    (
        "a stopped container can start after its image was removed with force",
        "tar -C rootfs -c . | docker import - kept:1 >/dev/null; \
         docker create --name kept kept:1 /bin/sh -c 'echo alive' >/dev/null; docker rmi -f kept:1 >/dev/null; \
         docker images -q kept | wc -l; docker start -a kept",
        "0\nalive",
    ),
    (
        "standard input and its end reach the container",
        "seq 1 100000 | docker run --rm -i $I sh -c 'cat | wc -l'; printf 'a' | docker run --rm -i --log-driver none $I cat",
        "100000\na",
    ),
    (
        "output without a newline is shown at once",
        "mkfifo answer; exec 3<>answer; \
         docker run --rm -i $I sh -c 'printf ready; read x' <&3 | { head -c 5; echo done >&3; }",
        "ready",
    ),
    (
        "docker wait returns at the next exit of a container that restarts",
        "docker run -d --name again --restart always $I sh -c 'sleep 0.3; exit 3' >/dev/null; docker wait again; \
         docker rm -f again",
        "3\nagain",
    ),
    (
        "the last line is a single line, however fast the container prints",
        "docker run -d --name fast --log-opt max-size=20m --log-opt max-file=2 $I yes >/dev/null; \
         until docker logs --tail 1 fast | grep -q y; do sleep 0.1; done; \
         for i in 1 2 3 4 5 6 7 8; do docker logs --tail 1 fast | wc -l; done | sort -u; docker rm -f fast",
        "1\nfast",
    ),
    (
        "a working directory below a mount is created",
        "mkdir -p src; docker run --rm -v $PWD/src:/src -w /src/build $I pwd; docker run --rm --tmpfs /t -w /t/x $I pwd",
        "/src/build\n/t/x",
    ),
];

#[test]
fn reported_problems_of_containers_are_fixed() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let mut wrong = Vec::new();
    for (what, line, expect) in CONTAINER_REPORTS {
        let output = shell_with_cli(&cluster[0], line);
        if output.stdout != *expect || output.status == TIMED_OUT {
            wrong.push(format!("{what}: {output}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    stop_with_a_signal(&cluster[0]);
}

/// The current stock client has `docker stop --signal`, but the one that runs the tests may be older.
fn stop_with_a_signal(engine: &Daemon) {
    let script = "trap 'exit 7' USR1; trap 'exit 8' TERM; echo up; while :; do sleep 0.1; done";
    engine.docker(&["run", "--detach", "--name", "asked", IMAGE, "sh", "-c", script]).ok();
    await_output(engine, &["logs", "asked"], |text| text == "up");
    let (status, refused) = request(engine, "POST", "/containers/asked/stop?signal=NOPE", b"");
    assert_eq!((status, &refused["message"]), (400, &"invalid signal: NOPE".into()));
    request(engine, "POST", "/containers/asked/stop?signal=USR1", b"");
    assert_eq!(engine.docker(&["wait", "asked"]).ok(), "7");
}

#[test]
#[ignore = "long: many scenarios, whose features have short tests"]
fn reported_problems_of_services_are_fixed() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    restarted(manager);
    ordered_logs(manager);
    only_placement_changed(manager);
    kept_port(manager);
    removed_node(&cluster);
}

/// Creates a service whose tasks are killed 100 ms after they are asked to stop.
fn create_with_short_grace(manager: &Daemon, name: &str, flags: &[&str], command: &[&str]) {
    let flags = [&["--stop-grace-period", "100ms"], flags].concat();
    create_service(manager, name, &flags, command).ok();
}

/// A `docker restart` of a task's container does not count as a failure of the task.
fn restarted(manager: &Daemon) {
    let here = ["--constraint", "node.hostname==node1"];
    create_with_short_grace(manager, "again", &here, &["sleep", "1000"]);
    await_running(manager, "again", 1);
    let own = ["ps", "--quiet", "--filter", "name=^again[.]"];
    let container = manager.docker(&own).ok();
    manager.docker(&["restart", "--time", "0", &container]).ok();
    assert_eq!(manager.docker(&own).ok(), container);
    let tasks = manager.docker(&["service", "ps", "--quiet", "again"]).ok();
    assert_eq!(tasks.lines().count(), 1, "{tasks}");
    // Killing the container does count.
    manager.docker(&["kill", &container]).ok();
    await_output(manager, &own, |ids| !ids.is_empty() && ids != container);
    manager.docker(&["service", "rm", "again"]).ok();
}

fn ordered_logs(manager: &Daemon) {
    let script = "for i in 1 2 3 4 5 6 7 8; do echo $i; sleep 0.1; done; echo end; sleep 1000";
    create_with_short_grace(manager, "talk", &["--replicas", "3"], &["sh", "-c", script]);
    let logs = ["service", "logs", "--timestamps", "talk"];
    let text = await_output(manager, &logs, |text| text.matches(" end").count() == 3);
    let times: Vec<&str> = text.lines().filter_map(|line| line.split(' ').next()).collect();
    assert!(times.len() == 27 && times.is_sorted(), "{text}");
    manager.docker(&["service", "rm", "talk"]).ok();
}

/// `docker service update` waits until all tasks are up to date. A task that still meets the new constraints is up to
/// date.
fn only_placement_changed(manager: &Daemon) {
    create_with_short_grace(
        manager,
        "stay",
        &["--constraint", "node.hostname==node1"],
        &["sleep", "1000"],
    );
    await_running(manager, "stay", 1);
    let update = ["service", "update", "--constraint-add", "node.role==manager", "stay"];
    let output = manager.docker(&update).ok();
    assert!(output.contains("converged"), "{output}");
    let tasks = manager.docker(&["service", "ps", "--quiet", "stay"]).ok();
    assert_eq!(tasks.lines().count(), 1, "{tasks}");
    manager.docker(&["service", "rm", "stay"]).ok();
}

/// A service that waits for another's port does not get it while the other service is updated.
fn kept_port(manager: &Daemon) {
    let flags =
        ["--constraint", "node.hostname==node1", "--publish", "mode=host,published=8080,target=80"];
    create_with_short_grace(manager, "owner", &flags, &["sleep", "1000"]);
    await_running(manager, "owner", 1);
    create_with_short_grace(manager, "rival", &flags, &["sleep", "1000"]);
    await_output(manager, &["service", "ps", "--no-trunc", "rival"], |text| {
        text.contains("host-mode port already in use")
    });
    for number in ["1", "2", "3"] {
        manager.docker(&["service", "update", "--env-add", &format!("X={number}"), "owner"]).ok();
    }
    await_running(manager, "owner", 1);
    manager.docker(&["service", "rm", "owner"]).ok();
    await_running(manager, "rival", 1);
    manager.docker(&["service", "rm", "rival"]).ok();
}

fn removed_node(cluster: &Cluster) {
    let manager = &cluster[0];
    create_with_short_grace(manager, "all", &["--mode", "global"], &["sleep", "1000"]);
    await_running(manager, "all", 2);
    cluster[1].docker(&["swarm", "leave"]).ok();
    await_output(manager, &["node", "ls", "--filter", "name=node2"], |text| text.contains("Down"));
    manager.docker(&["node", "rm", "node2"]).ok();
    let tasks = ["service", "ps", "--format", "{{.Node}}", "all"];
    await_output(manager, &tasks, |text| text == "node1");
}
