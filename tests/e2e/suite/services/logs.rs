//! `docker service logs` over several nodes, with a lost node, and after a change of leader.
#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use swarm_testkit::{Cluster, Daemon, Engine, busybox_image_tar, wait_until};

use crate::operations::managers::leader;
use swarm_e2e::{IMAGE, PATIENCE, await_nodes, await_output, await_running, can_run, swarm};

/// Prints two lines on standard output and one on standard error, then a line every 0.2 s.
const TALKER: &str = "trap exit TERM; echo one; echo two; echo three >&2; \
                      while :; do sleep 0.2; echo tick; done";
/// The time limit for the first lines.
const FIRST_LINES: Duration = Duration::from_secs(1);
/// The target is two seconds after an election; the rest allows for other tests that run on the same machine.
const NEXT_LINES: Duration = Duration::from_secs(8);

#[test]
fn logs_come_from_all_nodes_and_report_missing_ones() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(3);
    let manager = &cluster[0];
    let create = ["service", "create", "--detach", "--name", "talk", "--replicas", "3"];
    let label = [
        "--container-label",
        "tier=front",
        "--log-driver",
        "json-file",
        "--log-opt",
        "labels=tier",
    ];
    manager.docker(&[&create[..], &label, &[IMAGE, "sh", "-c", TALKER]].concat()).ok();
    await_running(manager, "talk", 3);
    let lines = |flags: &[&str]| {
        let logs = ["service", "logs"];
        manager.docker(&[&logs[..], flags, &["talk"]].concat())
    };
    // After its first tick, each task's last line is a tick, on standard output.
    await_output(manager, &["service", "logs", "talk"], |text| {
        let ticks = |node: &str| text.lines().any(|l| l.contains(node) && l.ends_with("| tick"));
        ["@node1 ", "@node2 ", "@node3 "].into_iter().all(ticks)
    });
    let output = lines(&[]).ok();
    for node in ["@node1 ", "@node2 ", "@node3 "] {
        assert!(output.contains(node), "{output}");
    }
    assert_eq!(lines(&["--tail", "1"]).ok().lines().count(), 3);
    assert_eq!(lines(&["--tail", "0"]).ok(), "");
    let stamped = lines(&["--timestamps", "--tail", "1"]).ok();
    assert!(stamped.lines().all(|line| line.starts_with("20") && line.contains("Z talk.")));
    let nothing = lines(&["--since", "2100-01-01T00:00:00Z"]).ok();
    assert_eq!(nothing, "");
    let detailed = lines(&["--details", "--tail", "1"]).ok();
    assert!(detailed.lines().all(|line| line.contains("tier=front")), "{detailed}");
    let long = lines(&["--no-trunc", "--tail", "1"]).ok();
    let task = manager.docker(&["service", "ps", "--quiet", "--no-trunc", "talk"]).ok();
    assert!(task.lines().all(|id| long.contains(id)), "{long}");
    let of_task = ["service", "logs", "--tail", "1", task.lines().next().expect("a task")];
    assert_eq!(manager.docker(&of_task).ok().lines().count(), 1);

    let socket = manager.socket();
    let mut follower = Command::new("docker")
        .env("DOCKER_HOST", format!("unix://{}", socket.display()))
        .args(["service", "logs", "--follow", "--tail", "0", "talk"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("follow the logs");
    let mut ticks = BufReader::new(follower.stdout.take().expect("piped")).lines();
    let mut warnings = BufReader::new(follower.stderr.take().expect("piped")).lines();
    assert!(ticks.next().expect("a line").expect("text").contains("| tick"));
    cluster[2].kill_machine();
    let warning = warnings.next().expect("a warning").expect("text");
    assert!(warning.contains("warning: incomplete log stream: node "), "{warning}");
    assert!(warning.contains("@node3 ") && warning.contains(" disconnected"), "{warning}");
    assert!(ticks.next().expect("a line of another node").expect("text").contains("| tick"));
    follower.kill().expect("stop following");
    follower.wait().expect("wait for the follower");

    let manager = &cluster[0];
    let tail = ["service", "logs", "--tail", "1", "talk"];
    let mut times = [Duration::ZERO; 3];
    // Until the leader has dropped the node's subscription, a new request sees the node disconnect as well.
    let partial = wait_until(PATIENCE, "the node to count as unavailable", || {
        Some(manager.docker(&tail)).filter(|it| it.stderr.contains("is not available"))
    });
    for time in &mut times {
        let began = Instant::now();
        manager.docker(&tail);
        *time = began.elapsed();
    }
    times.sort();
    assert!(times[1] < FIRST_LINES, "the median of {times:?} is too long");
    assert!(partial.stdout.contains("@node1 ") && partial.stdout.contains("@node2 "), "{partial}");
    assert!(partial.stderr.contains("warning: incomplete log stream"), "{partial}");
    wait_until(PATIENCE, "all replicas to run again", || {
        let running = ["service", "ls", "--format", "{{.Replicas}}"];
        (manager.docker(&running).ok() == "3/3").then_some(())
    });
}

/// A `docker service logs --follow`, with the lines that it has printed.
struct Follower {
    client: Child,
    /// The lines of both output streams.
    lines: Receiver<String>,
    seen: Vec<String>,
}

impl Follower {
    fn of(daemon: &Daemon, service: &str) -> Self {
        let mut client = Command::new("docker")
            .env("DOCKER_HOST", format!("unix://{}", daemon.socket().display()))
            .args(["service", "logs", "--follow", "--tail", "0", service])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("follow the logs");
        let (sender, lines) = mpsc::channel();
        let errors = sender.clone();
        let pass_on = |stream: Box<dyn Read + Send>, sink: Sender<String>| {
            thread::spawn(move || {
                let lines = BufReader::new(stream).lines().map_while(Result::ok);
                lines.map(|line| sink.send(line)).take_while(Result::is_ok).count()
            });
        };
        pass_on(Box::new(client.stdout.take().expect("piped")), sender);
        pass_on(Box::new(client.stderr.take().expect("piped")), errors);
        Self { client, lines, seen: Vec::new() }
    }

    /// Waits until each of these tasks has printed `more` further lines.
    #[track_caller]
    fn await_lines(&mut self, tasks: &[String], more: usize) {
        let from = self.seen.len();
        wait_until(PATIENCE, &format!("{more} lines of {tasks:?}"), || {
            self.seen.extend(self.lines.try_iter());
            let ended = self.client.try_wait().expect("check the client");
            assert_eq!(ended, None, "{:#?}", self.seen);
            let count = |task: &String| {
                self.seen[from..].iter().filter(|line| line.starts_with(task.as_str())).count()
            };
            tasks.iter().all(|task| count(task) >= more).then_some(())
        });
    }

    /// Checks that no number printed by a task is missing or duplicated.
    #[track_caller]
    fn check_complete(&self, tasks: &[String]) {
        for task in tasks {
            let own = self.seen.iter().filter(|line| line.starts_with(task.as_str()));
            let numbers: Vec<u32> =
                own.filter_map(|line| line.rsplit(' ').next()?.parse().ok()).collect();
            let is_complete = numbers.windows(2).all(|pair| pair[0] + 1 == pair[1]);
            assert!(is_complete, "{task}: {numbers:?}");
        }
    }

    /// Waits until the client exits, and returns its last lines.
    #[track_caller]
    fn await_end(&mut self) -> String {
        wait_until(PATIENCE, "the client to end", || {
            self.client.try_wait().expect("check the client")
        });
        self.lines.iter().collect::<Vec<_>>().join("\n")
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.client.kill();
        let _ = self.client.wait();
    }
}

#[test]
fn followed_logs_continue_with_the_next_leader() {
    if !can_run() {
        return;
    }
    let mut cluster = Cluster::swarm_of(3, 0);
    cluster.load(&busybox_image_tar(IMAGE));
    let all = ["node1: Ready Leader", "node2: Ready Reachable", "node3: Ready Reachable"];
    await_nodes(&cluster[1], &all);
    let create = ["service", "create", "--detach", "--name", "count", "--replicas", "3"];
    let counts = "trap exit TERM; i=0; while :; do i=$((i+1)); echo $i; sleep 0.1; done";
    cluster[0].docker(&[&create[..], &[IMAGE, "sh", "-c", counts]].concat()).ok();
    await_running(&cluster[0], "count", 3);
    let format = ["service", "ps", "count", "--format", "{{.Name}}.{{.ID}}@{{.Node}}"];
    let tasks: Vec<String> = cluster[0].docker(&format).ok().lines().map(str::to_owned).collect();
    let (lost, rest): (Vec<String>, Vec<String>) =
        tasks.iter().cloned().partition(|task| task.ends_with("@node1"));
    assert_eq!((lost.len(), rest.len()), (1, 2), "{tasks:?}");

    let mut follower = Follower::of(&cluster[1], "count");
    follower.await_lines(&tasks, 5);
    cluster[0].kill();
    let start = Instant::now();
    follower.await_lines(&rest, 20);
    println!("20 more lines {:?} after the leader's death", start.elapsed());
    assert!(start.elapsed() < NEXT_LINES, "{:?}", start.elapsed());
    cluster[0].restart();
    // The containers on the old leader's node kept running, and their lines arrive late.
    follower.await_lines(&lost, 1);
    follower.check_complete(&tasks);
    let mut warnings = follower.seen.iter().filter(|line| line.contains("warning: "));
    assert!(warnings.all(|line| line.starts_with(&lost[0])), "{:#?}", follower.seen);
    drop(follower);

    // Demotes the leader while logs are followed through another manager and through the leader itself.
    let next = leader(&cluster, 0);
    let mut follower = Follower::of(&cluster[0], "count");
    let mut own = Follower::of(&cluster[next], "count");
    follower.await_lines(&rest, 5);
    own.await_lines(&rest, 5);
    cluster[0].docker(&["node", "demote", &format!("node{}", next + 1)]).ok();
    let output = own.await_end();
    assert!(output.contains("This node is not a swarm manager."), "{output}");
    follower.await_lines(&rest, 20);
    follower.check_complete(&rest);
}
